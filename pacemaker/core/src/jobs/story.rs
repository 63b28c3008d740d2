//! The story of a job, and the commands that help after it, as the API shows them.

use common::api::stories::{JobStory, NextStep};
use common::job::{Job, JobState};

use crate::limits::MESSAGE_MAX_BYTES;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::truncate;
use crate::transition::Transition;
use common::id::JobId;
use common::plan::PlanItem;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

/// The most findings of a job. A first start with its corrections and its visit rarely has five.
const FINDINGS_MAX: usize = 16;
/// The most that a client may set. Pacemakers of protocol version 5 apply this limit too.
const SET_FINDINGS_MAX: usize = 8;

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
        story
    }

    /// The commands that help after a job.
    pub(crate) fn next_steps(&self, job: &Job) -> Vec<NextStep> {
        let step = |command, purpose: &str| NextStep {
            command,
            purpose: purpose.to_owned(),
        };
        let application = self.applications.get(&job.application);
        let typed = self.typed(job.application);
        let Some(failure) = &job.failure else {
            let has_backup = job.state == JobState::Succeeded && job.is_safe_update();
            let show = || {
                step(
                    format!("pm service show {typed}"),
                    "lists the backup from before the update",
                )
            };
            return Vec::from_iter(has_backup.then(show));
        };
        let mut gone = application.iter().flat_map(|application| &application.gone);
        let with_log = failure
            .instance
            .filter(|id| self.instances.contains_key(id) || gone.any(|gone| gone.id == *id));
        let log = with_log.map(|id| {
            step(
                format!("pm logs {typed} --instance {id}"),
                "shows its whole output",
            )
        });
        let why = step(format!("pm why job:{}", job.id), "explains the failure");
        log.into_iter().chain([why]).collect()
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
            ..PlanItem::notice(truncate(&item.text, MESSAGE_MAX_BYTES))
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
    fn needs(&self) -> Option<Feature> {
        Some(Feature::JobFindings)
    }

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
            .map(|item| PlanItem {
                kind: item.kind,
                ..PlanItem::notice(truncate(&item.text, MESSAGE_MAX_BYTES))
            });
        let record = change.job(self.job).ok_or_else(missing)?;
        record.story.get_or_insert_default().findings = findings.collect();
        Ok(Outcome::Done)
    }
}
