//! Measures the scheduler: placements per second, memory, loading, and the cost of one change.
//!
//! `scheduler NODES APPLICATIONS INSTANCES_PER_APPLICATION [SECONDS]` prints one line of figures as
//! `name value` pairs. `scripts/bench-scheduler` runs it at two sizes and prints the ratios.
#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::panic,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a benchmark reads the clock and its own memory, prints, and panics"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use common::application::{
    HttpsSpec, InstanceTypeSpec, Limits, PlacementSpec, Program, RuntimeSpec, StopSpec, TimeoutsSpec, VersionSpec,
};
use common::assignment::{HeartReport, InstanceReport, Load, PackageReference, RouterReport};
use common::digest::Digest;
use common::id::{ApplicationName, Generation, InstanceId, InstanceTypeName, NodeId, PluginName};
use common::instance::{InstanceGoal, InstanceState};
use common::manifest::runtime;
use common::node::{NodeDescription, Role};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::action::Action;
use pacemaker_core::command::{
    Act, ApplyContext, Command, CommitPackage, Deploy, InitializeCluster, Outcome, RegisterNode,
};
use pacemaker_core::lookups::jobs;
use pacemaker_core::node_reports::{NodeReport, NodeReports};
use pacemaker_core::records::cluster::ClusterSettings;
use pacemaker_views::changes::Watcher;
use pacemaker_views::instances::assignment;
use pacemaker_views::plan::Planner;
use pacemaker_views::routes::table::route_changes;

/// Failure domains; as many as a cell of 5,000 nodes has racks.
const ZONE_COUNT: u64 = 50;
/// How often each change is repeated.
const CHANGE_REPETITIONS: usize = 200;
/// The time for which ticks are repeated: the kernel counts processor time in steps of some milliseconds.
const TICK_SECONDS: f64 = 0.3;

fn main() {
    let arguments: Vec<u64> = std::env::args().skip(1).map(|text| text.parse().unwrap()).collect();
    let [nodes, applications, quantity] = arguments[..3] else {
        panic!("usage: scheduler NODES APPLICATIONS INSTANCES_PER_APPLICATION [SECONDS]");
    };
    let limit = Duration::from_secs(arguments.get(3).copied().unwrap_or(60));

    let mut bench = Bench::new(nodes);
    bench.deploy(applications, u32::try_from(quantity).unwrap());

    let bytes_before = resident_bytes();
    let started = Instant::now();
    let cpu_before = cpu_seconds();
    let placed = bench.settle(started + limit);
    let seconds = cpu_seconds() - cpu_before;
    println!("placements {placed}");
    println!("placements_per_second {:.0}", as_f64(placed) / seconds);
    println!("worst_imbalance {:.2}", bench.imbalance());
    if started.elapsed() >= limit || std::env::var("PLACEMENTS_ONLY").is_ok() {
        return;
    }

    let memory = resident_bytes().saturating_sub(bytes_before);
    println!("bytes_per_instance {:.0}", as_f64(memory) / as_f64(placed));

    let cpu_before = cpu_seconds();
    bench.run_everything(Instant::now() + limit);
    println!("start_all_seconds {:.3}", cpu_seconds() - cpu_before);

    let bytes = rmp_serde::to_vec_named(&bench.state).unwrap();
    let cpu_before = cpu_seconds();
    let loaded: State = rmp_serde::from_slice(&bytes).unwrap();
    println!("snapshot_bytes {}", bytes.len());
    println!("load_seconds {:.3}", cpu_seconds() - cpu_before);
    assert!(loaded == bench.state);

    let costs = bench.measure_changes();
    for (name, cost) in ["plan_us", "apply_us", "assignment_us", "routes_us"].into_iter().zip(costs) {
        println!("{name} {cost:.1}");
    }
    println!("change_us {:.1}", costs.iter().sum::<f64>());

    println!("tick_us {:.1}", bench.tick_cost(Bench::plan));
    let plan_without_cache = |bench: &mut Bench| pacemaker_views::plan::plan(&bench.state, &bench.reports, bench.now);
    println!("plain_tick_us {:.1}", bench.tick_cost(plan_without_cache));
}

