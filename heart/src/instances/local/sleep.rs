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
pub struct Wakefulness {
    /// The last request; none since it fell asleep.
    pub asked: Option<Moment>,
    /// When it will fall asleep without another request.
    pub until: Option<Moment>,
}

impl Local {
    /// Records a request for an instance, which starts it if it sleeps.
    pub fn ask_for(&mut self, instance: InstanceId, now: Moment) {
        if let Some(held) = self.instances.get_mut(&instance) {
            held.awake.asked = Some(now);
        }
    }

    /// Marks an instance as asleep if that is due, so that the next plan stops it.
    pub fn doze(&mut self, assigned: &AssignedInstance, now: Moment) {
        // Nothing could wake an instance that may not start.
        let may_start = !assigned.exclusive || self.fence == Fence::Open;
        let Some(held) = self.instances.get_mut(&assigned.id) else {
            return;
        };
        let sleep = assigned
            .sleep
            .filter(|_| assigned.goal == InstanceGoal::Running && may_start);
        held.awake.until = None;
        match (sleep, &held.condition) {
            (Some(sleep), Condition::Running { since, .. }) => {
                let last = held.awake.asked.map_or(*since, |asked| asked.max(*since));
                let until = last.after(sleep).after(renewal(sleep));
                held.entry.is_asleep = until <= now;
                held.awake = Wakefulness {
                    asked: held.awake.asked.filter(|_| until > now),
                    until: Some(until),
                };
            }
            (Some(_), _) => held.entry.is_asleep &= held.failure().is_none(),
            (None, _) => held.entry.is_asleep = false,
        }
    }

    /// The response to a request for an instance: true if it runs, false if it will not soon, none while it starts.
    #[must_use]
    pub fn is_awake(&self, instance: InstanceId) -> Option<bool> {
        match self.instances.get(&instance) {
            Some(held) if held.entry.is_asleep => None,
            held => {
                Some(held.is_some_and(|held| matches!(held.condition, Condition::Running { .. })))
            }
        }
    }
}

impl LocalInstance {
    /// True if it must have no process until the next request.
    #[must_use]
    pub const fn stays_asleep(&self) -> bool {
        self.entry.is_asleep && self.awake.asked.is_none()
    }
}
