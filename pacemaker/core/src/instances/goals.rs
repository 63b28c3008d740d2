//! Changes the goal of an instance step by step: start, withdraw, drain, stop, remove.

use common::id::{Generation, InstanceId};
use common::instance::{InstanceGoal, InstanceState};

use super::desired_state::DesiredInstance;
use crate::records::instances::{Exposure, Instance};
use crate::records::outcome::{Rejection, stale};
use crate::transition::Transition;

impl Transition<'_> {
    pub(crate) fn is_startable(&self, id: InstanceId) -> bool {
        self.state.instances.get(&id).is_some_and(|instance| {
            self.state.desired_state(instance) == DesiredInstance::Running && self.state.may_start(instance)
        })
    }

    /// Starts an instance, or stops and keeps it.
    pub(crate) fn change_goal(
        &mut self,
        id: InstanceId,
        generation: Generation,
        goal: InstanceGoal,
    ) -> Result<(), Rejection> {
        let instance = self.instance_if_unchanged(id, generation)?;
        let is_wanted = match goal {
            InstanceGoal::Running => self.is_startable(id),
            InstanceGoal::Registered => {
                instance.exposure != Exposure::In && self.state.desired_state(&instance) == DesiredInstance::Registered
            }
        };
        if !instance.assigned || instance.goal == goal || !is_wanted {
            return Err(stale(format!("the goal of instance {id} need not change")));
        }

        if goal == InstanceGoal::Registered {
            self.set_exposure(id, Exposure::Out);
        }
        self.set_goal(id, goal, true);
        Ok(())
    }

    /// Removes an instance from the table, because it is about to be stopped.
    pub(crate) fn withdraw(&mut self, id: InstanceId, generation: Generation) -> Result<(), Rejection> {
        let instance = self.instance_if_unchanged(id, generation)?;
        let is_wanted = self.state.desired_state(&instance) == DesiredInstance::Running;
        if instance.exposure != Exposure::In || is_wanted {
            return Err(stale(format!("instance {id} must not be withdrawn")));
        }

        self.set_exposure(id, Exposure::Withdrawn);
        Ok(())
    }

    /// Starts the drain limit for the last requests of an instance.
    pub(crate) fn begin_drain(&mut self, id: InstanceId, generation: Generation) -> Result<(), Rejection> {
        let instance = self.instance_if_unchanged(id, generation)?;
        if instance.exposure == Exposure::In || instance.draining_since.is_some() {
            return Err(stale(format!("instance {id} must not begin to drain")));
        }

        let index = self.index();
        let now = self.now();
        if let Some(instance) = self.instance(id) {
            instance.draining_since = Some(now);
            instance.generation = index;
        }
        Ok(())
    }

    /// Returns an instance to the table, because it is wanted again before it was stopped.
    pub(crate) fn restore(&mut self, id: InstanceId, generation: Generation) -> Result<(), Rejection> {
        let instance = self.instance_if_unchanged(id, generation)?;
        let is_wanted =
            self.state.desired_state(&instance) == DesiredInstance::Running && instance.goal == InstanceGoal::Running;
        if instance.exposure != Exposure::Withdrawn || !is_wanted {
            return Err(stale(format!("instance {id} must not return to the table")));
        }

        let serves = matches!(instance.seen.state, InstanceState::Running | InstanceState::Lost);
        let exposure = if serves { Exposure::In } else { Exposure::Out };
        self.set_exposure(id, exposure);
        Ok(())
    }

    /// Removes an instance from the assignment: its heart stops it and deletes its directory.
    pub(crate) fn unassign(&mut self, id: InstanceId, generation: Generation) -> Result<(), Rejection> {
        let instance = self.instance_if_unchanged(id, generation)?;
        let is_removable = instance.assigned
            && instance.exposure != Exposure::In
            && self.state.desired_state(&instance) == DesiredInstance::Gone;
        if !is_removable {
            return Err(stale(format!("instance {id} must not be removed")));
        }

        self.set_exposure(id, Exposure::Out);
        self.set_goal(id, InstanceGoal::Registered, false);
        Ok(())
    }

    /// Drops the record of an instance that its node has removed.
    pub(crate) fn forget_instance(&mut self, id: InstanceId, generation: Generation) -> Result<(), Rejection> {
        let instance = self.instance_if_unchanged(id, generation)?;
        if instance.assigned {
            return Err(stale(format!("instance {id} is still assigned")));
        }
        self.remove_instance(id);
        Ok(())
    }

    /// Records that a lost instance of an exclusive type cannot be running.
    pub(crate) fn presume_stopped(&mut self, id: InstanceId, generation: Generation) -> Result<(), Rejection> {
        let instance = self.instance_if_unchanged(id, generation)?;
        let is_lost = instance.seen.state == InstanceState::Lost;
        if !is_lost || instance.quiet || instance.wants_process() {
            return Err(stale(format!("instance {id} is not lost, or still wanted")));
        }

        let index = self.index();
        if let Some(instance) = self.instance(id) {
            instance.quiet = true;
            instance.generation = index;
        }
        Ok(())
    }

    /// Returns the instance if it has not changed since the plan.
    pub(crate) fn instance_if_unchanged(&self, id: InstanceId, generation: Generation) -> Result<Instance, Rejection> {
        match self.state.instances.get(&id) {
            None => Err(stale(format!("there is no instance {id}"))),
            Some(instance) if instance.generation != generation => Err(stale(format!(
                "instance {id} has changed since the plan: its generation is {}, not {generation}",
                instance.generation
            ))),
            Some(instance) => Ok(instance.clone()),
        }
    }
}
