//! A modelled cluster around the core: hearts with processes, routers with requests, a leader.
//!
//! Time is a number that [`World::step`] advances. Everything that happens by chance comes from the world's seed.
//! The model knows what the core cannot: which processes are really alive, why the other processes died, and what
//! each router's clients see. So it can tell whether a change by the platform ever lost a request.

mod crons;
mod fences;
mod heart;
mod router;
mod watchers;

use std::collections::{BTreeMap, BTreeSet};

use common::api::Explanation;
use common::application::VersionSpec;
use common::application::keep::KeptPath;
use common::assignment::Report;
use common::digest::Digest;
use common::id::{ApplicationId, Generation, InstanceId, JobId, NodeId, ServiceName, VersionNumber, WorkspaceStub};
use common::job::{Job, JobState};
use common::node::Role;
use common::protocol::ProtocolVersion;
use common::time::{Span, Timestamp};
use pacemaker_core::action::Action;
use pacemaker_core::command::KeepFoundData;
use pacemaker_core::command::{
    Act, AdoptProtocol, ApplyContext, Command, CommitPackage, Deploy, InitializeCluster, Outcome, RecordInstaller,
    RecordPages, RegisterNode, Rejection, StepReleaseBackup,
};
use pacemaker_core::data::backups::releases::ReleaseBackupStep;
use pacemaker_core::lookups::jobs;
use pacemaker_core::lookups::kept_paths::due_search;
use pacemaker_core::node_reports::{NodeReport, NodeReports};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::cluster::ClusterSettings;
use pacemaker_core::{State, invariants, recovery};
use pacemaker_views::data::backups::releases;
use pacemaker_views::health::installer::due_first_searches;
use pacemaker_views::health::pages::due_pages;
use pacemaker_views::kept_paths::due_searches;
use pacemaker_views::plan::{Planner, plan};
use pacemaker_views::plan_builder::reachability;
use pacemaker_views::problems::{Observations, problems_of};
use pacemaker_views::why::explain_application;

pub(crate) use self::crons::Crons;
pub(crate) use self::fences::Fences;
pub(crate) use self::heart::{Behaviour, Heart};
pub(crate) use self::router::Router;
use self::watchers::Watchers;
use crate::generators::{CLUSTER_HOSTNAME, node, package};
use crate::random::Random;

/// The milliseconds by which one step advances the time.
pub(crate) const STEP: u64 = 20;
pub(crate) const SETTINGS: ClusterSettings = ClusterSettings {
    watch_window: Span(2_000),
    drain_limit: Span(1_500),
    node_ttl: Span(1_000),
    certificate_ttl: Span::seconds(24 * 3600),
};

pub(crate) fn default_workspace() -> WorkspaceStub {
    "default".parse().unwrap()
}

/// A plan on its way through the log.
pub(crate) struct Proposal {
    pub(crate) due: Timestamp,
    pub(crate) computed_at: Generation,
    pub(crate) actions: Vec<Action>,
    /// True if a deposed leader has proposed the plan.
    pub(crate) is_late: bool,
}

pub(crate) struct World {
    /// True if the front page of each first release leads to an installer.
    pub(crate) has_installers: bool,
    pub(crate) state: State,
    pub(crate) random: Random,
    pub(crate) now: Timestamp,
    pub(crate) reports: NodeReports,
    planner: Planner,
    watchers: Watchers,
    pub(crate) crons: Crons,
    pub(crate) hearts: BTreeMap<NodeId, Heart>,
    pub(crate) routers: BTreeMap<NodeId, Router>,
    /// The behaviour of each version. A version without an entry is good.
    pub(crate) behaviours: BTreeMap<(ApplicationId, VersionNumber), Behaviour>,
    /// Reports on their way to the leader.
    pub(crate) pending_reports: Vec<(Timestamp, Report)>,
    pub(crate) proposals: Vec<Proposal>,
    /// How long a proposal takes at most.
    pub(crate) commit_delay: u64,
    /// How long a report takes at most.
    pub(crate) report_delay: u64,
    /// One report in this many arrives twice, the second time late. Zero means no duplicates.
    pub(crate) duplicates: u64,
    /// One plan in this many is applied again, much later. Zero means no stale plans.
    pub(crate) stale_plans: u64,
    /// Plans that a deposed leader will still propose.
    pub(crate) late_plans: Vec<Proposal>,
    /// Instances whose process was ended because its assignment said so.
    pub(crate) stopped_by_platform: BTreeSet<InstanceId>,
    /// The rows in the data of each service.
    pub(crate) rows: BTreeMap<(ApplicationId, ServiceName), Vec<u64>>,
    /// The rows in each backup.
    pub(crate) backed_up_rows: BTreeMap<Digest, Vec<u64>>,
    /// True if the manifests of deployments say `keep_warm: true`, so that two releases run after a switch.
    pub(crate) keeps_warm: bool,
    /// The manifest of deployments otherwise.
    pub(crate) manifest: String,
    /// False to let jobs skip the backups before their release commands, which most stories do not carry out.
    pub(crate) orders_release_backups: bool,
    pub(crate) is_traced: bool,
    index: u64,
    packages: u64,
}

