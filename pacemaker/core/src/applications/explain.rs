//! `pm why`: plain sentences about the state of something, the reasons, and what to do.
//!
//! Each answer begins with the goal and the current state. Then it says what the cluster waits for, node by node if
//! nodes matter, and what a person can do. Nothing here changes anything.

use common::api::{Explanation, VersionState};
use common::application::InstanceTypeSpec;
use common::id::ApplicationId;
use common::instance::InstanceState;

use crate::instances::DesiredInstance;
use crate::node_reports::NodeReports;
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::instances::{Instance, ObservedState};
use crate::state::State;

impl State {
    /// Answers `pm why` for an application.
    pub fn explain_application(&self, application: ApplicationId, reports: &NodeReports) -> Option<Explanation> {
        let application = self.applications.get(&application)?;
        let workspace = self.workspaces.get(&application.workspace)?;

        let missing_data = application.services.iter().filter_map(|service| {
            let cause = self.absence_of(application, &service.name)?;
            Some(format!("the data of `{}` is missing: {cause}", service.name))
        });
        let mut lines = vec![format!("state: {}", self.condition(application))];
        lines.extend(missing_data);
        lines.extend(self.describe_dead_databases(application));
        lines.extend(self.describe_expiry(application));
        lines.extend(self.describe_routing(application));
        lines.extend(self.describe_closed_ports(application, reports));
        lines.extend(self.describe_standbys(application));

        if let Some(job) = self.running_job(application) {
            lines.push(self.job_sentence(job));
            lines.extend(self.waits_of_job(job, reports));
        } else {
            lines.extend(self.last_failure(application));
        }

        for version in application.versions.values().rev() {
            // A rollback is shown until a newer version is current.
            if let Some(reason) = self.describe_auto_rollback(application, version)
                && application.current.is_none_or(|current| version.number > current)
            {
                let number = version.number;
                lines.push(format!("release {number} was rolled back automatically: {reason}"));
            }
            if version.goal != VersionGoal::Absent || !version.instances.is_empty() {
                lines.extend(self.version_lines(application, version, reports));
            }
        }

        lines.extend(self.describe_crons(application));
        lines.extend(self.advice(application));

        Some(Explanation {
            subject: format!(
                "application `{}` (number {}) in workspace `{}`",
                application.name, application.id, workspace.stub
            ),
            summary: self.application_summary(application),
            lines,
        })
    }

    fn application_summary(&self, application: &Application) -> String {
        let Some(version) = application.current_version() else {
            return "no release is current, so its hostnames do not work".to_owned();
        };
        let wanted: u64 = version.quantities.values().map(|count| u64::from(*count)).sum();
        let running = self
            .instances_of(version)
            .filter(|instance| instance.assigned && instance.seen.state == InstanceState::Running)
            .count();
        format!("release {} is current, and {running} of {wanted} instances are running", version.number)
    }

    fn version_lines(&self, application: &Application, version: &Version, reports: &NodeReports) -> Vec<String> {
        let number = version.number;
        let role = if application.current == Some(number) {
            "is current".to_owned()
        } else if let Some(warm) = application.warm.filter(|warm| warm.version == number) {
            format!("stays warm until {}, for an instant rollback", warm.until)
        } else if application.previous == Some(number) {
            "is the target of a rollback".to_owned()
        } else {
            "is not current".to_owned()
        };
        let goal = match version.goal {
            VersionGoal::Absent => "its instances are being removed",
            VersionGoal::Registered => "its instances should be stopped and kept",
            VersionGoal::Running => "its instances should run",
        };

        let mut lines = vec![format!("release {number} {role}; {goal}")];
        for spec in &version.spec.instance_types {
            lines.extend(self.type_lines(application, version, spec, reports));
        }
        lines
    }

    /// Explains why the instances of a type do not run although their version does.
    fn describe_idle(&self, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> Option<String> {
        if version.goal != VersionGoal::Running {
            return None;
        }

        let name = &spec.name;
        if spec.exclusive && application.exclusive_owner != Some(version.number) {
            return Some(format!("`{name}` is exclusive: it runs only while its release is current"));
        }
        self.is_idle_worker(application, version, spec).then(|| {
            format!("`{name}` is standalone: it does not run while its release is only kept warm or has a weight")
        })
    }

    fn type_lines(
        &self,
        application: &Application,
        version: &Version,
        spec: &InstanceTypeSpec,
        reports: &NodeReports,
    ) -> Vec<String> {
        let desired = self.desired_type(application, version, spec);
        let mut lines = Vec::from_iter(self.describe_idle(application, version, spec));

        if desired.missing > 0 {
            lines.push(format!(
                "{} of {} instances of `{}` have no node:",
                desired.missing,
                version.quantity(&spec.name),
                spec.name
            ));
            lines.extend(self.describe_nodes(application, version, spec));
        }
        lines.extend(self.describe_drains(application, version, spec, desired.missing));

        let mut unstable: Vec<&Instance> = self
            .instances_of(version)
            .filter(|instance| instance.instance_type == spec.name)
            .filter(|instance| !is_at_rest(instance, desired.of(instance.id)))
            .collect();
        // Instances with something to report come first.
        let is_stable = |seen: &ObservedState| seen.failure.is_none() && seen.unready.is_none();
        unstable.sort_by_key(|instance| is_stable(&instance.seen));
        for instance in unstable.iter().take(EXPLAINED_MAX) {
            lines.push(self.instance_sentence(instance));
            lines.extend(self.instance_lines(instance, reports));
        }

        let unexplained = unstable.get(EXPLAINED_MAX..).unwrap_or_default();
        if let [next, ..] = unexplained {
            lines.push(format!(
                "and {} more instances of `{}`: `pm why instance:{}` explains the next one",
                unexplained.len(),
                spec.name,
                next.id
            ));
        }

        if lines.is_empty() && self.goal_of_type(application, version, spec).is_some() {
            lines.push(match version.quantity(&spec.name) {
                0 => format!("`{}` should have no instances", spec.name),
                1 => format!("the instance of `{}` is in the desired state", spec.name),
                count => format!("all {count} instances of `{}` are in the desired state", spec.name),
            });
        }
        if application.current == Some(version.number) {
            lines.extend(self.describe_demand(application, version, spec));
        }

        lines
    }

    fn advice(&self, application: &Application) -> Option<String> {
        let newest = application.versions.values().next_back()?;
        if application.job.is_some() || application.current.is_some() {
            return None;
        }

        let verb = match newest.state {
            VersionState::New => "deploy again",
            VersionState::Prepared | VersionState::Ready | VersionState::Running => {
                "promote a release, or deploy again"
            }
        };
        Some(format!("to do: {verb}"))
    }
}

/// The number of instances of a type that are explained individually. Usually, the others have the same problem, and
/// would only hide other lines.
const EXPLAINED_MAX: usize = 3;

/// True when there is nothing to say about an instance.
fn is_at_rest(instance: &Instance, wanted: DesiredInstance) -> bool {
    match wanted {
        // An instance that keeps crashing is running in between.
        DesiredInstance::Running => {
            instance.seen.state == InstanceState::Running
                && instance.seen.restarts == 0
                && instance.seen.unreachable.is_none()
                && instance.seen.unready.is_none()
                && !instance.seen.is_overloaded
                && !instance.is_moving
        }
        DesiredInstance::Registered => {
            matches!(instance.seen.state, InstanceState::Registered | InstanceState::Stopped)
        }
        DesiredInstance::Gone => false,
    }
}
