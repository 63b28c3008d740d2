//! A modelled cluster of pacemakers that make requests of crons, and a receiver that records them.
//!
//! Real time is a number, and each leader's wall clock is real time plus an offset. The model knows what the core
//! cannot know: which requests were really made, and when each of them really ended.

use std::collections::{BTreeMap, BTreeSet};

use common::application::{CronKey, CronMethod, CronSpec, MissedPolicy, Overlap, VersionSpec};
use common::cron::{Schedule, Zone};
use common::id::{ApplicationId, CronName, Generation, NodeId, RunId, VersionNumber};
use common::node::Role;
use common::protocol::ProtocolVersion;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use pacemaker_core::command::{
    AbandonCronRuns, Act, AdoptProtocol, ApplyContext, Command, CommitPackage, DecideCrons, Deploy, InitializeCluster,
    KeepFoundData, Outcome, RegisterNode, Rejection, ReportCronRuns, ResumeCron, StartCronRun, SuspendCron,
};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::crons::decision::{CronGrant, CronReport, CronResult};
use pacemaker_core::records::crons::{CronRun, RunPhase};
use pacemaker_core::{State, invariants};
use pacemaker_views::crons::calls::cron_call;
use pacemaker_views::crons::planner::CronPlanner;
use pacemaker_views::crons::views::cron_run;
use pacemaker_views::kept_paths::due_searches;
use pacemaker_views::plan::plan;

use crate::generators::{CLUSTER_HOSTNAME, instance_type, node, package, version_spec};
use crate::random::Random;
use crate::world::SETTINGS;

pub(crate) const SECOND: u64 = 1_000;
pub(crate) const MINUTE: u64 = 60 * SECOND;
pub(crate) const HOUR: u64 = 60 * MINUTE;
pub(crate) const DAY: u64 = 24 * HOUR;
/// 2027-01-01T00:00:30Z: between slots.
pub(crate) const START: u64 = 1_798_761_630_000;

/// A cron as most tests want it: forbid, skip, five minutes, no retries.
pub(crate) fn cron(name: &str, runspec: &str) -> CronSpec {
    CronSpec {
        name: CronName::parse(name).unwrap(),
        runspec: Schedule::parse(runspec).unwrap(),
        lets_sleep: false,
        uri: format!("/{name}"),
        command: None,
        username: None,
        password: None,
        method: CronMethod::Get,
        timezone: Zone::utc(),
        timeout: Span::seconds(300),
        overlap: Overlap::Forbid,
        missed: MissedPolicy::Skip,
        retries: 0,
    }
}

/// A version whose type `web` has these crons, but no instance: the model leaves out which instance is called.
pub(crate) fn with_crons(application: &str, crons: Vec<CronSpec>) -> VersionSpec {
    let mut web = instance_type("web", 0);
    web.crons = crons;
    version_spec(application, vec![web])
}

pub(crate) fn key(name: &str) -> CronKey {
    format!("web/{name}").parse().unwrap()
}

/// A request that was really made.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) run: RunId,
    pub(crate) attempt: u32,
    pub(crate) application: ApplicationId,
    pub(crate) cron: CronKey,
    pub(crate) version: VersionNumber,
    /// How many retries that version allows.
    pub(crate) retries: u32,
    pub(crate) scheduled: Timestamp,
    pub(crate) is_manual: bool,
    /// In real time.
    pub(crate) sent: Timestamp,
    pub(crate) ends: Timestamp,
}

/// A request whose pacemaker waits for the answer.
#[derive(Clone, Debug)]
struct InFlight {
    runner: NodeId,
    result: CronResult,
    duration: Span,
}

#[derive(Clone, Debug)]
pub(crate) struct CronWorld {
    pub(crate) state: State,
    pub(crate) random: Random,
    /// Real time.
    pub(crate) real: Timestamp,
    /// How far the leader's wall clock is ahead of real time, in milliseconds.
    pub(crate) offset: i64,
    pub(crate) leader: NodeId,
    /// Pacemakers that have died, and no longer make requests.
    pub(crate) dead_nodes: BTreeSet<NodeId>,
    /// Requests are recorded, unless there are too many to keep.
    pub(crate) calls: Vec<Call>,
    /// The shortest and the longest duration of a request, in milliseconds.
    pub(crate) duration: (u64, u64),
    /// Durations are multiples of this, so that several answers are reported at once.
    pub(crate) granularity: u64,
    /// One request in this many fails; zero for none.
    pub(crate) fails_one_in: u64,
    /// The number of commands between two checks of the invariants.
    pub(crate) check_every: u64,
    /// The committed decisions and reports, which tests can repeat.
    pub(crate) history: Vec<Command>,
    pub(crate) keeps_history: bool,
    /// Grants that have not reached their pacemaker yet.
    undelivered: Vec<(NodeId, CronGrant)>,
    planner: CronPlanner,
    /// The end, the run and the attempt of each request in flight, with the earliest end first.
    in_flight: BTreeSet<(Timestamp, RunId, u32)>,
    details: BTreeMap<(RunId, u32), InFlight>,
    log_time: Timestamp,
    index: u64,
}

