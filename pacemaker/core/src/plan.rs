//! `plan`: the actions that the leader proposes in this tick, and the time of the next one.
//!
//! First, the plan updates the state with what is true (silent roles, reports of hearts, results of builds). Then it
//! moves the state towards its goals. If something new was reported about an application, this tick only records it,
//! and the next one decides. So no action is planned against something that another action of the same tick changes,
//! and the whole plan applies. Plan again until the plan is empty.
//!
//! A [`Planner`] remembers what it has examined, so that the cost of a tick depends on what has changed, and not on
//! the size of the cluster. [`plan`] examines everything, with the same result.
//!
//! That memory is worth its code. With 100,000 instances on 5,000 nodes, a tick without news takes 1.7 µs of processor
//! time with it and 61 ms without (`scripts/bench-scheduler`). The leader plans after every command and every report
//! with news, so it could handle only 16 of them per second. [`plan`] is just a new planner's first tick, and tests
//! compare the two.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use common::id::{ApplicationId, Generation, InstanceId, NodeId};
use common::time::Timestamp;

use crate::action::Action;
use crate::applications::{plan_rollback, plan_warm};
use crate::instances::{Candidates, placement_deadlines, plan_observations, plan_placement};
use crate::jobs::{command_deadlines, plan_build, plan_runs, plan_step, switch_deadline};
use crate::node_reports::NodeReports;
use crate::nodes::{SilenceTracker, silence_deadlines};
use crate::plan_builder::{PlanBuilder, Reachability};
use crate::records::applications::Application;
use crate::state::State;

/// The actions that the leader proposes in this tick. They take effect only through the log, which checks them again.
///
/// At most [`ACTIONS_PER_TICK_MAX`](crate::limits::ACTIONS_PER_TICK_MAX) actions.
pub fn plan(state: &State, reports: &NodeReports, now: Timestamp) -> Vec<Action> {
    Planner::default().plan(state, reports, now)
}

/// When the planner must run again even if no report arrives (a window ends, a TTL passes).
///
/// Always later than `now`: what is already due is in the plan, or waits for a report.
pub fn next_deadline(state: &State, reports: &NodeReports, now: Timestamp) -> Option<Timestamp> {
    let applications = state.applications.values();
    applications
        .flat_map(|application| deadlines_of(state, application, reports.elected))
        .chain(silence_deadlines(state, reports))
        .filter(|deadline| *deadline > now)
        .min()
}

