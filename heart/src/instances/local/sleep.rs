//! Instances that sleep while nothing asks for them.
//!
//! Routers ask before they send requests, so the heart needs no other sign of life. A sleeping instance keeps its files
//! and its port, and is reported as running, so that it stays in the routing table without any pacemaker.

use common::application::renewal;
use common::assignment::AssignedInstance;
use common::id::InstanceId;
use common::instance::InstanceGoal;

use super::{Condition, Fence, Local, LocalInstance};
use crate::machine::clock::Moment;

/// The requests for an instance that may sleep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WakeState {
    /// The last request; none since it fell asleep.
    pub last_request: Option<Moment>,
    /// When it will fall asleep without another request.
    pub until: Option<Moment>,
}

impl Local {
    /// Records a request for an instance, which starts it if it sleeps.
    pub fn record_request(&mut self, instance: InstanceId, now: Moment) {
        if let Some(local) = self.instances.get_mut(&instance) {
            local.awake.last_request = Some(now);
        }
    }

    /// Marks an instance as asleep if that is due, so that the next plan stops it.
    pub fn sleep_if_idle(&mut self, assigned: &AssignedInstance, now: Moment) {
        // Nothing could wake an instance that may not start.
        let may_start = !assigned.exclusive || self.fence == Fence::Open;
        let Some(local) = self.instances.get_mut(&assigned.id) else {
            return;
        };
        let sleep = assigned.sleep.filter(|_| assigned.goal == InstanceGoal::Running && may_start);
        local.awake.until = None;
        match (sleep, &local.condition) {
            (Some(sleep), Condition::Running { since, .. }) => {
                let last = local.awake.last_request.map_or(*since, |last_request| last_request.max(*since));
                let until = last.after(sleep).after(renewal(sleep));
                local.entry.is_asleep = until <= now;
                local.awake =
                    WakeState { last_request: local.awake.last_request.filter(|_| until > now), until: Some(until) };
            }
            (Some(_), _) => local.entry.is_asleep &= local.failure().is_none(),
            (None, _) => local.entry.is_asleep = false,
        }
    }

    /// The response to a request for an instance: true if it runs, false if it will not soon, none while it starts.
    pub fn is_awake(&self, instance: InstanceId) -> Option<bool> {
        match self.instances.get(&instance) {
            Some(local) if local.entry.is_asleep => None,
            local => Some(local.is_some_and(|local| matches!(local.condition, Condition::Running { .. }))),
        }
    }
}

impl LocalInstance {
    /// True if it must have no process until the next request.
    pub const fn stays_asleep(&self) -> bool {
        self.entry.is_asleep && self.awake.last_request.is_none()
    }
}
