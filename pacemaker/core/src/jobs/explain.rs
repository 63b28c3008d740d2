//! Explains jobs.

use common::api::Explanation;
use common::id::{Generation, InstanceId, JobId};
use common::instance::InstanceState;
use common::job::{CLUSTER, Job, JobFailure, JobKind, JobState, StepName};
use common::time::Timestamp;

use super::steps::StepContext;
use crate::instances::quote_output;
use crate::node_reports::NodeReports;
use crate::records::applications::{Application, Version};
use crate::records::jobs::JobRecord;
use crate::state::State;

impl State {
    /// Answers `pm why` for a job.
    pub fn explain_job(&self, job: JobId, reports: &NodeReports) -> Option<Explanation> {
        let record = self.jobs.get(&job)?;
        let job = &record.job;
        let name = self.applications.get(&job.application).map_or_else(
            || format!("application {}, which was deleted", job.application),
            |application| format!("`{}`", application.name),
        );

        let mut lines = Vec::new();
        if let Some(by) = &job.by {
            lines.push(format!("`{by}` started it"));
        }
        if let Some(failure) = &job.failure {
            lines.push(failure.message.clone());
            lines.extend(self.describe_output(job, failure));
            lines.push(format!("{}; fix the cause, and try again", job.describe_leftovers()));
        } else if !job.state.is_final() {
            lines.extend(self.waits_of_job(record, reports));
        }

        Some(Explanation {
            subject: describe_job(job, &format!(" of {name}")),
            summary: self.job_sentence(record),
            lines,
        })
    }

    pub(crate) fn last_failure(&self, application: &Application) -> Vec<String> {
        let last_job = self
            .jobs
            .values()
            .rev()
            .find(|record| record.job.application == application.id && !record.job.kind.is_about_data());
        let Some(record) = last_job else {
            return Vec::new();
        };
        let Some(failure) = &record.job.failure else {
            return Vec::new();
        };

        let mut lines = vec![format!(
            "the last job, {} ({} of release {}), failed: {}",
            record.job.id,
            describe_kind(record.job.kind),
            record.job.version_number,
            failure.message
        )];
        lines.extend(self.describe_output(&record.job, failure));
        lines
    }

    /// The last output before a failure, and the command that shows all of it.
    fn describe_output(&self, job: &Job, failure: &JobFailure) -> Vec<String> {
        let mut lines: Vec<String> = quote_output(&failure.output_tail).collect();
        let command = match failure.instance {
            Some(instance) if self.log_node(instance).is_some() => {
                Some(format!("`pm logs {} --instance {instance}`", self.application_argument(job.application)))
            }
            None if matches!(failure.step, StepName::Prepare | StepName::Release) => {
                Some(format!("`pm job follow {}`", job.id))
            }
            Some(_) | None => None,
        };
        lines.extend(command.map(|command| format!("{command} shows the complete output")));
        lines
    }

    pub(crate) fn job_sentence(&self, record: &JobRecord) -> String {
        let job = &record.job;
        let subject = describe_job(job, "");
        match (job.state, record.step()) {
            (JobState::Failed, _) => format!("{subject} failed"),
            (JobState::Succeeded, _) => format!("{subject} succeeded"),
            (JobState::Aborted, _) => format!("{subject} was aborted and undone"),
            (_, Some(step)) => format!("{subject} is running (step `{}`)", step.label()),
            (_, None) => format!("{subject} is running"),
        }
    }

    /// What the step of a running job waits for.
    pub(crate) fn waits_of_job(&self, record: &JobRecord, reports: &NodeReports) -> Vec<String> {
        if let Some(progress) = self.progress_of(record.job.id) {
            return vec![progress];
        }

        if let Some(parts) = self.awaited_parts(record.job.id).filter(|parts| !parts.is_empty()) {
            let mut lines = Vec::new();
            for part in parts.iter().filter_map(|id| self.jobs.get(id)) {
                lines.push(self.job_sentence(part));
                lines.extend(self.waits_of_job(part, reports));
            }
            return lines;
        }

        if let Some((job, rebalancing)) = self.rebalancing_job()
            && job == record.job.id
        {
            return rebalancing
                .moving
                .iter()
                .map(|moving| {
                    format!(
                        "instance {0} is moving to node {1}: `pm why instance:{0}` says more",
                        moving.instance, moving.to
                    )
                })
                .collect();
        }

        if record.job.kind == JobKind::Restore {
            return vec!["other work on its data, and the requests to its other releases, must end first".to_owned()];
        }

        let Some(context) = StepContext::of(self, record) else {
            return Vec::new();
        };
        super::waits::describe_step(&context, reports)
    }

    /// Instances of a version that are not running yet.
    pub(crate) fn waits_for_instances(&self, version: &Version, reports: &NodeReports) -> Vec<String> {
        self.instances_of(version)
            .filter(|instance| instance.assigned)
            .filter(|instance| instance.seen.state != InstanceState::Running)
            .flat_map(|instance| self.describe_instance(instance, reports))
            .collect()
    }

    /// Routers that have not acknowledged a table.
    pub(crate) fn waits_for_routers(&self, generation: Generation, reports: &NodeReports) -> Vec<String> {
        let needed = generation.min(self.routes_generation);
        self.live_routers()
            .filter_map(|router| {
                let name = self.describe_node(router.node.id);
                match reports.routers.get(&router.node.id) {
                    None => {
                        Some(format!("waiting for the router of {name}, which has not reported to this leader yet"))
                    }
                    Some(report) if report.report.routes < needed => Some(format!(
                        "waiting for the router of {name} to acknowledge routing table {needed}: it uses {}",
                        report.report.routes
                    )),
                    Some(_) => None,
                }
            })
            .collect()
    }

    /// Requests that are still in flight to instances that left the table.
    pub(crate) fn waits_for_drain(
        &self,
        instances: &[InstanceId],
        since: Timestamp,
        reports: &NodeReports,
    ) -> Vec<String> {
        let until = since.after(self.settings().drain_limit);
        self.live_routers()
            .filter_map(|router| {
                let report = &reports.routers.get(&router.node.id)?.report;
                let count: u64 = instances.iter().filter_map(|instance| report.in_flight.get(instance)).sum();
                (count > 0).then(|| {
                    format!(
                        "waiting for {count} requests in flight through the router of {}, until {until} at most",
                        self.describe_node(router.node.id)
                    )
                })
            })
            .collect()
    }
}

/// The number and the kind of a job. `owner` follows the kind, unless the job concerns the cluster.
fn describe_job(job: &Job, owner: &str) -> String {
    let kind = match job.point {
        _ if job.application == CLUSTER => "rebalancing".to_owned(),
        Some(point) => format!("return to point {point}{owner}"),
        None => format!("{} of release {}{owner}", describe_kind(job.kind), job.version_number),
    };
    format!("job {} ({kind})", job.id)
}

fn describe_kind(kind: JobKind) -> &'static str {
    match kind {
        JobKind::Deploy => "deployment",
        JobKind::Promote => "promotion",
        JobKind::Rollback => "rollback",
        JobKind::Start => "start",
        JobKind::Stop => "stop",
        JobKind::Deregister => "deregistration",
        JobKind::Delete => "deletion",
        JobKind::Run => "command",
        JobKind::Backup => "backup",
        JobKind::Restore => "restore",
        JobKind::Move => "move",
    }
}
