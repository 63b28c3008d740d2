//! The crons of a modelled cluster: a leader that fires them at instances that run.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{ApplicationId, Generation, NodeId, RunId};
use common::time::{Span, Timestamp};
use pacemaker_core::command::{
    AbandonCronRuns, AssignCronCommand, Command, DecideCrons, Outcome, ReportCronRuns, StartCronRun,
};
use pacemaker_core::crons::reports;
use pacemaker_core::records::crons::decision::{CronGrant, CronReport, CronResult};
use pacemaker_views::crons::calls::{self, cron_call};
use pacemaker_views::crons::planner::CronPlanner;

use super::World;
use crate::random::Random;

/// How far the wall clock is ahead of the world's clock. With this offset, a cron that runs every minute has a slot
/// five seconds after the start, while faults are injected, and no slot while the cluster heals.
const AHEAD: Span = Span::seconds(15);

pub(crate) struct Crons {
    /// A separate generator, so that crons do not change what a seed means for the rest of the world.
    random: Random,
    planner: CronPlanner,
    /// The generation of the crons at which the planner last had nothing to decide.
    rested: Option<Generation>,
    in_flight: BTreeSet<(Timestamp, RunId, u32)>,
    /// How many first attempts each slot of each cron had.
    pub(crate) fired: BTreeMap<(ApplicationId, String, Timestamp), u32>,
}

impl Crons {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed ^ 0xC0),
            planner: CronPlanner::default(),
            rested: None,
            in_flight: BTreeSet::new(),
            fired: BTreeMap::new(),
        }
    }

    /// True when no request is under way, not even one for a deleted application.
    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }
}

impl World {
    fn wall(&self) -> Timestamp {
        self.now.after(AHEAD)
    }

    /// Runs a cron such as `web/report` by hand, and assigns its command to the first node. It never ends by itself.
    pub(crate) fn start_cron_command(&mut self, application: ApplicationId, cron: &str) -> RunId {
        self.apply(&Command::StartCronRun(StartCronRun { application, cron: cron.parse().unwrap() })).unwrap();

        let runner = NodeId(1);
        let at = self.wall();
        let decisions = self.crons.planner.plan(&self.state, at, runner, &BTreeSet::new());
        let outcome = self.apply(&Command::DecideCrons(DecideCrons { runner, at, decisions }));
        let Ok(Outcome::CronsDecided { grants }) = outcome else {
            panic!("decisions are never refused as a whole");
        };
        let grant = grants.into_iter().flatten().next().unwrap();

        let assign = AssignCronCommand { grant, runner, node: runner, arguments: vec!["./report".to_owned()] };
        self.apply(&Command::AssignCronCommand(assign)).unwrap();
        grant.run
    }

    /// Elects a new leader of crons. The previous leader may die, which abandons its requests in flight.
    fn elect_for_crons(&mut self) {
        self.crons.planner = CronPlanner::default();
        self.crons.rested = None;
        let has_running = reports::cron_runs_of(&self.state, NodeId(1)).next().is_some();
        if has_running && self.crons.random.one_in(2) {
            self.crons.in_flight.clear();
            self.apply(&Command::AbandonCronRuns(AbandonCronRuns { runner: NodeId(1) })).unwrap();
        }
    }

    pub(super) fn run_crons(&mut self) {
        if self.crons.random.one_in(400) {
            self.elect_for_crons();
        }
        self.report_crons();

        let at = self.wall();
        let deadline = self.crons.planner.next_deadline();
        let is_due = deadline.is_some_and(|deadline| deadline <= at);
        let is_resting = !is_due && self.crons.rested == Some(self.state.crons_generation());

        for _ in 0..100 {
            let decisions = self.crons.planner.plan(&self.state, at, NodeId(1), &BTreeSet::new());
            if decisions.is_empty() {
                self.crons.rested = Some(self.state.crons_generation());
                return;
            }

            assert!(!is_resting, "nobody would have looked: {decisions:?}");
            let outcome = self.apply(&Command::DecideCrons(DecideCrons { runner: NodeId(1), at, decisions }));
            let Ok(Outcome::CronsDecided { grants }) = outcome else {
                panic!("decisions are never refused as a whole");
            };
            for grant in grants.into_iter().flatten() {
                self.call(grant);
            }
        }
        panic!("the leader of crons does not come to rest");
    }

    fn call(&mut self, grant: CronGrant) {
        let call = cron_call(&self.state, grant, NodeId(1)).unwrap();
        if call.attempt == 1 {
            let slot = (call.application, call.cron.to_string(), call.scheduled);
            let count = self.crons.fired.entry(slot).or_default();
            *count += 1;
            assert_eq!(*count, 1, "{call:?}");
        }

        for target in calls::cron_targets(&self.state, call.application, &call.cron) {
            let instance = &self.state.instances()[&target.instance];
            let application = &self.state.applications()[&call.application];
            assert_eq!(Some(instance.version), application.current);
            assert!(instance.wants_process(), "{target:?}");
        }

        let ends = self.now.after(Span(self.crons.random.below(3_000)));
        self.crons.in_flight.insert((ends, call.run, call.attempt));
    }

    fn report_crons(&mut self) {
        let mut reports = Vec::new();
        while let Some((ends, run, attempt)) = self.crons.in_flight.first().copied()
            && ends <= self.now
        {
            self.crons.in_flight.pop_first();
            let call = cron_call(&self.state, CronGrant { run, attempt }, NodeId(1));
            let is_served =
                call.is_some_and(|call| !calls::cron_targets(&self.state, call.application, &call.cron).is_empty());
            reports.push(CronReport {
                run,
                attempt,
                instance: None,
                status: None,
                ended: self.wall(),
                duration: Span(1),
                result: if is_served { CronResult::Succeeded } else { CronResult::Failed },
                words: String::new(),
            });
        }

        if !reports.is_empty() {
            let runner = NodeId(1);
            self.apply(&Command::ReportCronRuns(ReportCronRuns { runner, reports })).unwrap();
        }
    }
}
