//! Plans the leader's decisions about slots and runs, and says when to plan again.

mod due_slots;
mod runs;

use std::collections::{BTreeMap, BTreeSet};

use common::id::{ApplicationId, Generation, NodeId, RunId};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::limits::{
    CRON_DECISIONS_MAX, CRON_GRACE, CRON_RUNNING_MAX, CRON_RUNNING_PER_APPLICATION, CRON_SHORTAGE_INTERVAL,
};
use pacemaker_core::records::crons::decision::CronDecision;
use pacemaker_core::records::crons::shortages::Shortages;

/// The most requests that one plan begins. Further due requests wait for the next plan, however long that takes, so
/// that other work has its turn in between.
const REQUESTS_MAX: usize = 64;
/// The number of slots that one plan examines, including missed ones. This takes some milliseconds, in which nothing
/// can be applied.
const CHECKS_MAX: u32 = 4_096;
/// How far the wall clock must go back before everything is examined again.
const STEP_BACK: Span = Span::seconds(1);
/// When to try again for lack of capacity, if no report has arrived.
const CAPACITY_WAIT: Span = Span::seconds(1);

/// Plans decisions about slots and runs, and remembers when each application has something due.
///
/// Each leader begins with a new planner. A decision is planned again until the state contains it, so a failed
/// proposal costs only time.
#[derive(Clone, Debug)]
pub struct CronPlanner {
    /// The last change of the state that was noticed. None before the first plan.
    last_seen: Option<Generation>,
    /// The wall clock at the last plan.
    wall: Timestamp,
    /// The maximum of running requests in the whole cluster.
    capacity: u64,
    alarms: BTreeMap<ApplicationId, Alarm>,
    /// The application that is next.
    cursor: ApplicationId,
    /// The runs whose report is overdue.
    suspects: BTreeMap<RunId, Suspect>,
    /// Applications that recently lacked capacity for something that was due.
    shortages: Shortages,
    deadline: Option<Timestamp>,
}

/// An attempt whose report is overdue.
#[derive(Clone, Copy, Debug)]
struct Suspect {
    attempt: u32,
    /// When this leader first noticed that the report is overdue.
    since: Timestamp,
}

/// When to examine an application's crons.
#[derive(Clone, Copy, Debug)]
struct Alarm {
    /// True if something was due when the crons were last examined. Then each plan examines them, until the state shows
    /// the decision.
    is_due: bool,
    /// The first slot that was not due yet.
    next: Option<Timestamp>,
}

impl Default for CronPlanner {
    fn default() -> Self {
        Self {
            last_seen: None,
            wall: Timestamp(0),
            capacity: CRON_RUNNING_MAX,
            alarms: BTreeMap::new(),
            cursor: ApplicationId(0),
            suspects: BTreeMap::new(),
            shortages: Shortages::default(),
            deadline: None,
        }
    }
}

/// The plan under construction.
struct CronPlanBuilder<'a> {
    state: &'a State,
    wall: Timestamp,
    decisions: Vec<CronDecision>,
    /// The remaining capacity for running requests, including those that this plan begins.
    capacity: u64,
    started: BTreeMap<ApplicationId, u64>,
    started_total: u64,
    /// How many more requests this plan may begin, whether they need capacity or replace others.
    requests_left: usize,
    checked_slot_count: u32,
    shortages: Shortages,
    /// True if something that is due lacks capacity.
    waits: bool,
    /// True if this plan did not examine everything.
    is_partial: bool,
}

impl CronPlanner {
    /// Limits the number of running requests in the whole cluster. [`CRON_RUNNING_MAX`] always applies, but a leader
    /// that may open only a few files has a lower limit.
    pub fn limit(&mut self, requests: u64) {
        self.capacity = requests.min(CRON_RUNNING_MAX);
    }

    /// Plans the decisions for one `DecideCrons` with the same wall clock.
    ///
    /// `dead_nodes` are pacemakers that no longer send requests. Plan again after every change of the state, and until
    /// the plan is empty.
    #[must_use]
    pub fn plan(
        &mut self,
        state: &State,
        wall: Timestamp,
        leader: NodeId,
        dead_nodes: &BTreeSet<NodeId>,
    ) -> Vec<CronDecision> {
        self.sync(state, wall);
        let mut new_plan = CronPlanBuilder::new(state, wall, self.capacity);
        new_plan.shortages = std::mem::take(&mut self.shortages);
        new_plan.shortages.forget_old(wall);

        self.give_up_lost(&mut new_plan, leader, dead_nodes);
        Self::rewind_runs(&mut new_plan);
        Self::claim_due_attempts(&mut new_plan);
        self.decide(&mut new_plan);

        if new_plan.requests_left == 0 {
            new_plan.shortages.record(None, wall, wall);
        }
        let next_report = new_plan.report_shortages();

        self.deadline = self.next_after(&new_plan).into_iter().chain(next_report).min();
        self.shortages = new_plan.shortages;
        new_plan.decisions
    }