impl CronWorld {
    pub(crate) fn new(seed: u64) -> Self {
        let mut world = Self {
            state: State::default(),
            random: Random::new(seed),
            real: Timestamp(START),
            offset: 0,
            leader: NodeId(1),
            dead_nodes: BTreeSet::new(),
            calls: Vec::new(),
            duration: (200, 200),
            granularity: 1,
            fails_one_in: 0,
            check_every: 1,
            history: Vec::new(),
            keeps_history: true,
            undelivered: Vec::new(),
            planner: CronPlanner::default(),
            in_flight: BTreeSet::new(),
            details: BTreeMap::new(),
            log_time: Timestamp(0),
            index: 0,
        };

        let setup = [
            Command::InitializeCluster(InitializeCluster {
                closes_ports: false,
                isolates: false,
                id: "test".to_owned(),
                hostname: CLUSTER_HOSTNAME.to_owned(),
                tokens: BTreeMap::new(),
                settings: SETTINGS,
                join_tokens: Vec::new(),
                founder: None,
            }),
            Command::AdoptProtocol(AdoptProtocol { protocol: ProtocolVersion::CURRENT }),
            Command::RegisterNode(RegisterNode { description: node(1, &[Role::Heart]) }),
            Command::CommitPackage(CommitPackage { package: package("source") }),
        ];
        for command in setup {
            world.apply(&command).unwrap();
        }
        world
    }

    /// The leader's wall clock.
    pub(crate) fn wall(&self) -> Timestamp {
        Timestamp(self.real.0.saturating_add_signed(self.offset))
    }

    pub(crate) fn apply(&mut self, command: &Command) -> Result<Outcome, Rejection> {
        self.index += 1;
        self.log_time = self.log_time.max(self.wall());
        let ctx = ApplyContext { now: self.log_time, index: Generation(self.index) };
        let outcome = self.state.apply(command, &ctx);

        if self.index.is_multiple_of(self.check_every) {
            let violations = invariants::invariants(&self.state);
            assert!(violations.is_empty(), "after {command:?}: {violations:#?}");
        }
        outcome
    }

    /// Deploys, and takes the version as far as it goes.
    pub(crate) fn deploy(&mut self, spec: &VersionSpec) -> ApplicationId {
        self.deploy_as(spec, true)
    }

    pub(crate) fn deploy_as(&mut self, spec: &VersionSpec, promote: bool) -> ApplicationId {
        let outcome = self.apply(&Command::Deploy(Deploy {
            workspace: "default".parse().unwrap(),
            spec: Box::new(spec.clone()),
            manifest: String::new(),
            source: package("source").digest,
            promote,
            cron_key: Some(Secret::new("0f".repeat(32))),
            revision: None,
            origin: None,
            package: None,
            settings_of: None,
            secrets: BTreeMap::new(),
            backs_up: false,
        }));

        let Ok(Outcome::Job { application, .. }) = outcome else {
            panic!("a deployment makes a job, not {outcome:?}");
        };
        self.settle();
        application
    }

    /// Applies the instance planner's actions until it has none. There are no instances, so no job has to wait.
    pub(crate) fn settle(&mut self) {
        for _ in 0..100 {
            for job in Vec::from_iter(due_searches(&self.state)) {
                self.apply(&Command::KeepFoundData(KeepFoundData { job, results: Vec::new() })).unwrap();
            }

            let reports = NodeReports { elected: self.log_time, ..NodeReports::default() };
            let actions = plan(&self.state, &reports, self.log_time);
            if actions.is_empty() {
                return;
            }
            let computed_at = self.state.applied();
            self.apply(&Command::Act(Act { computed_at, actions })).unwrap();
        }
        panic!("the plan does not come to rest");
    }

    /// What the leader would decide now.
    pub(crate) fn decisions(&mut self) -> Option<Command> {
        let at = self.wall();
        let decisions = self.planner.plan(&self.state, at, self.leader, &self.dead_nodes);
        (!decisions.is_empty()).then_some(Command::DecideCrons(DecideCrons { runner: self.leader, at, decisions }))
    }

