//! The seeded simulation: the core in a world of faults, then the same world without them.
//!
//! Safety is checked in every step: the state's invariants hold after every command, no change by the platform loses a
//! request, no address leads to another instance's process, and an exclusive type has live processes in only one
//! version. Then the faults stop, and the cluster must come to rest in the wanted state.
//!
//! `PM_TEST_ROUNDS` sets the number of worlds, and `SIMULATION_FIRST_SEED` the first seed. `SIMULATION_TRACE=1` prints
//! every command and fault.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use common::application::{CronSpec, InstanceTypeSpec, Overlap, VersionSpec};
use common::id::{ApplicationId, Generation, InstanceId, InstanceTypeName, NodeId, VersionNumber};
use common::instance::{InstanceGoal, InstanceState};
use common::protocol::ProtocolVersion;
use common::routing_table::Backend;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::command::{
    AbortJob, Command, DeleteApplication, DeregisterVersion, DrainNode, PromoteVersion, Restart, Rollback, Scale,
    StartVersion, StopVersion, UndrainNode,
};
use pacemaker_core::lookups::jobs;
use pacemaker_core::records::applications::{VersionGoal, VersionTarget};
use pacemaker_core::records::instances::{Exposure, Instance};
use pacemaker_views::plan::plan;
use pacemaker_views::routes::table;
use testing::rounds;

use crate::crons::world::cron;
use crate::generators::{exclusive_type, instance_type, standalone_type, version_spec, with_hostname, with_prepare};
use crate::random::Random;
use crate::world::{Behaviour, SETTINGS, World};

/// Seeds that once found a fault in the core.
const REGRESSION_SEEDS: [u64; 5] = [4, 29, 1_072, 2_385, 6_322];
/// How long users send commands and faults are injected.
const FAULT_PHASE_MS: u64 = 8_000;
/// How long a world may take to come to rest: the longest waits of all kinds, one after another.
const HEALING_MS: u64 = 40_000;
/// For how many steps a world must stay at rest, which is longer than any message takes.
const STABLE_STEPS: u32 = 50;

#[test]
fn cluster_heals_once_faults_stop() {
    run_seeds("cluster_heals_once_faults_stop", |seed| {
        let mut simulation = Simulation::new(seed, true);
        simulation.run_fault_phase();
        simulation.heal();
    });
}

#[test]
fn no_change_by_the_platform_loses_a_request() {
    run_seeds("no_change_by_the_platform_loses_a_request", |seed| {
        let mut simulation = Simulation::new(seed, false);
        simulation.run_fault_phase();
        simulation.heal();
    });
}