impl World {
    /// A cluster with the given number of nodes, each of which is both a heart and a router.
    pub(crate) fn new(seed: u64, nodes: u64) -> Self {
        Self::with_protocol(ProtocolVersion::CURRENT, seed, nodes)
    }

    /// A cluster as an earlier release has created it.
    pub(crate) fn with_protocol(protocol: ProtocolVersion, seed: u64, nodes: u64) -> Self {
        let mut world = Self {
            state: State::default(),
            random: Random::new(seed),
            now: Timestamp(1_000_000),
            reports: NodeReports { elected: Timestamp(1_000_000), ..NodeReports::default() },
            planner: Planner::default(),
            watchers: Watchers::new(seed),
            has_installers: false,
            crons: Crons::new(seed),
            hearts: BTreeMap::new(),
            routers: BTreeMap::new(),
            behaviours: BTreeMap::new(),
            pending_reports: Vec::new(),
            proposals: Vec::new(),
            commit_delay: 0,
            report_delay: 0,
            duplicates: 0,
            stale_plans: 0,
            late_plans: Vec::new(),
            stopped_by_platform: BTreeSet::new(),
            rows: BTreeMap::new(),
            backed_up_rows: BTreeMap::new(),
            keeps_warm: true,
            manifest: String::new(),
            orders_release_backups: false,
            is_traced: false,
            index: 0,
            packages: 0,
        };

        world
            .apply(&Command::InitializeCluster(InitializeCluster {
                closes_ports: true,
                isolates: false,
                id: "test".to_owned(),
                hostname: CLUSTER_HOSTNAME.to_owned(),
                tokens: BTreeMap::new(),
                settings: SETTINGS,
                join_tokens: Vec::new(),
                founder: None,
            }))
            .unwrap();
        world.apply(&Command::AdoptProtocol(AdoptProtocol { protocol })).unwrap();

        for number in 1..=nodes {
            world.add_node(number, &[Role::Heart, Role::Router]);
        }
        world
    }

    /// Adopts the current protocol version, as happens once the last pacemaker has been upgraded.
    pub(crate) fn adopt_protocol(&mut self) {
        let protocol = ProtocolVersion::CURRENT;
        self.apply(&Command::AdoptProtocol(AdoptProtocol { protocol })).unwrap();
    }

    pub(crate) fn add_node(&mut self, number: u64, roles: &[Role]) -> NodeId {
        let description = node(number, roles);
        let Ok(Outcome::Node(id)) = self.apply(&Command::RegisterNode(RegisterNode { description })) else {
            panic!("a node can register");
        };

        if roles.contains(&Role::Heart) {
            self.hearts.insert(id, Heart::new(id, self.now));
        }
        if roles.contains(&Role::Router) {
            self.routers.insert(id, Router::new(id));
        }

        id
    }

    /// The time and the index of the next command.
    pub(crate) const fn next_context(&self) -> ApplyContext {
        ApplyContext { now: self.now, index: Generation(self.index + 1) }
    }

    /// Applies a command as the log would, and checks that the state is sound.
    pub(crate) fn apply(&mut self, command: &Command) -> Result<Outcome, Rejection> {
        let ctx = self.next_context();
        self.index += 1;
        self.trace(|| format!("#{} {command:?}", self.index));
        let result = self.state.apply(command, &ctx);
        let violations = invariants::invariants(&self.state);
        assert!(violations.is_empty(), "after {command:?}: {violations:#?}");
        self.watchers.follow(&self.state);
        result
    }

    /// Prints an event if `SIMULATION_TRACE` has turned tracing on.
    pub(crate) fn trace(&self, describe: impl Fn() -> String) {
        if self.is_traced {
            println!("{} {}", self.now.0, describe());
        }
    }

    pub(crate) fn upload(&mut self, content: &str) -> common::assignment::PackageReference {
        let package = package(content);
        self.apply(&Command::CommitPackage(CommitPackage { package: package.clone() })).unwrap();
        package
    }

