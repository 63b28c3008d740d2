//! Applying the leader's plan, action by action.

use common::id::Generation;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::action::Action;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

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
        Feature::newest(self.actions.iter().map(Action::needs))
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Skips stale actions, and reports them.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let mut rejected = Vec::new();
        for (position, action) in (0_u32..).zip(&self.actions) {
            if let Err(rejection) = change.perform(action) {
                rejected.push((position, rejection));
            }
        }
        Ok(Outcome::Acted { rejected })
    }
}

impl Action {
    fn needs(&self) -> Option<Feature> {
        if let Self::AutoRollback { .. } = self {
            return Some(Feature::AutomaticRollbacks);
        }
        if let Self::PinTools { .. } = self {
            return Some(Feature::Toolchains);
        }

        let Self::Observe { seen, .. } = self else {
            return None;
        };
        if seen.is_overloaded {
            return Some(Feature::Overload);
        }
        let has_readiness = seen.unreachable.is_some() || seen.unready.is_some();
        has_readiness.then_some(Feature::Readiness)
    }
}

impl Transition<'_> {
    fn perform(&mut self, action: &Action) -> Result<(), Rejection> {
        match action {
            Action::MarkSilent { node, role, reported } => self.mark_silent(*node, *role, *reported),
            Action::MarkHeard { node, role } => self.mark_heard(*node, *role),
            Action::Observe { instance, generation, assignment, seen } => {
                self.observe(*instance, *generation, *assignment, seen)
            }
            Action::Forget { instance, generation } => self.forget_instance(*instance, *generation),
            Action::PresumeStopped { instance, generation } => self.presume_stopped(*instance, *generation),
            Action::AssignBuild { job, node, instead_of } => self.assign_build(*job, *node, *instead_of),
            Action::PinTools { job, node, tools } => self.pin_tools(*job, *node, tools),
            Action::FinishBuild { job, node, package } => self.finish_build(*job, *node, package),
            Action::FailBuild { job, node, failure } => self.fail_build(*job, *node, failure),
            Action::Place { application, version, instance_type, node } => {
                self.place(*application, *version, instance_type, *node)
            }
            Action::SetGoal { instance, generation, goal } => self.change_goal(*instance, *generation, *goal),
            Action::Withdraw { instance, generation } => self.withdraw(*instance, *generation),
            Action::BeginDrain { instance, generation } => self.begin_drain(*instance, *generation),
            Action::Restore { instance, generation } => self.restore(*instance, *generation),
            Action::Unassign { instance, generation } => self.unassign(*instance, *generation),
            Action::CompleteStep { job, step } => self.complete_step(*job, *step),
            Action::AutoRollback { application, from } => self.auto_rollback(*application, *from),
            Action::EndWarm { application, version, until } => self.end_warm(*application, *version, *until),
        }
    }
}