fn run_seeds(name: &str, run: impl Fn(u64)) {
    let first = variable("SIMULATION_FIRST_SEED").unwrap_or(0);
    let count: u64 = rounds(10, 80, 2_000);
    for seed in (first..first + count).chain(REGRESSION_SEEDS) {
        if let Err(cause) = catch_unwind(AssertUnwindSafe(|| run(seed))) {
            println!(
                "seed {seed} failed; again: SIMULATION_FIRST_SEED={seed} PM_TEST_ROUNDS=1 scripts/test -p \
                 pacemaker-core {name}"
            );
            std::panic::resume_unwind(cause);
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the seeds are chosen from outside, by the nightly run or by who repeats a failure"
)]
fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// What ends a fault.
#[derive(Clone, Copy, Debug)]
enum Repair {
    StartHeart(NodeId),
    StartRouter(NodeId),
    ConnectHeart(NodeId),
    ConnectRouter(NodeId),
}

/// A period in which routers cannot connect to the instances of a node.
#[derive(Clone, Copy, Debug)]
struct RouteOutage {
    start: Timestamp,
    length: Span,
}

pub(crate) struct Simulation {
    pub(crate) world: World,
    has_faults: bool,
    repairs: Vec<(Timestamp, Repair)>,
    route_outage: Option<RouteOutage>,
    /// When the last pacemaker is upgraded; in some worlds not before they heal.
    upgraded: Timestamp,
    /// How many backends a type's route had once it had as many as were asked for.
    full_counts: BTreeMap<(ApplicationId, InstanceTypeName), u32>,
    /// The log index of the last state whose backends were counted.
    counted: Option<Generation>,
}

/// Adds a cron for each overlap policy, with a slot in every minute.
fn with_crons(spec: InstanceTypeSpec) -> InstanceTypeSpec {
    let crons = [("allow", Overlap::Allow), ("forbid", Overlap::Forbid), ("replace", Overlap::Replace)];
    let crons = crons.map(|(name, overlap)| CronSpec {
        overlap,
        retries: 2,
        timeout: Span::seconds(2),
        ..cron(name, "* * * * *")
    });
    InstanceTypeSpec { crons: crons.into(), ..spec }
}

fn specs() -> Vec<VersionSpec> {
    vec![
        version_spec("alpha", vec![with_crons(instance_type("web", 2)), exclusive_type("single", 1)]),
        with_prepare(version_spec(
            "beta",
            vec![with_hostname(instance_type("web", 1), "beta.example.com"), standalone_type("work", 1)],
        )),
        version_spec("gamma", vec![instance_type("web", 3)]),
    ]
}

impl Simulation {
    pub(crate) fn new(seed: u64, has_faults: bool) -> Self {
        let mut random = Random::new(seed);
        let nodes = random.between(1, 4);
        let mut world = World::with_protocol(ProtocolVersion::PREVIOUS, seed, nodes);
        world.keeps_warm = seed.is_multiple_of(2);

        // These times do not use the world's generator, because the regression seeds depend on its sequence.
        let upgraded = world.now.after(Span(seed.wrapping_mul(997) % (2 * FAULT_PHASE_MS)));
        let route_outage = (has_faults && seed % 5 == 3).then(|| {
            let length = seed.wrapping_mul(1_009) % FAULT_PHASE_MS;
            RouteOutage { start: world.now.after(Span(FAULT_PHASE_MS / 4)), length: Span(length) }
        });

        world.is_traced = variable("SIMULATION_TRACE").is_some();
        world.commit_delay = *random.pick(&[0, 0, 40, 300]).unwrap();
        world.report_delay = *random.pick(&[0, 40, 200]).unwrap();
        if has_faults {
            world.duplicates = 10;
            world.stale_plans = 10;
        }

        Self {
            world,
            has_faults,
            repairs: Vec::new(),
            route_outage,
            upgraded,
            full_counts: BTreeMap::new(),
            counted: None,
        }
    }

    pub(crate) fn run_fault_phase(&mut self) {
        let end = self.world.now.after(Span(FAULT_PHASE_MS));
        while self.world.now < end {
            if self.world.random.one_in(15) {
                self.use_cluster();
            }
            if self.has_faults && self.world.random.one_in(25) {
                self.inject_fault();
            }
            self.repair_what_is_due();
            self.block_routers();
            if self.world.now >= self.upgraded && self.world.state.protocol() < ProtocolVersion::CURRENT {
                self.world.adopt_protocol();
            }
            self.step();
        }
    }

    fn step(&mut self) {
        self.world.step();
        self.check_exclusive();
        if !self.has_faults {
            self.check_served();
        }
    }

    /// A user does something, sensible or not.
    fn use_cluster(&mut self) {
        let applications: Vec<ApplicationId> = self.world.state.applications().keys().copied().collect();
        let random = &mut self.world.random;
        let choice = random.below(12);
        let Some(application) = random.pick(&applications).copied() else {
            self.deploy();
            return;
        };

        let version = VersionNumber(random.between(1, 5));
        let target = VersionTarget { application, version };
        let command = match choice {
            0..=3 => {
                self.deploy();
                return;
            }
            4 => random
                .pick(&[Command::Rollback(Rollback { application }), Command::Restart(Restart { application })])
                .unwrap()
                .clone(),
            5 => Command::PromoteVersion(PromoteVersion(target)),
            6 => Command::StartVersion(StartVersion(target)),
            7 => random
                .pick(&[
                    Command::StopVersion(StopVersion(target)),
                    Command::DeregisterVersion(DeregisterVersion(target)),
                ])
                .unwrap()
                .clone(),
            8 => Command::Scale(Scale {
                application,
                quantities: BTreeMap::from([(
                    InstanceTypeName::parse("web").unwrap(),
                    u32::try_from(random.between(0, 4)).unwrap(),
                )]),
            }),
            9 | 10 => {
                let nodes: Vec<NodeId> = self.world.hearts.keys().copied().collect();
                let node = *random.pick(&nodes).unwrap();
                random
                    .pick(&[Command::DrainNode(DrainNode { node }), Command::UndrainNode(UndrainNode { node })])
                    .unwrap()
                    .clone()
            }
            _ => match self.world.state.applications()[&application].job {
                Some(job) => Command::AbortJob(AbortJob { job }),
                None => Command::DeleteApplication(DeleteApplication { application }),
            },
        };

        self.try_command(&command);
    }

    fn deploy(&mut self) {
        let spec = self.world.random.pick(&specs()).unwrap().clone();
        let behaviour = *self
            .world
            .random
            .pick(&[
                Behaviour::Good,
                Behaviour::Good,
                Behaviour::Good,
                Behaviour::Good,
                Behaviour::FailsToBuild,
                Behaviour::FailsToRegister,
                Behaviour::FailsToStart,
                Behaviour::FailsExclusively,
            ])
            .unwrap();
        let promote = !self.world.random.one_in(5);

        let before = self.world.state.clone();
        if self.world.deploy(&spec, behaviour, promote).is_err() {
            // The upload before it was accepted; the deployment itself changed nothing.
            assert_eq!(before.applications(), self.world.state.applications());
        }
    }

    fn try_command(&mut self, command: &Command) {
        let before = self.world.state.clone();
        if self.world.apply(command).is_err() {
            assert!(before == self.world.state, "refused and changed: {command:?}");
        }
    }

    fn inject_fault(&mut self) {
        let now = self.world.now;
        let hearts: Vec<NodeId> = self.world.hearts.keys().copied().collect();
        let node = *self.world.random.pick(&hearts).unwrap();
        let random = &mut self.world.random;
        let soon = now.after(Span(random.between(100, 600)));
        let later = now.after(Span(random.between(100, 4_000)));
        let fault = random.below(10);
        self.world.trace(|| format!("fault {fault} on node {node}"));

        match fault {
            0..=2 => self.crash_an_instance(node),
            3 => {
                // Shorter than the TTL: a heart's absence does not stop exclusive instances.
                self.world.hearts.get_mut(&node).unwrap().is_up = false;
                self.repairs.push((soon, Repair::StartHeart(node)));
            }
            4 => {
                self.world.hearts.get_mut(&node).unwrap().lose_power();
                self.repairs.push((later, Repair::StartHeart(node)));
                self.world.routers.get_mut(&node).unwrap().lose_power();
                self.repairs.push((later, Repair::StartRouter(node)));
            }
            5 => {
                self.world.hearts.get_mut(&node).unwrap().is_connected = false;
                self.repairs.push((later, Repair::ConnectHeart(node)));
            }
            6 => {
                self.world.routers.get_mut(&node).unwrap().is_connected = false;
                self.repairs.push((later, Repair::ConnectRouter(node)));
            }
            7 => {
                self.world.routers.get_mut(&node).unwrap().lose_power();
                self.repairs.push((soon, Repair::StartRouter(node)));
            }
            8 => self.world.elect(),
            _ => {
                self.world.hearts.get_mut(&node).unwrap().is_connected = false;
                self.repairs.push((later, Repair::ConnectHeart(node)));
                self.world.routers.get_mut(&node).unwrap().is_connected = false;
                self.repairs.push((later, Repair::ConnectRouter(node)));
            }
        }
    }

    /// During the outage, all routers but one cannot reach the first node. In some worlds, no router can reach it.
    fn block_routers(&mut self) {
        let Some(RouteOutage { start, length }) = self.route_outage else {
            return;
        };
        let now = self.world.now;
        let is_blocked = now >= start && now < start.after(length);
        let Some(node) = self.world.hearts.keys().next().copied() else {
            return;
        };

        let spared = usize::from(length.0 % 2 == 0);
        for router in self.world.routers.values_mut().skip(spared) {
            router.unreached = is_blocked.then_some(node).into_iter().collect();
        }
    }

    fn crash_an_instance(&mut self, node: NodeId) {
        let now = self.world.now;
        let delay = self.world.random.below(500);
        let heart = self.world.hearts.get_mut(&node).unwrap();
        let instances: Vec<InstanceId> = heart.processes.keys().copied().collect();
        if let Some(instance) = self.world.random.pick(&instances).copied() {
            heart.crash(instance, now, delay);
        }
    }

    fn repair_what_is_due(&mut self) {
        let now = self.world.now;
        let (due, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.repairs).into_iter().partition(|(due, _)| *due <= now);
        self.repairs = later;
        for (_, repair) in due {
            self.repair(repair);
        }
    }

    fn repair(&mut self, repair: Repair) {
        self.world.trace(|| format!("{repair:?}"));
        match repair {
            Repair::StartHeart(node) => {
                let heart = self.world.hearts.get_mut(&node).unwrap();
                if !heart.is_up {
                    heart.is_up = true;
                    heart.restart();
                }
            }
            Repair::StartRouter(node) => {
                let router = self.world.routers.get_mut(&node).unwrap();
                if !router.is_up {
                    router.is_up = true;
                    router.restart();
                }
            }
            Repair::ConnectHeart(node) => {
                self.world.hearts.get_mut(&node).unwrap().is_connected = true;
            }
            Repair::ConnectRouter(node) => {
                self.world.routers.get_mut(&node).unwrap().is_connected = true;
            }
        }
    }

    /// A process of an exclusive type is never alive twice, in two versions or on two nodes.
    fn check_exclusive(&self) {
        let mut alive: BTreeMap<(ApplicationId, &str), Vec<VersionNumber>> = BTreeMap::new();
        for process in self.world.hearts.values().flat_map(|heart| heart.processes.values()) {
            if process.is_alive && process.assigned.exclusive {
                let subject = &process.assigned.subject;
                let name = process.assigned.instance_type.as_str();
                alive.entry((subject.application_id, name)).or_default().push(subject.version);
            }
        }

        for (key, versions) in alive {
            // One instance is asked for, and it is never scaled.
            assert!(versions.len() <= 1, "{key:?} runs twice, in {versions:?}");
        }
    }

    /// Without faults, a type that had as many backends as were asked for never has fewer.
    fn check_served(&mut self) {
        // Most steps apply no command, and the same state has the same backends.
        let applied = Some(self.world.state.applied());
        if self.counted == applied {
            return;
        }
        self.counted = applied;

        let table = table::routes(&self.world.state);
        for application in self.world.state.applications().values() {
            let Some(current) = application.current else {
                continue;
            };
            let version = &application.versions[&current];
            for spec in &version.spec.instance_types {
                if spec.standalone || spec.exclusive {
                    continue;
                }

                let name = format!("{}.{}.default.cluster.test", spec.name, application.name);
                // Count only the current version: the backends of a version that is being promoted may be taken back.
                let count = table.routes.get(&name).map_or(0, |route| {
                    let is_current = |backend: &&Backend| backend.version == current;
                    route.backends.iter().filter(is_current).count()
                });
                let count = u32::try_from(count).unwrap();

                let requested = version.quantity(&spec.name);
                let key = (application.id, spec.name.clone());
                let full_count = self.full_counts.get(&key).copied().unwrap_or(0);
                assert!(
                    count >= full_count.min(requested),
                    "{name} has {count} backends, had {full_count}, {requested} are asked for"
                );
                if count >= requested {
                    self.full_counts.insert(key, requested);
                }
            }
        }
    }

    /// The faults stop; the cluster must come to rest in the wanted state.
    pub(crate) fn heal(&mut self) {
        for (_, repair) in std::mem::take(&mut self.repairs) {
            self.repair(repair);
        }
        for node in self.world.state.nodes() {
            self.try_command(&Command::UndrainNode(UndrainNode { node: node.id }));
        }
        for router in self.world.routers.values_mut() {
            router.unreached.clear();
        }

        self.world.duplicates = 0;
        self.world.stale_plans = 0;

        let end = self.world.now.after(Span(HEALING_MS));
        let mut stable_steps = 0;
        while stable_steps < STABLE_STEPS {
            let Some(reason) = unsettled_reason(&self.world) else {
                stable_steps += 1;
                self.step();
                continue;
            };
            stable_steps = 0;
            assert!(
                self.world.now < end,
                "not at rest: {reason}\njobs {:#?}\nplan {:#?}\ninstances {:#?}",
                jobs::jobs(&self.world.state, None, None, 3),
                plan(&self.world.state, &self.world.reports, self.world.now),
                self.world.state.instances().values().collect::<Vec<_>>(),
            );
            self.step();
        }

        // At rest nothing happens any more, for longer than any wait.
        let state = self.world.state.clone();
        self.world.run_for(SETTINGS.watch_window.0 + SETTINGS.drain_limit.0);
        assert!(state == self.world.state, "at rest and still changing");
    }
}

/// Why a world is not at rest.
fn unsettled_reason(world: &World) -> Option<String> {
    let state = &world.state;
    if !world.proposals.is_empty() || !world.late_plans.is_empty() {
        return Some("plans are on their way".to_owned());
    }
    if !world.crons.is_idle() {
        return Some("requests of crons are under way".to_owned());
    }
    let plan = plan(state, &world.reports, world.now);
    if !plan.is_empty() {
        return Some(format!("the plan is {plan:?}"));
    }

    for application in state.applications().values() {
        if application.job.is_some() || application.switch.is_some() || application.warm.is_some() {
            return Some(format!("application {} is busy", application.id));
        }
        if application.fallback_until.is_some() {
            return Some(format!("application {} is watched after a switch", application.id));
        }
        if application.crons.values().any(|cron| !cron.live.is_empty()) {
            return Some(format!("crons of application {} run", application.id));
        }
        if application.handover {
            return Some(format!("application {} holds requests", application.id));
        }
    }

    unmet_goal(state).or_else(|| heart_mismatch(world)).or_else(|| router_mismatch(world))
}

/// Describes the first instance type whose instances do not match the goal of their version.
fn unmet_goal(state: &State) -> Option<String> {
    for application in state.applications().values() {
        for version in application.versions.values() {
            for spec in &version.spec.instance_types {
                let is_current = application.current == Some(version.number);
                let goal = match version.goal {
                    VersionGoal::Absent => None,
                    VersionGoal::Registered => Some(InstanceGoal::Registered),
                    VersionGoal::Running if spec.exclusive && !is_current => Some(InstanceGoal::Registered),
                    VersionGoal::Running => Some(InstanceGoal::Running),
                };
                let wanted = if goal.is_some() { version.quantity(&spec.name) as usize } else { 0 };

                let instances: Vec<_> = version
                    .instances
                    .iter()
                    .map(|id| &state.instances()[id])
                    .filter(|instance| instance.instance_type == spec.name)
                    .collect();
                let is_met = instances.len() == wanted
                    && instances.iter().all(|instance| Some(instance.goal) == goal && has_reached_goal(instance));
                if !is_met {
                    return Some(format!("{} of release {} wants {wanted} of {goal:?}", spec.name, version.number));
                }
            }
        }
    }
    None
}

fn has_reached_goal(instance: &Instance) -> bool {
    match instance.goal {
        InstanceGoal::Running => instance.seen.state == InstanceState::Running && instance.exposure == Exposure::In,
        InstanceGoal::Registered => matches!(instance.seen.state, InstanceState::Registered | InstanceState::Stopped),
    }
}

/// Describes the instances of the state and of the hearts, if they differ.
fn heart_mismatch(world: &World) -> Option<String> {
    let recorded: BTreeMap<InstanceId, (NodeId, InstanceState)> =
        world.state.instances().values().map(|instance| (instance.id, (instance.node, instance.seen.state))).collect();
    let actual: BTreeMap<InstanceId, (NodeId, InstanceState)> = world
        .hearts
        .iter()
        .flat_map(|(node, heart)| heart.processes.iter().map(|(id, process)| (*id, (*node, process.state))))
        .collect();
    (recorded != actual).then(|| format!("the state has {recorded:?}, hearts have {actual:?}"))
}

fn router_mismatch(world: &World) -> Option<String> {
    let routes = table::routes(&world.state);
    world
        .routers
        .values()
        .find(|router| router.table.routes != routes.routes)
        .map(|router| format!("router {} has an old table", router.node))
}
