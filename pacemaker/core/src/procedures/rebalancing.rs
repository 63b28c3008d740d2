//! Rebalancing: moves one instance at a time until they are spread evenly.
//!
//! The leader plans each move again, because instances may have written files or grown in the meantime.

use common::api::moves::InstanceMove;
use common::id::{JobId, VersionNumber};
use common::job::{CLUSTER, JobFailure, JobKind, StepName};
use common::node::Role;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::NewProcedure;
use crate::instances::MoveProgress;
use crate::instances::moving::MoveInstance;
use crate::log_command::{AuditMessage, LogCommand};
use crate::node_reports::NodeReports;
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
    const NEEDS: Option<Feature> = Some(Feature::Rebalancing);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster("began to spread the instances evenly"))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let target = VersionTarget::new(CLUSTER, VersionNumber::default());
        if let Some((job, _)) = change.state.rebalancing_job() {
            return Ok(Outcome::Job { job, application: target.application, version: target.version });
        }

        let work = Work::Rebalance(Rebalancing { left: self.moves, moving: None });
        let last_job = change.state.counters.job;
        Ok(change.begin_procedure(NewProcedure {
            kind: JobKind::Move,
            steps: &[StepName::Move],
            target,
            work,
            last_job,
        }))
    }
}

impl ContinueRebalancing {
    fn command(&self) -> Option<MoveInstance> {
        let next = self.next.as_ref()?;
        Some(MoveInstance { instance: next.instance, to: next.to })
    }
}

impl LogCommand for ContinueRebalancing {
    const NEEDS: Option<Feature> = Some(Feature::Rebalancing);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        self.command()?.audit(state)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.within_procedure(self.job, |change, procedure| {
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

impl State {
    pub(crate) fn rebalancing_job(&self) -> Option<(JobId, &Rebalancing)> {
        self.procedures.iter().find_map(|(job, procedure)| {
            let Work::Rebalance(work) = &procedure.work else {
                return None;
            };
            Some((*job, work))
        })
    }

    /// The rebalancing that waits for its next move.
    pub fn due_rebalancing(&self) -> Option<JobId> {
        let (job, work) = self.rebalancing_job()?;
        work.moving.is_none().then_some(job)
    }

    /// The command that continues the rebalancing. None while a new leader lacks reports, because without them no
    /// instance seems movable.
    pub fn continue_rebalancing(&self, reports: &NodeReports) -> Option<ContinueRebalancing> {
        let job = self.due_rebalancing()?;
        let has_all_reports = self
            .nodes
            .values()
            .filter(|node| node.has_role(Role::Heart) && node.takes_instances())
            .all(|node| reports.hearts.contains_key(&node.node.id));

        has_all_reports.then(|| ContinueRebalancing { job, next: self.rebalancing(reports).into_iter().next() })
    }
}

impl Transition<'_> {
    pub(super) fn advance_rebalancing(
        &mut self,
        job: JobId,
        work: &mut Rebalancing,
        failure: Option<JobFailure>,
    ) -> Result<Progress, Rejection> {
        let is_finished = work.left == 0 && work.moving.is_none();
        if failure.is_some() || is_finished {
            return Ok(Progress::Ended(failure));
        }

        let progress = work.moving.as_ref().map(|moving| self.state.move_progress(moving.instance));
        let Some(moved) = work.moving.take_if(|_| progress != Some(MoveProgress::Moving)) else {
            return Err(RejectionCode::Busy.with(""));
        };
        if progress == Some(MoveProgress::Staying) {
            let message = format!(
                "the replacement of instance {} on node {} did not start, so it stays: `pm logs {}` shows the output",
                moved.instance,
                moved.to,
                self.state.application_argument(moved.application)
            );
            return Ok(Progress::Ended(Some(JobFailure::new(StepName::Move, "move_failed", message))));
        }

        let index = self.index();
        if let Some(record) = self.job(job) {
            record.generation = index;
            record.story.get_or_insert_default().moved.push(moved);
        }
        Ok(Progress::Continued)
    }
}
