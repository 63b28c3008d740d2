//! The story of a job, and the commands that help after it, as the API shows them.

use common::api::stories::{JobStory, NextStep};
use common::job::{Job, JobKind, JobState, StepName};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;
use common::id::JobId;
use common::plan::{PlanItem, PlanTopic};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

/// The most findings of a job. A first start with its corrections and its visit rarely has five.
const FINDINGS_MAX: usize = 16;
/// The most that a client may set. Pacemakers of protocol version 5 apply this limit too.
const SET_FINDINGS_MAX: usize = 8;

fn step(command: String, purpose: &str) -> NextStep {
    let purpose = purpose.to_owned();
    NextStep { command, purpose }
}

impl State {
    /// The stored story, with what is only known now: the application's URL, and the effects of an automatic rollback.
    pub(crate) fn story_of(&self, record: &JobRecord, url: Option<&String>) -> JobStory {
        let mut story = record.story.as_deref().cloned().unwrap_or_default();
        if let Some(comparison) = self.automatic_comparison(&record.job) {
            story.comparison = comparison;
        }
        if let Some((steps, url)) = story.first_steps.as_mut().zip(url) {
            *steps = steps.replace("${URL}", url.trim_end_matches('/'));
        }
        story.findings.splice(..0, self.never_worked(&record.job));
        story
    }

    /// The warning for a job that returns to code and settings whose first page failed when they were deployed.
    fn never_worked(&self, job: &Job) -> Option<PlanItem> {
        let versions = &self.applications.get(&job.application)?.versions;
        let content = |job: &Job| {
            let version = versions.get(&job.version_number)?;
            Some((&version.package, &version.settings, &version.overrides))
        };
        let number = job.version_number;
        let is_older = versions.get(&number)?.created < job.created;
        if !(job.kind == JobKind::Rollback || job.kind == JobKind::Promote && is_older) {
            return None;
        }
        let (_, deployment) = self.jobs.range(..job.id).rfind(|(_, earlier)| {
            (earlier.job.application, earlier.job.kind) == (job.application, JobKind::Deploy)
                && earlier.job.parent.is_none()
                && content(&earlier.job) == content(job)
        })?;
        let mut findings = deployment.story.as_ref()?.findings.iter();
        let error = findings.find(|item| item.topic == Some(PlanTopic::Start))?;
        let text = format!("release {number} may never have worked. When it was deployed: {error}");
        Some(PlanItem::warning(text))
    }

    /// The commands that help after a job.
    pub(crate) fn next_steps(&self, job: &Job) -> Vec<NextStep> {
        let application = self.applications.get(&job.application);
        let typed = self.typed(job.application);
        let Some(failure) = &job.failure else {
            let has_backup = job.state == JobState::Succeeded && job.is_safe_update();
            let show = || step(format!("pm service show {typed}"), "lists the backup from before the update");
            return Vec::from_iter(has_backup.then(show));
        };
        let mut gone = application.iter().flat_map(|application| &application.gone);
        let with_log = failure.instance.filter(|id| self.instances.contains_key(id) || gone.any(|gone| gone.id == *id));
        let log = with_log.map(|id| step(format!("pm logs {typed} --instance {id}"), "shows its whole output"));
        let why = step(format!("pm why job:{}", job.id), "explains the failure");
        let retry = self.retry_steps(job).into_iter().flatten();
        log.into_iter().chain([why]).chain(retry).collect()
    }

    /// The commands that examine the new code of a failed job, and start it again. None for a safe update, because
    /// they would change the data without a backup.
    fn retry_steps(&self, job: &Job) -> Option<[NextStep; 2]> {
        let (typed, number) = (self.typed(job.application), job.version_number);
        let application = self.applications.get(&job.application)?;
        let version = self.enterable(application, number).ok()?;
        let current = application.current_version();
        let is_new = current.is_none_or(|current| current.package != version.package);
        let is_start = job.kind != JobKind::Run && application.serves.is_none();
        let (mut run, mut retry) = (format!("pm run {typed}"), format!("pm restart {typed}"));
        if current.is_some() || number.0 < application.last_version {
            run = format!("{run} --release {number}");
            retry = format!("pm release promote {typed} {number}");
        }
        if job.failure.as_ref()?.step == StepName::Register {
            run.push_str(" --no-startup");
        }
        let run = step(run + " -- sh", "enters the release");
        let retry = step(retry, "starts it again without a build");
        (is_new && is_start && !job.is_safe_update()).then_some([run, retry])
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
        change.state.jobs.get(&self.job).ok_or_else(missing)?;
        let findings = self
            .findings
            .iter()
            .take(SET_FINDINGS_MAX)
            .map(|item| PlanItem { kind: item.kind, ..PlanItem::notice(truncate_message(&item.text)) });
        let record = change.job(self.job).ok_or_else(missing)?;
        record.story.get_or_insert_default().findings = findings.collect();
        Ok(Outcome::Done)
    }
}
