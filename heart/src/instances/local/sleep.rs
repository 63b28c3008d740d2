//! Instances that sleep while nothing asks for them.
//!
//! Routers ask before they send requests, so the heart needs no other sign of life. A sleeping instance keeps its files
//! and its port, and is reported as running, so that it stays in the routing table without any pacemaker.

use common::application::renewal;
use common::assignment::AssignedInstance;
use common::id::InstanceId;
use common::instance::InstanceGoal;
use common::routing_table::WakeReason;

use super::{Condition, Fence, Local, LocalInstance};
use crate::machine::clock::Moment;

/// The requests for an instance that may sleep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WakeState {
    /// The last request; none since it fell asleep.
    pub last_request: Option<Moment>,
    /// The last sign of background work, which only keeps it awake while it lasts.
    pub last_work: Option<Moment>,
    /// When it will fall asleep without another request.
    pub until: Option<Moment>,
}

impl Local {
    /// Records a request for an instance, which starts it if it sleeps.
    pub fn record_request(&mut self, instance: InstanceId, reason: WakeReason, now: Moment) {
        let Some(local) = self.instances.get_mut(&instance) else {
            return;
        };
        if reason == WakeReason::Background && !local.entry.is_asleep {
            local.awake.last_work = Some(now);
        } else {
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
        local.awake.until = None;

        let may_sleep = assigned.goal == InstanceGoal::Running && may_start;
        let sleep = if may_sleep { assigned.sleep } else { None };
        let Some(sleep) = sleep else {
            local.entry.is_asleep = false;
            return;
        };

        if let Condition::Running { since, .. } = &local.condition {
            let last_active = local.awake.last_request.map_or(*since, |last_request| last_request.max(*since));
            // The leader repeats its request after each `renewal`, which takes a moment.
            let work_end = local.awake.last_work.map(|last_work| last_work.after(renewal(sleep)));
            let until = work_end.into_iter().fold(last_active.after(sleep), Moment::max).after(renewal(sleep));
            local.awake.until = Some(until);
            local.entry.is_asleep = until <= now;
            if local.entry.is_asleep {
                local.awake.last_request = None;
            }
        } else if local.failure().is_some() {
            local.entry.is_asleep = false;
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
