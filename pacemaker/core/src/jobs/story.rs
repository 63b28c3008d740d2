//! The story of a job, and the commands that help after it, as the API shows them.

use common::api::stories::{JobStory, NextStep};
use common::id::JobId;
use common::job::{Job, JobKind, JobState, StepName};
use common::plan::{PlanItem, PlanTopic};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The most findings of a job. A first start with its corrections and its visit rarely has five.
const FINDINGS_MAX: usize = 16;
/// The most findings that a client may set. Pacemakers of protocol version 5 apply this limit too.
const SET_FINDINGS_MAX: usize = 8;

fn step(command: String, purpose: &str) -> NextStep {
    NextStep { command, purpose: purpose.to_owned() }
}

impl State {
    /// The stored story, with what is only known now: the application's URL, and the effects of an automatic rollback.
    pub(crate) fn story_of(&self, record: &JobRecord, url: Option<&String>) -> JobStory {
        let mut story = record.story.as_deref().cloned().unwrap_or_default();
        if let Some(comparison) = self.automatic_comparison(&record.job) {
            story.comparison = comparison;
        }
        if let Some(steps) = &mut story.first_steps
            && let Some(url) = url
        {
            *steps = steps.replace("${URL}", url.trim_end_matches('/'));
        }
        story.findings.splice(..0, self.never_worked(&record.job));
        story
    }

    /// The warning for a job that returns to code and settings whose first page failed when they were deployed.
    fn never_worked(&self, job: &Job) -> Option<PlanItem> {
        let versions = &self.applications.get(&job.application)?.versions;
        let number = job.version_number;
        let is_older = versions.get(&number)?.created < job.created;
        let promotes_older = job.kind == JobKind::Promote && is_older;
        if job.kind != JobKind::Rollback && !promotes_older {
            return None;
        }

        let content = |job: &Job| {
            let version = versions.get(&job.version_number)?;
            Some((&version.package, &version.settings, &version.overrides))
        };
        let (_, deployment) = self.jobs.range(..job.id).rfind(|(_, earlier)| {
            earlier.job.application == job.application
                && earlier.job.kind == JobKind::Deploy
                && earlier.job.parent.is_none()
                && content(&earlier.job) == content(job)
        })?;

        let error =
            deployment.story.as_ref()?.findings.iter().find(|finding| finding.topic == Some(PlanTopic::Start))?;
        let text = format!("release {number} may never have worked. When it was deployed: {error}");
        Some(PlanItem::warning(text))
    }

    /// The commands that help after a job.
    pub(crate) fn next_steps(&self, job: &Job) -> Vec<NextStep> {
        let application = self.applications.get(&job.application);
        let argument = self.application_argument(job.application);
        let Some(failure) = &job.failure else {
            let has_backup = job.state == JobState::Succeeded && job.is_safe_update();
            if !has_backup {
                return Vec::new();
            }
            return vec![step(format!("pm service show {argument}"), "lists the backup from before the update")];
        };

        let mut steps = Vec::new();
        if let Some(id) = failure.instance {
            let is_gone = application.is_some_and(|application| application.gone.iter().any(|gone| gone.id == id));
            if self.instances.contains_key(&id) || is_gone {
                steps.push(step(format!("pm logs {argument} --instance {id}"), "shows its whole output"));
            }
        }
        steps.push(step(format!("pm why job:{}", job.id), "explains the failure"));
        steps.extend(self.retry_steps(job).into_iter().flatten());
        steps
    }

    /// The commands that examine the new code of a failed job, and start it again. None for a safe update, because
    /// they would change the data without a backup.
    fn retry_steps(&self, job: &Job) -> Option<[NextStep; 2]> {
        let argument = self.application_argument(job.application);
        let number = job.version_number;
        let application = self.applications.get(&job.application)?;
        let version = self.release_for_commands(application, number).ok()?;
        let current = application.current_version();
        let has_new_code = current.is_none_or(|current| current.package != version.package);
        let is_start = job.kind != JobKind::Run && application.serves.is_none();
        if !has_new_code || !is_start || job.is_safe_update() {
            return None;
        }

        let mut run = format!("pm run {argument}");
        let mut retry = format!("pm restart {argument}");
        if current.is_some() || number.0 < application.last_version {
            run = format!("{run} --release {number}");
            retry = format!("pm release promote {argument} {number}");
        }
        if job.failure.as_ref()?.step == StepName::Register {
            run.push_str(" --no-startup");
        }

        Some([step(run + " -- sh", "enters the release"), step(retry, "starts it again without a build")])
    }
}

impl Transition<'_> {
    /// Adds a notice to the findings of a running job.
    pub(crate) fn add_notice(&mut self, job: JobId, text: &str) {
        self.add_findings(job, &[PlanItem::notice(text)]);
    }

    /// Adds findings to a job, as far as it has room for them.
    pub(crate) fn add_findings(&mut self, job: JobId, items: &[PlanItem]) {
        let index = self.index();
        let Some(record) = self.job(job) else {
            return;
        };

        record.generation = index;
        let findings = &mut record.story.get_or_insert_default().findings;
        findings.extend(items.iter().map(|item| PlanItem {
            kind: item.kind,
            topic: item.topic,
            ..PlanItem::notice(truncate_message(&item.text))
        }));
        findings.truncate(FINDINGS_MAX);
    }
}

/// Sets the findings of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetFindings {
    /// The job.
    pub job: JobId,
    /// The warnings and the advice.
    pub findings: Vec<PlanItem>,
}

impl LogCommand for SetFindings {
    const NEEDS: Option<Feature> = Some(Feature::JobFindings);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let missing = || RejectionCode::JobNotFound.with(format!("there is no job {}", self.job));
        // Checked first, because `change.job` would mark the job as changed.
        if !change.state.jobs.contains_key(&self.job) {
            return Err(missing());
        }

        let findings = self
            .findings
            .iter()
            .take(SET_FINDINGS_MAX)
            .map(|finding| PlanItem { kind: finding.kind, ..PlanItem::notice(truncate_message(&finding.text)) });
        let record = change.job(self.job).ok_or_else(missing)?;
        record.story.get_or_insert_default().findings = findings.collect();
        Ok(Outcome::Done)
    }
}
