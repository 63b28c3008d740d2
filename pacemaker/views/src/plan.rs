//! `plan`: the actions that the leader proposes in this tick, and the time of the next tick.
//!
//! First, the plan updates the state with what is true (silent roles, reports of hearts, results of builds). Then it
//! moves the state towards its goals. If something new was reported about an application, this tick only records the
//! news, and the next tick decides. So no action is planned against something that another action of the same tick
//! changes, and the whole plan applies. The caller plans again until the plan is empty. To read a tick from beginning
//! to end, start at [`Planner::plan_after`].
//!
//! A [`Planner`] remembers what it has examined, so that the cost of a tick depends on what has changed, and not on
//! the size of the cluster. [`plan`] examines everything, with the same result.
//!
//! That memory is worth its code. With 100,000 instances on 5,000 nodes, a tick without news takes 1.7 µs of processor
//! time with it and 61 ms without (`scripts/bench-scheduler`). The leader plans after every command and every report
//! with news, so without the memory it could handle only 16 of them per second. [`plan`] is just a new planner's first
//! tick, and tests compare the two.

mod releases;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use common::id::{ApplicationId, Generation, InstanceId, NodeId};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::action::Action;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::Application;
use pacemaker_core::releases::warm::warm_deadline;

use crate::instances::candidates::Candidates;
use crate::instances::grace::plan_shortening;
use crate::instances::observe::plan_observations;
use crate::instances::placement::{placement_deadlines, plan_placement};
use crate::jobs::build::plan_build;
use crate::jobs::run::plan_runs;
use crate::jobs::silence::command_deadlines;
use crate::jobs::switch::{plan_step, switch_deadline};
use crate::nodes::silence::{SilenceTracker, silence_deadlines};
use crate::plan_builder::PlanBuilder;
use crate::plan_builder::reachability::Reachability;

/// The actions that the leader proposes in this tick. They take effect only through the log, which checks them again.
///
/// Returns at most `ACTIONS_PER_TICK_MAX` actions.
pub fn plan(state: &State, reports: &NodeReports, now: Timestamp) -> Vec<Action> {
    Planner::default().plan(state, reports, now)
}

/// When the planner must run again even if no report arrives (a window ends, a TTL passes).
///
/// Always later than `now`: what is already due is in the plan, or waits for a report.
pub fn next_deadline(state: &State, reports: &NodeReports, now: Timestamp) -> Option<Timestamp> {
    state
        .applications()
        .values()
        .flat_map(|application| deadlines_of(state, application, reports.elected))
        .chain(silence_deadlines(state, reports))
        .filter(|deadline| *deadline > now)
        .min()
}

/// Plans, and remembers what need not be examined again.
///
/// Each leader begins with a new planner. The planner only remembers what it saw in earlier states and reports. It
/// notices when the state or the reports were replaced by older ones, and then examines everything again.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    /// The last change of the state that was noticed. None before the first plan.
    last_seen: Option<Generation>,
    /// The election that this planner's times refer to.
    elected: Timestamp,
    /// Applications that changed, or that wait for something that is not in the state.
    due: BTreeSet<ApplicationId>,
    /// When applications are due even if nothing happens.
    alarms: Alarms,
    /// The last known report of each heart.
    last_reports: BTreeMap<NodeId, ReportStamp>,
    /// Nodes whose report may contain news.
    news: BTreeSet<NodeId>,
    /// Instances to which routers cannot connect, or could not before.
    unreachable: BTreeSet<InstanceId>,
    /// When each heart and router will count as silent.
    silences: SilenceTracker,
    /// The nodes, in the order in which they get new instances.
    candidates: Candidates,
}

/// Identifies a report of a heart, so that a new report is recognized without comparing its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReportStamp {
    arrived: Timestamp,
    incarnation: u64,
    sequence: u64,
}

impl Planner {
    /// The actions for this tick. Returns the same actions as [`plan`], but examines only what has changed.
    #[must_use]
    pub fn plan(&mut self, state: &State, reports: &NodeReports, now: Timestamp) -> Vec<Action> {
        let reported = self.newly_reported(reports);
        self.plan_after(state, reports, &reported, now)
    }

