//! Aborting a job.

use common::id::JobId;
use common::job::{JobKind, JobState};
use serde::{Deserialize, Serialize};

use crate::data::abort::abort_data_job;
use crate::jobs::lifecycle::{end_and_undo, is_abortable_when_current, is_preparing_deletion};
use crate::jobs::run::end_single_step_job;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::scopes::job_scope;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::procedures::Procedure;
use crate::records::users::Scope;
use crate::state::State;
use crate::transition::Transition;

/// Aborts a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortJob {
    /// The job.
    pub job: JobId,
}

impl LogCommand for AbortJob {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let scope = job_scope(state, self.job).unwrap_or(Scope::Cluster);
        let text = format!("aborted job {}", self.job);
        Some(AuditMessage::new(scope, text))
    }

    /// Undoes the job too, unless its version is already current.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.job;
        let Some(record) = change.state.jobs.get(&id) else {
            return Err(RejectionCode::JobNotFound.with(format!("there is no job {id}")));
        };
        let job = &record.job;
        if job.state.is_final() {
            return Err(RejectionCode::Invalid.with(format!("job {id} has already ended")));
        }

        let procedure = change.state.procedures.get(&job.parent.unwrap_or(id));
        if procedure.is_some_and(Procedure::is_going_back) {
            let reason =
                format!("job {id} is already putting the earlier release and data back: wait until it has ended");
            return Err(RejectionCode::VersionState.with(reason));
        }

        let is_deploying =
            change.state.applications.get(&job.application).is_some_and(|application| application.job == Some(id));
        if change.state.procedures.contains_key(&id) && !is_deploying {
            return abort_procedure(change, id);
        }
        if let Some(data_job) = change.state.data_jobs.get(&id).cloned() {
            return abort_data_job(change, id, &data_job);
        }
        if job.kind == JobKind::Run {
            end_single_step_job(change, id, JobState::Aborted, None);
            return Ok(Outcome::Done);
        }

        let application = change.state.find_application(job.application)?;
        let refuse = |reason: String| Err(RejectionCode::VersionState.with(reason));
        match job.kind {
            JobKind::Deploy
            | JobKind::Promote
            | JobKind::Rollback
            | JobKind::Start
            | JobKind::Backup
            | JobKind::Restore
            | JobKind::Move
            | JobKind::Rehearse
            | JobKind::Run => {}
            JobKind::Stop | JobKind::Deregister => {
                return refuse(format!(
                    "job {id} stops processes and cannot be undone: start the release again when the job has ended"
                ));
            }
            JobKind::Delete if is_preparing_deletion(record) => {
                end_and_undo(change, id, None);
                return Ok(Outcome::Done);
            }
            JobKind::Delete => {
                return refuse(format!(
                    "job {id} deletes `{}` and cannot be undone: deploy it again when the job has ended",
                    application.name
                ));
            }
        }

        if application.current == Some(job.version_number) && !is_abortable_when_current(change.state, record) {
            return refuse(format!(
                "release {} is already current: roll back instead of aborting job {id}",
                job.version_number
            ));
        }

        end_and_undo(change, id, None);
        Ok(Outcome::Done)
    }
}

/// Aborts the parts of a procedure, which then goes back. A part that can no longer be aborted ends first.
pub(crate) fn abort_procedure(change: &mut Transition<'_>, job: JobId) -> Result<Outcome, Rejection> {
    let procedure = change.state.procedures.get_mut(&job).ok_or_else(|| stale(format!("job {job} has ended")))?;
    // A second abort must not interrupt the way back.
    if procedure.is_aborted {
        return Ok(Outcome::Done);
    }

    procedure.is_aborted = true;
    let parts = procedure.awaited.clone();
    if procedure.discards_parts() {
        procedure.awaited.clear();
    }
    for part in parts {
        // Otherwise, a part that refuses the abort is still awaited.
        AbortJob { job: part }.apply(change).unwrap_or(Outcome::Done);
    }
    Ok(Outcome::Done)
}