    /// Commits decisions and returns their grants. The caller sends the requests, if the leader is still alive.
    pub(crate) fn commit(&mut self, command: &Command) -> Vec<CronGrant> {
        if self.keeps_history {
            self.history.push(command.clone());
        }

        let Ok(Outcome::CronsDecided { grants }) = self.apply(command) else {
            panic!("decisions are never refused as a whole");
        };
        grants.into_iter().flatten().collect()
    }

    /// The leader's loop, until nothing is due.
    pub(crate) fn run_leader(&mut self) {
        for _ in 0..100_000 {
            let Some(command) = self.decisions() else {
                if self.planner.next_deadline().is_none_or(|at| at > self.wall()) {
                    return;
                }
                continue;
            };
            for grant in self.commit(&command) {
                self.send(grant);
            }
        }
        panic!("the leader does not come to rest");
    }

    /// Makes the request of an attempt that was granted just now.
    pub(crate) fn send(&mut self, grant: CronGrant) {
        let runner = self.leader;
        assert!(cron_call(&self.state, grant, runner).is_some(), "{grant:?}");
        let run = cron_run(&self.state, grant.run).unwrap();

        let needed_ms = self.random.between(self.duration.0, self.duration.1) / self.granularity * self.granularity;
        let fails = self.fails_one_in > 0 && self.random.one_in(self.fails_one_in);
        let duration = Span(needed_ms).min(run.timeout);
        let result = if needed_ms > run.timeout.0 {
            CronResult::TimedOut
        } else if fails {
            CronResult::Failed
        } else {
            CronResult::Succeeded
        };

        let ends = self.real.after(duration);
        self.calls.push(Call {
            run: run.id,
            attempt: run.attempts,
            application: run.application,
            cron: run.cron.clone(),
            version: run.version,
            retries: self.spec_of(run).retries,
            scheduled: run.scheduled,
            is_manual: run.is_manual,
            sent: self.real,
            ends,
        });
        self.in_flight.insert((ends, run.id, run.attempts));
        self.details.insert((run.id, run.attempts), InFlight { runner, result, duration });
    }

    fn spec_of(&self, run: &CronRun) -> &CronSpec {
        let application = &self.state.applications()[&run.application];
        let version = &application.versions[&run.version];
        let instance_type = version.instance_type(&run.cron.instance_type).unwrap();
        let added = application.added_crons.get(&run.cron);
        added.or_else(|| instance_type.crons.iter().find(|spec| spec.name == run.cron.name)).unwrap()
    }

    /// The leader commits what it decided and is cut off before it receives its grants.
    pub(crate) fn commit_undelivered(&mut self) {
        let Some(command) = self.decisions() else {
            return;
        };

        let grants = self.commit(&command);
        let leader = self.leader;
        self.undelivered.extend(grants.into_iter().map(|grant| (leader, grant)));
    }

    /// Leaders that were cut off receive their grants, too late to send the requests. Each leader reports the attempts
    /// that still belong to it as lost.
    pub(crate) fn deliver_grants(&mut self) {
        let ended = self.wall();
        for (runner, grant) in std::mem::take(&mut self.undelivered) {
            if cron_call(&self.state, grant, runner).is_none() {
                continue;
            }

            let report = CronReport {
                run: grant.run,
                attempt: grant.attempt,
                instance: None,
                status: None,
                ended,
                duration: Span(0),
                result: CronResult::Lost,
                words: "not sent".to_owned(),
            };
            let reports = vec![report];
            self.apply(&Command::ReportCronRuns(ReportCronRuns { runner, reports })).unwrap();
        }
    }

    /// Reports the requests that have ended by now.
    fn report(&mut self) {
        let mut reports: BTreeMap<NodeId, Vec<CronReport>> = BTreeMap::new();
        let mut count = 0;
        let ended = self.wall();

        while let Some((ends, run, attempt)) = self.in_flight.first().copied()
            && ends <= self.real
            && count < 512
        {
            self.in_flight.pop_first();
            let Some(flight) = self.details.remove(&(run, attempt)) else {
                continue;
            };
            count += 1;
            reports.entry(flight.runner).or_default().push(CronReport {
                run,
                attempt,
                instance: None,
                status: None,
                ended,
                duration: flight.duration,
                result: flight.result,
                words: String::new(),
            });
        }

        for (runner, reports) in reports {
            let command = Command::ReportCronRuns(ReportCronRuns { runner, reports });
            if self.keeps_history {
                self.history.push(command.clone());
            }
            self.apply(&command).unwrap();
        }
    }