    /// The actions for this tick, for a caller that knows which hearts have `reported` since the last plan. The reports
    /// of other hearts are not examined.
    #[must_use]
    pub fn plan_after(
        &mut self,
        state: &State,
        reports: &NodeReports,
        reported: &BTreeSet<NodeId>,
        now: Timestamp,
    ) -> Vec<Action> {
        if !state.is_initialized() {
            return Vec::new();
        }

        // Catch up with what has changed since the last tick.
        self.sync(state, reports);
        for node in reported {
            self.news.insert(*node);
            self.candidates.sync(state, reports, *node);
        }
        self.candidates.forget_plans(state, reports);
        let has_recorded_failures = !self.unreachable.is_empty();
        let reach = Reachability::of(state, reports, has_recorded_failures);
        self.sync_reachability(state, &reach);

        // Record what is true.
        let mut new_plan = PlanBuilder::new(state, reports, reach, now);
        self.silences.plan(&mut new_plan);
        plan_observations(&mut new_plan, &mut self.news);
        if !new_plan.busy_nodes.is_empty() {
            // The nodes that can run instances are about to change, so the decisions wait for that.
            return new_plan.actions;
        }

        // Move the applications towards their goals.
        self.due.extend(self.alarms.take_due(now));
        self.plan_applications(&mut new_plan);
        new_plan.actions
    }

    /// Plans for each due application, in the order of their IDs, until the plan is full.
    fn plan_applications(&mut self, new_plan: &mut PlanBuilder<'_>) {
        let mut previous = None;
        while let Some(id) = self.next_due(previous)
            && !new_plan.is_full()
        {
            previous = Some(id);
            let Some(application) = new_plan.state.applications().get(&id) else {
                self.due.remove(&id);
                continue;
            };

            // This tick records news about a busy application, so the next tick decides.
            if !new_plan.busy_applications.contains(&id) {
                self.plan_application(new_plan, application);
            }
        }
    }

    /// Plans the first action that is due for an application's jobs and releases. If there is none, plans for its
    /// instances.
    fn plan_application(&mut self, new_plan: &mut PlanBuilder<'_>, application: &Application) {
        let action = plan_build(new_plan, application)
            .or_else(|| plan_runs(new_plan, application))
            .or_else(|| plan_step(new_plan, application))
            .or_else(|| releases::plan_rollback(new_plan, application))
            .or_else(|| releases::plan_warm(new_plan, application))
            .or_else(|| plan_shortening(new_plan.state, application));
        if let Some(action) = action {
            new_plan.add(action);
            return;
        }

        let actions_before = new_plan.actions.len();
        let has_desired_instances = plan_placement(new_plan, application, &mut self.candidates);
        if new_plan.actions.len() == actions_before {
            // Only a report shows that a one-off command has ended, so its application must stay due.
            let is_at_rest = has_desired_instances && application.runs.is_empty();
            self.reschedule(new_plan.state, application, is_at_rest, new_plan.now);
        }
    }