/// Plans, and remembers what need not be examined again.
///
/// Each leader begins with a new planner. It only remembers what it saw in earlier states and reports. It notices
/// when either was replaced by an older one, and then examines everything again.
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
    /// The last known report of each heart: its arrival, incarnation and sequence number.
    last_reports: BTreeMap<NodeId, (Timestamp, u64, u64)>,
    /// Nodes whose report may contain news.
    news: BTreeSet<NodeId>,
    /// Instances to which routers cannot connect, or could not before.
    unreachable: BTreeSet<InstanceId>,
    silences: SilenceTracker,
    candidates: Candidates,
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
        self.sync(state, reports);
        for node in reported {
            self.news.insert(*node);
            self.candidates.sync(state, reports, *node);
        }
        self.candidates.forget_plans(state, reports);
        let reach = Reachability::of(state, reports, !self.unreachable.is_empty());
        self.sync_reachability(state, &reach);
        let mut new_plan = PlanBuilder::new(state, reports, reach, now);
        self.silences.plan(&mut new_plan);
        plan_observations(&mut new_plan, &mut self.news);
        if !new_plan.busy_nodes.is_empty() {
            // The nodes that can run instances are about to change, so the decisions wait for that.
            return new_plan.actions;
        }
        self.due.extend(self.alarms.take_due(now));
        self.plan_applications(&mut new_plan);
        new_plan.actions
    }

    fn plan_applications(&mut self, new_plan: &mut PlanBuilder<'_>) {
        let mut after = None;
        while let Some(id) = self.next_due(after)
            && !new_plan.is_full()
        {
            after = Some(id);
            let Some(application) = new_plan.state.applications.get(&id) else {
                self.due.remove(&id);
                continue;
            };
            if new_plan.busy_applications.contains(&id) {
                continue;
            }
            let step = plan_build(new_plan, application)
                .or_else(|| plan_runs(new_plan, application))
                .or_else(|| plan_step(new_plan, application))
                .or_else(|| plan_rollback(new_plan, application))
                .or_else(|| plan_warm(new_plan, application));
            if let Some(action) = step {
                new_plan.add(action);
                continue;
            }
            let before = new_plan.actions.len();
            let is_placed = plan_placement(new_plan, application, &mut self.candidates);
            let is_at_rest = is_placed && application.runs.is_empty();
            if new_plan.actions.len() == before {
                self.reschedule(new_plan.state, application, is_at_rest, new_plan.now);
            }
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

    /// Notices the changes of the state, and new reports.
    fn sync(&mut self, state: &State, reports: &NodeReports) {
        let is_older = self.last_seen.is_some_and(|last_seen| state.applied() < last_seen);
        if is_older || reports.elected < self.elected {
            *self = Self::default();
        }
        self.elected = reports.elected;
        match self.last_seen.replace(state.applied()) {
            None => {
                self.due = state.applications.keys().copied().collect();
                let instances = state.instances.values();
                let unreachable = instances.filter(|instance| instance.seen.unreachable.is_some());
                self.unreachable = unreachable.map(|instance| instance.id).collect();
                for node in state.nodes.keys() {
                    self.news.insert(*node);
                    self.silences.sync(state, reports, *node);
                }
            }
            Some(last_seen) => {
                let next = Generation(last_seen.0.saturating_add(1));
                let applications =
                    state.changed_applications.range((next, ApplicationId(0))..).map(|(_, application)| *application);
                self.due.extend(applications);
                for (_, node) in state.changed_nodes.range((next, NodeId(0))..) {
                    self.candidates.sync(state, reports, *node);
                    let record = state.nodes.get(node);
                    if record.is_some_and(|record| record.altered > last_seen) {
                        self.news.insert(*node);
                        self.silences.sync(state, reports, *node);
                    }
                }
            }
        }
    }

    /// Marks the nodes of instances about which routers report something new.
    fn sync_reachability(&mut self, state: &State, reach: &Reachability<'_>) {
        self.unreachable.extend(reach.suspects());
        self.unreachable.retain(|id| {
            let Some(instance) = state.instances.get(id) else {
                return false;
            };
            let known = &instance.seen.unreachable;
            let reported = reach.unreachability(state, instance);
            if *known != reported {
                self.news.insert(instance.node);
            }
            known.is_some() || reported.is_some()
        });
    }

    /// Returns the hearts that have reported since the last plan.
    fn newly_reported(&mut self, reports: &NodeReports) -> BTreeSet<NodeId> {
        let known = self.last_reports.iter().map(|(node, stamp)| (*node, *stamp));
        let mut known = known.peekable();
        let mut fresh: Vec<(NodeId, (Timestamp, u64, u64))> = Vec::new();
        for (node, node_report) in &reports.hearts {
            let report = &node_report.report;
            let stamp = (node_report.at, report.incarnation, report.sequence);
            while known.next_if(|(other, _)| other < node).is_some() {}
            if known.next_if_eq(&(*node, stamp)).is_none() {
                fresh.push((*node, stamp));
            }
        }
        self.last_reports.extend(fresh.iter().copied());
        if self.last_reports.len() != reports.hearts.len() {
            // Some hearts are missing: the reports are a new leader's, or a node was removed.
            self.last_reports.retain(|node, _| reports.hearts.contains_key(node));
            self.candidates = Candidates::default();
        }
        fresh.into_iter().map(|(node, _)| node).collect()
    }

    /// Sets the alarm of an application that needs no action now.
    fn reschedule(&mut self, state: &State, application: &Application, is_at_rest: bool, now: Timestamp) {
        if is_at_rest {
            self.due.remove(&application.id);
        }
        let deadline = if is_at_rest {
            application.warm.map(|warm| warm.until)
        } else {
            deadlines_of(state, application, self.elected).filter(|deadline| *deadline > now).min()
        };
        self.alarms.set(application.id, deadline);
    }
}

/// When each application is due even if nothing happens.
#[derive(Clone, Debug, Default)]
struct Alarms {
    at: BTreeMap<ApplicationId, Timestamp>,
    queue: BTreeSet<(Timestamp, ApplicationId)>,
}

impl Alarms {
    fn set(&mut self, application: ApplicationId, at: Option<Timestamp>) {
        let before = match at {
            Some(at) => self.at.insert(application, at),
            None => self.at.remove(&application),
        };
        if let Some(before) = before {
            self.queue.remove(&(before, application));
        }
        self.queue.extend(at.map(|at| (at, application)));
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

    fn next(&self, now: Timestamp) -> Option<Timestamp> {
        let (at, _) = self.queue.iter().find(|(at, _)| *at > now)?;
        Some(*at)
    }
}

/// When something about an application is due even if nothing happens.
fn deadlines_of(state: &State, application: &Application, elected: Timestamp) -> impl Iterator<Item = Timestamp> {
    let warm = application.warm.map(|warm| warm.until);
    switch_deadline(state, application)
        .into_iter()
        .chain(warm)
        .chain(placement_deadlines(state, application, elected))
        .chain(command_deadlines(state, application, elected))
}