    /// Deploys a version with a new source package. Its instances have the given behaviour.
    pub(crate) fn deploy(
        &mut self,
        spec: &VersionSpec,
        behaviour: Behaviour,
        promote: bool,
    ) -> Result<(JobId, VersionTarget), Rejection> {
        self.packages += 1;
        let source = self.upload(&format!("source {}", self.packages)).digest;
        let outcome = self.apply(&Command::Deploy(Deploy {
            workspace: default_workspace(),
            spec: Box::new(spec.clone()),
            manifest: if self.keeps_warm { "application: {keep_warm: true}".to_owned() } else { self.manifest.clone() },
            source,
            promote,
            cron_key: None,
            revision: None,
            origin: None,
            package: None,
            settings_of: None,
            secrets: BTreeMap::new(),
            backs_up: false,
        }))?;

        let Outcome::Job { job, application, version } = outcome else {
            panic!("a deployment makes a job, not {outcome:?}");
        };
        self.behaviours.insert((application, version), behaviour);
        Ok((job, VersionTarget { application, version }))
    }

    /// Advances the time, and lets every part of the cluster take one step.
    pub(crate) fn step(&mut self) {
        self.now = self.now.after(Span(STEP));
        self.step_release_backups();
        self.answer_searches(Some(&[]));
        self.step_hearts();
        self.step_routers();
        self.deliver_reports();
        self.run_leader();
        self.run_crons();
    }

    /// The leader's loop: applies the proposals that are due, then plans again until the plan is empty.
    pub(crate) fn run_leader(&mut self) {
        let now = self.now;
        let (due, later): (Vec<_>, Vec<_>) = std::mem::take(&mut self.proposals)
            .into_iter()
            .chain(std::mem::take(&mut self.late_plans))
            .partition(|proposal| proposal.due <= now);
        (self.late_plans, self.proposals) = later.into_iter().partition(|proposal| proposal.is_late);
        for proposal in due {
            self.apply(&Command::Act(Act { computed_at: proposal.computed_at, actions: proposal.actions })).unwrap();
        }

        for _ in 0..100 {
            if !self.proposals.is_empty() {
                return;
            }

            self.pass_page_checks();
            reachability::remember_unreachable(&mut self.reports, &self.state, self.now);
            let actions = self.planner.plan(&self.state, &self.reports, self.now);
            let fresh_plan = plan(&self.state, &self.reports, self.now);
            assert_eq!(actions, fresh_plan, "what is remembered changes the plan");
            if actions.is_empty() {
                return;
            }

            let computed_at = self.state.applied();
            if self.stale_plans > 0 && self.random.one_in(self.stale_plans) {
                self.late_plans.push(Proposal {
                    due: self.now.after(Span(self.random.below(3_000))),
                    computed_at,
                    actions: actions.clone(),
                    is_late: true,
                });
            }

            if self.commit_delay > 0 {
                let due = self.now.after(Span(self.random.below(self.commit_delay)));
                self.proposals.push(Proposal { due, computed_at, actions, is_late: false });
                return;
            }

            let outcome = self.apply(&Command::Act(Act { computed_at, actions: actions.clone() })).unwrap();
            let rejected = Vec::new();
            assert_eq!(outcome, Outcome::Acted { rejected }, "a plan applies at once: {actions:#?}");
        }

        panic!("the plan never ends: {:#?}", plan(&self.state, &self.reports, self.now));
    }

    /// Lets the hearts find these paths in every instance that a job is about to replace. With none, they do not answer.
    pub(crate) fn answer_searches(&mut self, paths: Option<&[KeptPath]>) {
        for job in Vec::from_iter(due_searches(&self.state)) {
            let (_, instances) = due_search(&self.state, job).unwrap();
            let answer = |(id, node)| (id, node, paths.map(<[KeptPath]>::to_vec));
            let results = instances.into_iter().map(answer).collect();
            self.apply(&Command::KeepFoundData(KeepFoundData { job, results })).unwrap();
        }
    }

    /// Advances the jobs that wait for a backup before their release commands.
    pub(crate) fn step_release_backups(&mut self) {
        for job in Vec::from_iter(releases::waiting_jobs(&self.state)) {
            let step = if self.orders_release_backups {
                releases::next_step(&self.state, job, self.now)
            } else {
                Some(StepReleaseBackup { job, step: ReleaseBackupStep::Continue, findings: Vec::new() })
            };
            if let Some(step) = step {
                self.apply(&Command::StepReleaseBackup(step)).unwrap();
            }
        }
    }

    /// Records that the front page of every new release works, and whether a first release has an installer.
    fn pass_page_checks(&mut self) {
        for search in due_first_searches(&self.state) {
            let record = RecordInstaller {
                application: search.application,
                release: search.release,
                is_found: self.has_installers,
            };
            self.apply(&Command::RecordInstaller(record)).unwrap();
        }
        for due in due_pages(&self.state) {
            self.apply(&Command::RecordPages(RecordPages {
                job: due.job,
                stage: due.stage,
                working: BTreeSet::new(),
                broken: None,
            }))
            .unwrap();
        }
    }