    /// When to plan again even if nothing changes, by the wall clock. Valid after an empty plan.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        self.deadline
    }

    /// Marks the crons that have changed in the state for examination, or all of them if the wall clock was set back.
    fn sync(&mut self, state: &State, wall: Timestamp) {
        let last_seen = self.last_seen.replace(state.applied());
        if last_seen.is_none() {
            self.shortages = state.cron_shortages().clone();
        }

        let is_set_back = wall.after(STEP_BACK) < self.wall;
        self.wall = wall;
        let examine_now = Alarm { is_due: true, next: None };
        if !is_set_back && let Some(last_seen) = last_seen {
            let next = Generation(last_seen.0.saturating_add(1));
            let has_changed_crons = |id: &ApplicationId| {
                state.applications().get(id).is_some_and(|application| application.crons_changed > last_seen)
            };
            let changed = state
                .changed_applications()
                .range((next, ApplicationId(0))..)
                .map(|(_, id)| *id)
                .filter(has_changed_crons);
            self.alarms.extend(changed.map(|id| (id, examine_now)));
        } else {
            self.alarms = state.applications().keys().map(|id| (*id, examine_now)).collect();
        }
    }

    /// Decides about due slots, one application after another.
    fn decide(&mut self, new_plan: &mut CronPlanBuilder<'_>) {
        let is_due = |alarm: &Alarm| {
            let is_past = alarm.next.is_some_and(|next| next <= new_plan.wall);
            alarm.is_due || is_past
        };
        let mut queue: Vec<ApplicationId> =
            self.alarms.iter().filter(|(_, alarm)| is_due(alarm)).map(|(id, _)| *id).collect();
        // Begin with the application at which the last partial plan stopped.
        let first = queue.partition_point(|id| *id < self.cursor);
        queue.rotate_left(first);

        for id in queue {
            if new_plan.is_full() || new_plan.is_over_budget() {
                self.cursor = id;
                new_plan.is_partial = true;
                return;
            }
            if let Some(application) = new_plan.state.applications().get(&id) {
                let alarm = new_plan.decide_application(application);
                self.alarms.insert(id, alarm);
            } else {
                self.alarms.remove(&id);
            }
        }
    }

    /// When something will be due even if nothing changes.
    fn next_after(&self, new_plan: &CronPlanBuilder<'_>) -> Option<Timestamp> {
        let wall = new_plan.wall;
        if new_plan.is_partial {
            return Some(wall);
        }

        let slot = self.alarms.values().filter_map(|alarm| alarm.next).min();
        let retry_at = new_plan.waits.then(|| wall.after(CAPACITY_WAIT));
        [slot, retry_at, self.next_of_runs(new_plan.state, wall)].into_iter().flatten().min()
    }
}

impl<'a> CronPlanBuilder<'a> {
    fn new(state: &'a State, wall: Timestamp, capacity: u64) -> Self {
        Self {
            state,
            wall,
            decisions: Vec::new(),
            capacity,
            started: BTreeMap::new(),
            started_total: 0,
            requests_left: REQUESTS_MAX,
            checked_slot_count: 0,
            shortages: Shortages::default(),
            waits: false,
            is_partial: false,
        }
    }

    /// True if there may be no room for two more decisions, or no more requests may begin.
    fn is_full(&self) -> bool {
        self.requests_left == 0 || self.decisions.len().saturating_add(2) > CRON_DECISIONS_MAX
    }

    /// Adds a decision that begins a request.
    fn begin(&mut self, decision: CronDecision) {
        self.requests_left = self.requests_left.saturating_sub(1);
        self.decisions.push(decision);
    }

    fn is_over_budget(&self) -> bool {
        self.checked_slot_count >= CHECKS_MAX
    }

    fn record_shortage(&mut self, application: ApplicationId) {
        self.waits = true;
        self.shortages.record(Some(application), self.wall, self.wall);
    }

    /// Records lasting shortages, and returns when the next record is due.
    fn report_shortages(&mut self) -> Option<Timestamp> {
        let wall = self.wall;
        let mut next: Option<Timestamp> = None;
        for (application, shortage) in self.shortages.iter() {
            if shortage.until != wall {
                continue;
            }

            let last_reported = self
                .state
                .cron_shortages()
                .get(application)
                .map(|reported| reported.until)
                .filter(|until| *until <= wall);
            let due = shortage.since.max(last_reported.unwrap_or_default()).after(CRON_SHORTAGE_INTERVAL);
            if due <= wall && self.decisions.len() < CRON_DECISIONS_MAX {
                self.decisions.push(CronDecision::Wait { application, since: shortage.since });
            } else {
                next = next.into_iter().chain([due]).min();
            }
        }

        next
    }

    /// True if it is too late to run something that was due at the time `due`.
    fn is_late(&self, application: ApplicationId, due: Timestamp) -> bool {
        self.wall.since(due) > CRON_GRACE && !self.shortages.covers(application, due)
    }

    /// Reserves capacity for one more running request, after `ended` other requests have ended. No application gets
    /// more capacity than is left free, so other applications always get some.
    fn take_capacity(&mut self, application: ApplicationId, ended: u64) -> bool {
        if ended > 0 {
            return true;
        }

        let index = self.state.cron_index();
        let running = index.running.get(&application).copied().unwrap_or_default();
        let running_total = u64::try_from(index.deadlines.len()).unwrap_or(u64::MAX);
        let started = self.started.entry(application).or_default();
        let running = running.saturating_add(*started);
        let free = self.capacity.saturating_sub(running_total.saturating_add(self.started_total));
        let has_capacity = running < CRON_RUNNING_PER_APPLICATION.min(free);

        if has_capacity {
            *started = started.saturating_add(1);
            self.started_total = self.started_total.saturating_add(1);
        } else {
            self.record_shortage(application);
        }
        has_capacity
    }
}