    fn next_due(&self, after: Option<ApplicationId>) -> Option<ApplicationId> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.due.range((start, Bound::Unbounded)).next().copied()
    }

    /// When to plan again even if no report arrives. Always later than `now`, and valid after an empty plan.
    pub fn next_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        [self.silences.next(now), self.alarms.next(now)].into_iter().flatten().min()
    }

    /// Notices what has changed in the state since the last plan.
    fn sync(&mut self, state: &State, reports: &NodeReports) {
        let is_state_older = self.last_seen.is_some_and(|last_seen| state.applied() < last_seen);
        let are_reports_older = reports.elected < self.elected;
        if is_state_older || are_reports_older {
            *self = Self::default();
        }

        self.elected = reports.elected;
        match self.last_seen.replace(state.applied()) {
            None => self.mark_everything(state, reports),
            Some(last_seen) => self.mark_changes(state, reports, last_seen),
        }
    }

    /// Marks all applications and nodes, so that the first plan examines them.
    fn mark_everything(&mut self, state: &State, reports: &NodeReports) {
        self.due = state.applications().keys().copied().collect();
        self.unreachable = state
            .instances()
            .values()
            .filter(|instance| instance.seen.unreachable.is_some())
            .map(|instance| instance.id)
            .collect();

        for node in state.node_records().keys() {
            self.news.insert(*node);
            self.silences.sync(state, reports, *node);
        }
    }

    /// Marks the applications and nodes that have changed after `last_seen`, so that this plan examines them.
    fn mark_changes(&mut self, state: &State, reports: &NodeReports, last_seen: Generation) {
        let first_unseen = Generation(last_seen.0.saturating_add(1));
        for (_, application) in state.changed_applications().range((first_unseen, ApplicationId(0))..) {
            self.due.insert(*application);
        }

        for (_, node) in state.changed_nodes().range((first_unseen, NodeId(0))..) {
            self.candidates.sync(state, reports, *node);
            if state.node_records().get(node).is_some_and(|record| record.altered > last_seen) {
                self.news.insert(*node);
                self.silences.sync(state, reports, *node);
            }
        }
    }

    /// Marks the nodes of instances about which routers report something new.
    fn sync_reachability(&mut self, state: &State, reach: &Reachability<'_>) {
        self.unreachable.extend(reach.suspects());
        self.unreachable.retain(|id| {
            let Some(instance) = state.instances().get(id) else {
                return false;
            };

            let recorded = &instance.seen.unreachable;
            let reported = reach.unreachability(state, instance);
            if *recorded != reported {
                self.news.insert(instance.node);
            }
            recorded.is_some() || reported.is_some()
        });
    }

    /// Returns the hearts that have reported since the last plan.
    fn newly_reported(&mut self, reports: &NodeReports) -> BTreeSet<NodeId> {
        // Both maps are sorted by node, so one pass compares them.
        let mut old_stamps = self.last_reports.iter().map(|(node, stamp)| (*node, *stamp)).peekable();
        let mut new_stamps: Vec<(NodeId, ReportStamp)> = Vec::new();
        for (node, node_report) in &reports.hearts {
            let report = &node_report.report;
            let stamp =
                ReportStamp { arrived: node_report.at, incarnation: report.incarnation, sequence: report.sequence };
            // Skips the hearts that no longer have a report.
            while old_stamps.next_if(|(old_node, _)| old_node < node).is_some() {}
            if old_stamps.next_if_eq(&(*node, stamp)).is_none() {
                new_stamps.push((*node, stamp));
            }
        }

        self.last_reports.extend(new_stamps.iter().copied());
        if self.last_reports.len() != reports.hearts.len() {
            // Some hearts are missing: the reports are a new leader's, or a node was removed.
            self.last_reports.retain(|node, _| reports.hearts.contains_key(node));
            self.candidates = Candidates::default();
        }

        new_stamps.into_iter().map(|(node, _)| node).collect()
    }

    /// Sets the alarm of an application that needs no action now. An application at rest is no longer due: it is
    /// examined again when it changes, or when its alarm goes off.
    fn reschedule(&mut self, state: &State, application: &Application, is_at_rest: bool, now: Timestamp) {
        let deadline = if is_at_rest {
            self.due.remove(&application.id);
            warm_deadline(state, application)
        } else {
            deadlines_of(state, application, self.elected).filter(|deadline| *deadline > now).min()
        };
        self.alarms.set(application.id, deadline);
    }
}

/// When each application is due even if nothing happens.
#[derive(Clone, Debug, Default)]
struct Alarms {
    /// The alarm of each application.
    times: BTreeMap<ApplicationId, Timestamp>,
    /// The same alarms, the earliest first.
    queue: BTreeSet<(Timestamp, ApplicationId)>,
}

impl Alarms {
    /// Replaces the alarm of an application. None removes the alarm.
    fn set(&mut self, application: ApplicationId, at: Option<Timestamp>) {
        if let Some(previous) = self.times.remove(&application) {
            self.queue.remove(&(previous, application));
        }

        if let Some(at) = at {
            self.times.insert(application, at);
            self.queue.insert((at, application));
        }
    }

    /// Returns the due applications. Their alarms are set again after they have been examined.
    fn take_due(&mut self, now: Timestamp) -> Vec<ApplicationId> {
        let mut due = Vec::new();
        while let Some((at, application)) = self.queue.first().copied()
            && at <= now
        {
            self.set(application, None);
            due.push(application);
        }
        due
    }

    /// The first alarm after `now`.
    fn next(&self, now: Timestamp) -> Option<Timestamp> {
        let (at, _) = self.queue.iter().find(|(at, _)| *at > now)?;
        Some(*at)
    }
}

/// When something about an application is due even if nothing happens.
fn deadlines_of(state: &State, application: &Application, elected: Timestamp) -> impl Iterator<Item = Timestamp> {
    switch_deadline(state, application)
        .into_iter()
        .chain(warm_deadline(state, application))
        .chain(placement_deadlines(state, application, elected))
        .chain(command_deadlines(state, application, elected))
}
