//! Adds notices and findings to the story of a job.

use common::id::JobId;
use common::plan::PlanItem;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The most findings of a job. A first start with its corrections and its visit rarely has five.
const FINDINGS_MAX: usize = 16;
/// The most findings that a client may set. Pacemakers of protocol version 5 apply this limit too.
const SET_FINDINGS_MAX: usize = 8;

/// Adds a notice to the findings of a running job.
pub(crate) fn add_notice(change: &mut Transition<'_>, job: JobId, text: &str) {
    add_findings(change, job, &[PlanItem::notice(text)]);
}

/// Adds findings to a job, as far as it has room for them.
pub(crate) fn add_findings(change: &mut Transition<'_>, job: JobId, items: &[PlanItem]) {
    let index = change.index();
    let Some(record) = change.job(job) else {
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

/// Sets the findings of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetFindings {
    /// The job.
    pub job: JobId,
    /// The warnings and the advice.
    pub findings: Vec<PlanItem>,
}

impl LogCommand for SetFindings {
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