struct Bench {
    state: State,
    reports: NodeReports,
    planner: Planner,
    /// Nodes that have reported since the last plan.
    reported: BTreeSet<NodeId>,
    now: Timestamp,
    index: u64,
}

impl Bench {
    fn new(nodes: u64) -> Self {
        let now = Timestamp(1_000_000);
        let mut bench = Self {
            state: State::default(),
            reports: NodeReports { elected: now, ..NodeReports::default() },
            planner: Planner::default(),
            reported: BTreeSet::new(),
            now,
            index: 0,
        };

        bench.apply(&Command::InitializeCluster(InitializeCluster {
            closes_ports: false,
            isolates: false,
            id: "bench".to_owned(),
            hostname: "bench.test".to_owned(),
            tokens: BTreeMap::new(),
            settings: ClusterSettings { node_ttl: Span::seconds(3_600), ..ClusterSettings::default() },
            join_tokens: Vec::new(),
            founder: None,
        }));

        for number in 0..nodes {
            bench.apply(&Command::RegisterNode(RegisterNode { description: node(number) }));
        }
        for node in bench.state.nodes() {
            bench.report_heart(node.id, Vec::new());
        }
        bench
    }

    fn apply(&mut self, command: &Command) -> Outcome {
        self.index += 1;
        let ctx = ApplyContext { now: self.now, index: Generation(self.index) };
        self.state.apply(command, &ctx).unwrap()
    }

    fn deploy(&mut self, applications: u64, quantity: u32) {
        let package = PackageReference { digest: Digest::of(b"package"), size: 7 };
        self.apply(&Command::CommitPackage(CommitPackage { package: package.clone() }));
        for number in 0..applications {
            self.apply(&Command::Deploy(Deploy {
                workspace: "default".parse().unwrap(),
                spec: Box::new(version(number, quantity)),
                manifest: String::new(),
                source: package.digest.clone(),
                promote: true,
                cron_key: None,
                revision: None,
                origin: None,
                package: None,
                settings_of: None,
                secrets: BTreeMap::new(),
                backs_up: false,
            }));
        }
    }

    fn plan(&mut self) -> Vec<Action> {
        let reported = std::mem::take(&mut self.reported);
        self.planner.plan_after(&self.state, &self.reports, &reported, self.now)
    }

    fn apply_actions(&mut self, actions: Vec<Action>) {
        let outcome = self.apply(&Command::Act(Act { computed_at: self.state.applied(), actions }));
        assert_eq!(outcome, Outcome::Acted { rejected: Vec::new() });
    }

    /// Plans and applies until the plan is empty, and returns the number of placed instances.
    fn settle(&mut self, deadline: Instant) -> usize {
        let before = self.state.instances().len();
        while Instant::now() < deadline {
            let actions = self.plan();
            if actions.is_empty() {
                break;
            }
            self.apply_actions(actions);
        }
        self.state.instances().len() - before
    }

    /// The load of the fullest node, relative to the mean.
    fn imbalance(&self) -> f64 {
        let counts = self.state.nodes().iter().map(|node| self.state.instances_on(node.id)).collect::<Vec<_>>();
        let fullest = counts.iter().copied().max().unwrap_or(0);
        as_f64(fullest) * as_f64(counts.len()) / as_f64(counts.iter().sum::<usize>().max(1))
    }

    fn report_heart(&mut self, node: NodeId, instances: Vec<InstanceReport>) {
        self.now = self.now.after(Span(1));
        let assignment = self.state.assignment_generation(node).unwrap();
        let load = Load {
            memory_total: 64 << 30,
            memory_available: 48 << 30,
            cpus: 32,
            load_milli: 4_000,
            disk_available: 1 << 40,
        };
        let report =
            HeartReport { incarnation: 1, sequence: self.now.0, assignment, instances, load, ..HeartReport::default() };
        self.reports.hearts.insert(node, NodeReport { at: self.now, report });
        self.reported.insert(node);
        self.report_router();
    }