    /// Elects a new leader, which knows none of the earlier reports.
    pub(crate) fn elect(&mut self) {
        self.planner = Planner::default();
        self.watchers.change_leader();
        self.reports = NodeReports { elected: self.now, ..NodeReports::default() };
    }

    /// Loses every pacemaker for good, and continues from an earlier copy of the state.
    pub(crate) fn recover_from(&mut self, copy: State) {
        self.state = copy;
        self.index += 1_000_000_000;
        let context = ApplyContext { now: self.now, index: Generation(self.index) };
        recovery::supersede(&mut self.state, context, Span(0));
        let violations = invariants::invariants(&self.state);
        assert!(violations.is_empty(), "{violations:#?}");

        self.pending_reports.clear();
        self.proposals.clear();
        self.late_plans.clear();

        // Instances that the lost state had stopped are running according to the copy, until hearts report otherwise.
        // Instances that only the lost state knew end before the routers hear of it. So lost requests are excused.
        self.stopped_by_platform.clear();
        for router in self.routers.values_mut() {
            router.is_excused = true;
            for request in &mut router.requests {
                request.is_excused = true;
            }
        }

        self.elect();
    }

    pub(crate) fn send_report(&mut self, report: Report) {
        if let Some(heart) = &report.heart {
            self.watchers.report(report.node, heart);
        }
        if self.duplicates > 0 && self.random.one_in(self.duplicates) {
            let due = self.now.after(Span(self.random.below(1_000)));
            self.pending_reports.push((due, report.clone()));
        }

        let due = self.now.after(Span(self.random.below(self.report_delay + 1)));
        self.pending_reports.push((due, report));
    }

    fn deliver_reports(&mut self) {
        let now = self.now;
        let (due, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.pending_reports).into_iter().partition(|(due, _)| *due <= now);
        self.pending_reports = later;
        for (_, report) in due {
            self.receive(report);
        }
    }

    /// Stores a report as the shell does: only the newest report of the newest incarnation counts.
    fn receive(&mut self, report: Report) {
        let at = self.now;
        if let Some(heart) = report.heart {
            let order = (heart.incarnation, heart.sequence);
            let previous = self.reports.hearts.get(&report.node);
            if previous.is_none_or(|previous| (previous.report.incarnation, previous.report.sequence) < order) {
                let node_report = NodeReport { at, report: heart };
                self.reports.hearts.insert(report.node, node_report);
            }
        }

        if let Some(router) = report.router {
            let order = (router.incarnation, router.sequence);
            let previous = self.reports.routers.get(&report.node);
            if previous.is_none_or(|previous| (previous.report.incarnation, previous.report.sequence) < order) {
                let node_report = NodeReport { at, report: router };
                self.reports.record_router(report.node, node_report);
            }
        }
    }

    /// Steps until a condition holds, and fails after `timeout` milliseconds.
    pub(crate) fn eventually(&mut self, what: &str, timeout: u64, condition: impl Fn(&Self) -> bool) {
        let end = self.now.after(Span(timeout));
        while !condition(self) {
            assert!(
                self.now < end,
                "not in {timeout} ms: {what}\njobs {:#?}\ninstances {:#?}\nplan {:#?}",
                jobs::jobs(&self.state, None, None, 3),
                self.state.instances().values().collect::<Vec<_>>(),
                plan(&self.state, &self.reports, self.now),
            );
            self.step();
        }
    }

    pub(crate) fn run_for(&mut self, milliseconds: u64) {
        let end = self.now.after(Span(milliseconds));
        while self.now < end {
            self.step();
        }
    }

    /// The answer of `pm why`.
    pub(crate) fn explain(&self, application: ApplicationId) -> Explanation {
        let observed = Observations { now: self.now, ..Observations::default() };
        let problems = problems_of(&self.state, &[application], &observed);
        explain_application(&self.state, application, &self.reports, &problems).unwrap()
    }

    pub(crate) fn job(&self, job: JobId) -> &Job {
        self.state.job(job).expect("the job is kept")
    }

    /// Runs until a job has ended, and returns it.
    pub(crate) fn finish(&mut self, job: JobId) -> Job {
        self.eventually("the job ends", 60_000, |world| world.job(job).state.is_final());
        self.job(job).clone()
    }

    /// Deploys a good version, runs it to its end, and expects success.
    pub(crate) fn deploy_ok(&mut self, spec: &VersionSpec) -> VersionTarget {
        let (job, target) = self.deploy(spec, Behaviour::Good, true).unwrap();
        let job = self.finish(job);
        assert_eq!(job.state, JobState::Succeeded, "{job:#?}");
        target
    }
}
