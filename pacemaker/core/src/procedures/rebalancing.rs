//! Rebalancing: moves one instance at a time until they are spread evenly.
//!
//! The leader plans each move again, because instances may have written files or grown in the meantime.

use common::api::moves::InstanceMove;
use common::id::{JobId, VersionNumber};
use common::job::{CLUSTER, JobFailure, JobKind, StepName};
use serde::{Deserialize, Serialize};

use crate::instances::moving::{self, MoveInstance, MoveProgress};
use crate::log_command::{AuditMessage, LogCommand};
use crate::procedures::{NewProcedure, begin_procedure, within_procedure};
use crate::records::applications::VersionTarget;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::procedures::{Progress, Rebalancing, Work};
use crate::state::State;
use crate::transition::Transition;

/// Begins to spread the instances evenly. If a rebalancing is already in progress, its job is returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebalance {
    /// The number of planned moves. The job stops there, so that it ends even if the cluster keeps changing.
    pub moves: usize,
}

/// Begins the next move of a rebalancing, or ends it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContinueRebalancing {
    /// The job of the rebalancing.
    pub job: JobId,
    /// None if nothing is left to move.
    pub next: Option<InstanceMove>,
}

impl LogCommand for Rebalance {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster("began to spread the instances evenly"))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let target = VersionTarget::new(CLUSTER, VersionNumber::default());
        if let Some((job, _)) = rebalancing_job(change.state) {
            return Ok(Outcome::Job { job, application: target.application, version: target.version });
        }

        let work = Work::Rebalance(Rebalancing { left: self.moves, moving: None });
        let last_job = change.state.counters.job;
        Ok(begin_procedure(
            change,
            NewProcedure { kind: JobKind::Move, steps: &[StepName::Move], target, work, last_job },
        ))
    }
}

impl ContinueRebalancing {
    fn command(&self) -> Option<MoveInstance> {
        let next = self.next.as_ref()?;
        Some(MoveInstance { instance: next.instance, to: next.to })
    }
}

impl LogCommand for ContinueRebalancing {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        self.command()?.audit(state)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        within_procedure(change, self.job, |change, procedure| {
            let Work::Rebalance(work @ Rebalancing { moving: None, .. }) = &mut procedure.work else {
                return Err(stale("another move is in progress"));
            };
            let Some(command) = self.command() else {
                return Ok(Progress::Ended(None));
            };

            command.apply(change)?;
            work.left = work.left.saturating_sub(1);
            work.moving = self.next.clone();
            Ok(Progress::Continued)
        })?;

        Ok(Outcome::Done)
    }
}

/// The running job that rebalances instances, with its progress.
pub fn rebalancing_job(state: &State) -> Option<(JobId, &Rebalancing)> {
    state.procedures.iter().find_map(|(job, procedure)| {
        let Work::Rebalance(work) = &procedure.work else {
            return None;
        };
        Some((*job, work))
    })
}

pub(super) fn advance_rebalancing(
    change: &mut Transition<'_>,
    job: JobId,
    work: &mut Rebalancing,
    failure: Option<JobFailure>,
) -> Result<Progress, Rejection> {
    let is_finished = work.left == 0 && work.moving.is_none();
    if failure.is_some() || is_finished {
        return Ok(Progress::Ended(failure));
    }

    let progress = work.moving.as_ref().map(|moving| moving::move_progress(change.state, moving.instance));
    let Some(moved) = work.moving.take_if(|_| progress != Some(MoveProgress::Moving)) else {
        return Err(RejectionCode::Busy.with(""));
    };
    if progress == Some(MoveProgress::Staying) {
        let message = format!(
            "the replacement of instance {} on node {} did not start, so it stays: `pm logs {}` shows the output",
            moved.instance,
            moved.to,
            change.state.application_argument(moved.application)
        );
        return Ok(Progress::Ended(Some(JobFailure::new(StepName::Move, "move_failed", message))));
    }

    let index = change.index();
    if let Some(record) = change.job(job) {
        record.generation = index;
        record.story.get_or_insert_default().moved.push(moved);
    }
    Ok(Progress::Continued)
}