    fn report_router(&mut self) {
        let report = RouterReport {
            incarnation: 1,
            sequence: self.now.0,
            routes: self.state.routes_generation(),
            ..RouterReport::default()
        };
        let node_report = NodeReport { at: self.now, report };
        self.reports.routers.insert(NodeId(1), node_report);
    }

    fn reports(&self, node: NodeId) -> Vec<InstanceReport> {
        let assignment = assignment::assignment(&self.state, node, 1).unwrap();
        (20_000..)
            .zip(assignment.instances)
            .map(|(port, assigned)| InstanceReport {
                id: assigned.id,
                state: match assigned.goal {
                    InstanceGoal::Running => InstanceState::Running,
                    InstanceGoal::Registered => InstanceState::Registered,
                },
                port: Some(port),
                pid: Some(1),
                restarts: 0,
                failure: None,
                unready: None,
                usage: None,
            })
            .collect()
    }

    /// Simulates hearts that start what they are assigned, and routers that keep up, until all jobs have ended.
    fn run_everything(&mut self, deadline: Instant) {
        let nodes: Vec<NodeId> = self.state.nodes().iter().map(|node| node.id).collect();
        loop {
            for node in &nodes {
                let reports = self.reports(*node);
                self.report_heart(*node, reports);
            }

            let before = self.state.applied();
            self.settle(deadline);
            let busy_jobs =
                jobs::jobs(&self.state, None, None, usize::MAX).iter().filter(|job| !job.state.is_final()).count();
            let is_settled = busy_jobs == 0 && self.state.applied() == before;
            if is_settled || Instant::now() >= deadline {
                assert_eq!(busy_jobs, 0, "some jobs did not end in time");
                return;
            }
        }
    }

    /// Crashes and restarts instances, one at a time. Returns the median cost of such a change in microseconds: to plan
    /// it, to apply it, to build the node's assignment, and to build the routes.
    fn measure_changes(&mut self) -> [f64; 4] {
        let mut spent: [Vec<Duration>; 4] = Default::default();
        let ids: Vec<(InstanceId, NodeId)> =
            self.state.instances().values().map(|instance| (instance.id, instance.node)).collect();

        for number in 0..CHANGE_REPETITIONS {
            let (id, node) = ids[number * ids.len() / CHANGE_REPETITIONS];
            for state in [InstanceState::Failed, InstanceState::Running] {
                let mut reports = self.reports(node);
                for report in &mut reports {
                    if report.id == id {
                        report.state = state;
                    }
                }
                self.report_heart(node, reports);

                let router =
                    Watcher { known: route_changes(&self.state, Watcher::default()).continuity.basis, source: 0 };
                let started = Instant::now();
                let mut applying = Duration::ZERO;
                loop {
                    let actions = self.plan();
                    if actions.is_empty() {
                        break;
                    }
                    let started = Instant::now();
                    self.apply_actions(actions);
                    applying += started.elapsed();
                }
                spent[0].push(started.elapsed() - applying);
                spent[1].push(applying);

                let started = Instant::now();
                std::hint::black_box(assignment::assignment(&self.state, node, 1));
                spent[2].push(started.elapsed());
                let started = Instant::now();
                std::hint::black_box(route_changes(&self.state, router));
                spent[3].push(started.elapsed());
            }
        }

        spent.map(|mut durations| {
            durations.sort_unstable();
            durations[durations.len() / 2].as_secs_f64() * 1e6
        })
    }

