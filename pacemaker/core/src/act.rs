//! Applying the leader's plan, action by action.

use common::id::Generation;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::action::Action;
use crate::instances::goals::{self, change_goal};
use crate::instances::{grace, observe, placing};
use crate::jobs::build::{assign_build, fail_build, finish_build};
use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::silence;
use crate::records::outcome::{Outcome, Rejection};
use crate::releases::auto_rollback;
use crate::releases::warm::end_warm;
use crate::state::State;
use crate::transition::Transition;
use crate::{job_steps, toolchains};

/// Applies the leader's plan. Each action is checked again, and stale actions are skipped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Act {
    /// The last log index applied when the plan was made.
    pub computed_at: Generation,
    /// The actions, in the order in which they are applied.
    pub actions: Vec<Action>,
}

impl LogCommand for Act {
    fn needs(&self) -> Option<Feature> {
        let shortens_grace = self.actions.iter().any(|action| matches!(action, Action::ShortenGrace { .. }));
        shortens_grace.then_some(Feature::ShortenedGracePeriods)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Skips stale actions, and reports them.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let mut rejected = Vec::new();
        for (position, action) in (0_u32..).zip(&self.actions) {
            if let Err(rejection) = perform(change, action) {
                rejected.push((position, rejection));
            }
        }
        Ok(Outcome::Acted { rejected })
    }
}

fn perform(change: &mut Transition<'_>, action: &Action) -> Result<(), Rejection> {
    match action {
        Action::MarkSilent { node, role, reported } => silence::mark_silent(change, *node, *role, *reported),
        Action::MarkHeard { node, role } => silence::mark_heard(change, *node, *role),
        Action::Observe { instance, generation, assignment, seen } => {
            observe::observe(change, *instance, *generation, *assignment, seen)
        }
        Action::Forget { instance, generation } => goals::forget_instance(change, *instance, *generation),
        Action::PresumeStopped { instance, generation } => goals::presume_stopped(change, *instance, *generation),
        Action::AssignBuild { job, node, instead_of } => assign_build(change, *job, *node, *instead_of),
        Action::PinTools { job, node, tools } => toolchains::pin_tools(change, *job, *node, tools),
        Action::FinishBuild { job, node, package } => finish_build(change, *job, *node, package),
        Action::FailBuild { job, node, failure } => fail_build(change, *job, *node, failure),
        Action::Place { application, version, instance_type, node } => {
            placing::place(change, *application, *version, instance_type, *node)
        }
        Action::SetGoal { instance, generation, goal } => change_goal(change, *instance, *generation, *goal),
        Action::Withdraw { instance, generation } => goals::withdraw(change, *instance, *generation),
        Action::BeginDrain { instance, generation } => goals::begin_drain(change, *instance, *generation),
        Action::Restore { instance, generation } => goals::restore(change, *instance, *generation),
        Action::Unassign { instance, generation } => goals::unassign(change, *instance, *generation),
        Action::ShortenGrace { instances, reason } => grace::shorten_planned(change, instances, *reason),
        Action::CompleteStep { job, step } => job_steps::complete_step(change, *job, *step),
        Action::AutoRollback { application, from } => auto_rollback::roll_back(change, *application, *from),
        Action::EndWarm { application, version, until } => end_warm(change, *application, *version, *until),
    }
}