    /// Runs the cluster until this many milliseconds of real time have passed.
    pub(crate) fn run_for(&mut self, milliseconds: u64) {
        let target = self.real.after(Span(milliseconds));
        loop {
            self.run_leader();
            if self.real >= target {
                return;
            }
            self.advance(target);
        }
    }

    /// Advances real time to the next moment at which something happens, but not beyond `target`.
    pub(crate) fn advance(&mut self, target: Timestamp) {
        let next_answer = self.in_flight.first().map(|(ends, ..)| *ends);
        let deadline =
            self.planner.next_deadline().map(|deadline| Timestamp(deadline.0.saturating_add_signed(-self.offset)));
        self.real = [next_answer, deadline, Some(target)].into_iter().flatten().min().unwrap().clamp(self.real, target);
        self.report();
    }

    /// Time passes without a leader.
    pub(crate) fn sleep_for(&mut self, milliseconds: u64) {
        self.real = self.real.after(Span(milliseconds));
    }

    /// The leader dies: its requests continue, but their outcomes are never reported.
    pub(crate) fn kill_leader(&mut self) {
        let dead = self.leader;
        self.details.retain(|_, flight| flight.runner != dead);
        self.dead_nodes.insert(dead);
        self.elect();
    }

    /// Elects the next pacemaker. The previous leader, if it is alive, still reports the outcomes of its requests.
    pub(crate) fn elect(&mut self) {
        self.leader = NodeId(self.leader.0 % 3 + 1);
        if self.dead_nodes.contains(&self.leader) {
            self.restart(self.leader);
        }
        self.planner = CronPlanner::default();
    }

    /// A pacemaker that was gone comes back.
    pub(crate) fn restart(&mut self, node: NodeId) {
        self.apply(&Command::AbandonCronRuns(AbandonCronRuns { runner: node })).unwrap();
        self.dead_nodes.remove(&node);
    }

    /// Limits the number of requests that the leader may have in flight.
    pub(crate) fn limit(&mut self, requests: u64) {
        self.planner.limit(requests);
    }

    /// Something that has nothing to do with crons is written to the log.
    pub(crate) fn upload_again(&mut self) {
        self.apply(&Command::CommitPackage(CommitPackage { package: package("source") })).unwrap();
    }

    pub(crate) fn step_clock(&mut self, milliseconds: i64) {
        self.offset += milliseconds;
    }

    /// Every run that the state keeps of a cron, oldest first.
    pub(crate) fn runs(&self, application: ApplicationId, name: &str) -> Vec<CronRun> {
        let record = &self.state.applications()[&application].crons[&key(name)];
        record.runs.iter().map(|run| cron_run(&self.state, *run).unwrap().clone()).collect()
    }

    pub(crate) fn phases(&self, application: ApplicationId, name: &str) -> Vec<RunPhase> {
        self.runs(application, name).iter().map(|run| run.phase).collect()
    }

    /// How many first attempts were made of each slot.
    pub(crate) fn first_attempts(&self) -> BTreeMap<(ApplicationId, CronKey, Timestamp), u32> {
        let mut counts = BTreeMap::new();
        for call in &self.calls {
            if call.attempt == 1 && !call.is_manual {
                let slot = (call.application, call.cron.clone(), call.scheduled);
                *counts.entry(slot).or_default() += 1;
            }
        }
        counts
    }

    /// The slots that were called, in the order of the calls.
    pub(crate) fn called_slots(&self, name: &str) -> Vec<u64> {
        self.calls.iter().filter(|call| call.cron == key(name)).map(|call| call.scheduled.0).collect()
    }

    pub(crate) fn fresh_decisions(&self) -> Option<Command> {
        let mut world = self.clone();
        world.planner = CronPlanner::default();
        world.decisions()
    }

    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.planner.next_deadline()
    }

    /// Suspends a cron, as a user would.
    pub(crate) fn suspend(&mut self, application: ApplicationId, name: &str) {
        let cron = key(name);
        self.apply(&Command::SuspendCron(SuspendCron { application, cron })).unwrap();
    }

    pub(crate) fn resume(&mut self, application: ApplicationId, name: &str) {
        let cron = key(name);
        self.apply(&Command::ResumeCron(ResumeCron { application, cron })).unwrap();
    }

    pub(crate) fn start_run(&mut self, application: ApplicationId, name: &str) -> Result<Outcome, Rejection> {
        let cron = key(name);
        self.apply(&Command::StartCronRun(StartCronRun { application, cron }))
    }
}