    /// The mean processor time of an unchanged report and the plan that follows it, in microseconds.
    fn tick_cost(&mut self, plan: impl Fn(&mut Self) -> Vec<Action>) -> f64 {
        let node = NodeId(1);
        let now = self.now;
        let reports = self.reports(node);

        let started = cpu_seconds();
        let mut ticks = 0;
        while cpu_seconds() - started < TICK_SECONDS {
            // Reading the clock costs as much as a tick, so the batches grow.
            let batch = ticks + 1;
            for _ in 0..batch {
                self.report_heart(node, reports.clone());
                // Time stands still, or the other nodes would seem silent after many ticks.
                self.now = now;
                assert!(plan(self).is_empty());
                ticks += 1;
            }
        }

        (cpu_seconds() - started) * 1e6 / as_f64(ticks)
    }
}

fn node(number: u64) -> NodeDescription {
    let disk = if (number / ZONE_COUNT).is_multiple_of(2) { "ssd" } else { "hdd" };
    NodeDescription {
        key: format!("key-{number}"),
        name: format!("node{number}"),
        roles: if number == 0 { BTreeSet::from([Role::Heart, Role::Router]) } else { BTreeSet::from([Role::Heart]) },
        address: std::net::Ipv4Addr::from(0x0a00_0000 + u32::try_from(number).unwrap()).into(),
        api: format!("https://node{number}:4250"),
        tags: BTreeMap::from([("disk".to_owned(), disk.into())]),
        zone: Some(format!("zone{}", number % ZONE_COUNT)),
        runtimes: BTreeMap::from([(PluginName::parse(runtime::SHELL).unwrap(), vec!["1".to_owned()])]),
        builds: common::node::BuildCapacity::default(),
    }
}

/// Every second application requires a tag, and every third is spread over zones.
fn version(number: u64, quantity: u32) -> VersionSpec {
    let tags =
        if number.is_multiple_of(2) { BTreeMap::from([("disk".to_owned(), "ssd".into())]) } else { BTreeMap::new() };
    VersionSpec {
        skips_comparison: false,
        stops_previous_release: false,
        is_observed: false,
        standby: false,
        backs_up: false,
        recipe: None,
        application: ApplicationName::parse(&format!("application-{number}")).unwrap(),
        home: None,
        logs: None,
        keep: Vec::new(),
        prepare: None,
        release: None,
        instance_types: vec![InstanceTypeSpec {
            sandbox: common::application::SandboxSpec::default(),
            name: InstanceTypeName::parse("web").unwrap(),
            quantity,
            runtime: RuntimeSpec {
                plugin: PluginName::parse(runtime::SHELL).unwrap(),
                version: "1".to_owned(),
                program: Program::Command { launch_command: "serve %(port)d".to_owned() },
                tools: Vec::new(),
            },
            startup: Vec::new(),
            placement: PlacementSpec { tags, spread_zones: number.is_multiple_of(3), ..PlacementSpec::default() },
            hostnames: Vec::new(),
            standalone: false,
            exclusive: false,
            leased: false,
            overlap: None,
            env: BTreeMap::new(),
            health: None,
            stop: StopSpec::default(),
            limits: Limits::default(),
            timeouts: TimeoutsSpec::default(),
            https: HttpsSpec::default(),
            start_timeout: Span::seconds(20),
            standalone_wait: Span::seconds(5),
            scale: None,
            sleep: None,
            directory: None,
            static_files: None,
            public_files: Vec::new(),
            crons: Vec::new(),
            rules: common::rules::RulesSpec::default(),
        }],
        services: Vec::new(),
    }
}

/// Processor time of this process, so other programs on the machine do not distort it.
fn cpu_seconds() -> f64 {
    let text = std::fs::read_to_string("/proc/self/schedstat").unwrap();
    let nanoseconds: usize = text.split(' ').next().unwrap().parse().unwrap();
    as_f64(nanoseconds) / 1e9
}

fn resident_bytes() -> usize {
    let text = std::fs::read_to_string("/proc/self/statm").unwrap();
    let pages: usize = text.split(' ').nth(1).unwrap().parse().unwrap();
    pages * 4096
}

#[expect(clippy::cast_precision_loss, reason = "figures for people")]
fn as_f64(count: usize) -> f64 {
    count as f64
}
