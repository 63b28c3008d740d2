//! Interprets a sequence of [`Op`]s as commands and reports for the core. The reports need not be true.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::{AssignedInstance, BuildReport, BuildState, HeartReport, InstanceReport, RouterReport};
use common::id::{ApplicationId, Generation, HostPattern, InstanceId, InstanceTypeName, JobId, NodeId, VersionNumber};
use common::instance::{Failure, FailureCode, InstanceGoal, InstanceState};
use common::node::Role;
use common::protocol::ProtocolVersion;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::action::Action;
use pacemaker_core::command::{
    AbandonCronRuns, AbortJob, Act, AddDomain, AdoptProtocol, ApplyContext, Command, CommitPackage, CreateWorkspace,
    DecideCrons, DeleteApplication, DeleteWorkspace, Deploy, DeregisterVersion, DrainNode, InitializeCluster, Outcome,
    PromoteVersion, RegisterNode, Rejection, RemoveDomain, RemoveNode, ReportCronRuns, Restart, ResumeCron, Rollback,
    Scale, StartCronRun, StartVersion, StopVersion, SuspendCron, UndrainNode, WeighVersion,
};
use pacemaker_core::crons::reports;
use pacemaker_core::lookups::jobs;
use pacemaker_core::node_reports::{NodeReport, NodeReports};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::crons::decision::{CronReport, CronResult};
use pacemaker_views::crons::planner::CronPlanner;
use pacemaker_views::instances::assignment;
use pacemaker_views::plan::plan;

use crate::generators::{CLUSTER_HOSTNAME, Op, RandomReport, Shape, Target, node, package};
use crate::world::SETTINGS;

/// The core, with the commands and reports that it has received.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(crate) state: State,
    pub(crate) reports: NodeReports,
    pub(crate) now: Timestamp,
    /// Every command, including refused commands.
    pub(crate) log: Vec<(Command, ApplyContext)>,
    plans: Vec<(Generation, Vec<Action>)>,
    /// What leaders have decided about crons.
    decided: Vec<Command>,
}

impl Machine {
    /// An initialised cluster with two nodes and a package.
    pub(crate) fn new() -> Self {
        let mut machine = Self {
            state: State::default(),
            reports: NodeReports::default(),
            now: Timestamp(1_000_000),
            log: Vec::new(),
            plans: Vec::new(),
            decided: Vec::new(),
        };
        machine.reports.elected = machine.now;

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
            Command::AdoptProtocol(AdoptProtocol { protocol: ProtocolVersion::PREVIOUS }),
            Command::RegisterNode(RegisterNode { description: node(1, &[Role::Heart, Role::Router]) }),
            Command::RegisterNode(RegisterNode { description: node(2, &[Role::Heart, Role::Router]) }),
            Command::CommitPackage(CommitPackage { package: package("source") }),
            Command::CommitPackage(CommitPackage { package: package("built") }),
        ];
        for command in setup {
            machine.apply(&command).unwrap();
        }
        machine
    }

    /// The context of the next entry.
    pub(crate) fn context(&self) -> ApplyContext {
        ApplyContext { now: self.now, index: Generation(self.log.len() as u64 + 1) }
    }

    pub(crate) fn apply(&mut self, command: &Command) -> Result<Outcome, Rejection> {
        let ctx = self.context();
        self.log.push((command.clone(), ctx));
        self.state.apply(command, &ctx)
    }

    pub(crate) fn plan(&self) -> Vec<Action> {
        plan(&self.state, &self.reports, self.now)
    }

    /// The command of an operation; none if the operation only changes the reports or the time, or lacks a target.
    pub(crate) fn command(&mut self, op: &Op) -> Option<Command> {
        match op {
            Op::Register { node: number, is_heart, is_router } => Some(registration(*number, *is_heart, *is_router)),
            Op::Drain(number) => Some(Command::DrainNode(DrainNode { node: self.node(*number) })),
            Op::Undrain(number) => Some(Command::UndrainNode(UndrainNode { node: self.node(*number) })),
            Op::Remove(number) => self.removal(*number),
            Op::CreateWorkspace { number } => Some(Command::CreateWorkspace(CreateWorkspace {
                name: format!("Workspace {number}"),
                stub: format!("w{}", number % 3).parse().unwrap(),
                tags: BTreeMap::new(),
            })),
            Op::Deploy { application, quantity, shape, promote } => {
                Some(deployment(*application, *quantity, *shape, *promote))
            }
            Op::Start(target) => Some(Command::StartVersion(StartVersion(self.target(*target)?))),
            Op::Stop(target) => Some(Command::StopVersion(StopVersion(self.target(*target)?))),
            Op::Promote(target) => Some(Command::PromoteVersion(PromoteVersion(self.target(*target)?))),
            Op::Deregister(target) => Some(Command::DeregisterVersion(DeregisterVersion(self.target(*target)?))),
            Op::Weigh(target) => {
                Some(Command::WeighVersion(WeighVersion { target: self.target(*target)?, percent: 5 }))
            }
            Op::Rollback(application) => {
                Some(Command::Rollback(Rollback { application: self.application(*application)? }))
            }
            Op::Restart(application) => {
                Some(Command::Restart(Restart { application: self.application(*application)? }))
            }
            Op::Scale { application, quantity } => Some(Command::Scale(Scale {
                application: self.application(*application)?,
                quantities: BTreeMap::from([(InstanceTypeName::parse("web").unwrap(), *quantity)]),
            })),
            Op::Delete(application) => {
                Some(Command::DeleteApplication(DeleteApplication { application: self.application(*application)? }))
            }
            Op::DeleteWorkspace(number) => Some(Command::DeleteWorkspace(DeleteWorkspace {
                workspace: format!("w{}", number % 3).parse().unwrap(),
            })),
            Op::Abort(number) => self.abort(*number),
            Op::Once { key, application } => {
                Some(deployment(*application, 1, PLAIN, true).with_key(format!("key {key}")))
            }
            Op::Adopt => Some(Command::AdoptProtocol(AdoptProtocol { protocol: ProtocolVersion::CURRENT })),
            Op::Act => Some(self.act()),
            Op::ActLate(age) => self.act_late(*age),
            Op::Domain { application, number, is_added } => self.domain(*application, *number, *is_added),
            _ => {
                self.observe(op);
                self.cron_command(op)
            }
        }
    }

    /// One node stays, because most operations need one.
    fn removal(&self, number: u8) -> Option<Command> {
        (self.state.nodes().len() > 1)
            .then(|| Command::RemoveNode(RemoveNode { node: self.node(number), loses_data: number.is_multiple_of(2) }))
    }

    /// The names are those that manifests may have.
    fn domain(&self, application: u8, number: u8, is_added: bool) -> Option<Command> {
        let application = self.application(application)?;
        let name = HostPattern::parse(&format!("host{number}.example.com")).unwrap();
        Some(if is_added {
            Command::AddDomain(AddDomain {
                is_primary: None,
                application,
                name,
                instance_type: None,
                redirect_to: None,
            })
        } else {
            Command::RemoveDomain(RemoveDomain { application, name })
        })
    }

    fn abort(&self, number: u8) -> Option<Command> {
        let jobs = jobs::jobs(&self.state, None, None, usize::MAX);
        let job = jobs.get(usize::from(number) % jobs.len().max(1))?;
        Some(Command::AbortJob(AbortJob { job: job.id }))
    }

    fn act(&mut self) -> Command {
        let actions = self.plan();
        let computed_at = self.state.applied();
        self.plans.push((computed_at, actions.clone()));
        Command::Act(Act { computed_at, actions })
    }

    fn act_late(&self, age: u8) -> Option<Command> {
        let index = usize::from(age) % self.plans.len().max(1);
        let (computed_at, actions) = self.plans.get(index)?.clone();
        Some(Command::Act(Act { computed_at, actions }))
    }

    /// Performs the operations that change only the leader's reports or the time.
    fn observe(&mut self, op: &Op) {
        match op {
            Op::HeartFollows { node, progress } => self.follow_goals(*node, *progress),
            Op::HeartBabbles { node, instances, assignment } => self.random_report(*node, instances, *assignment),
            Op::RouterFollows { node, in_flight } => {
                let routes = self.state.routes_generation();
                self.report_router(*node, routes, *in_flight);
            }
            Op::RouterLags { node } => {
                let routes = Generation(self.state.routes_generation().0.saturating_sub(3));
                self.report_router(*node, routes, None);
            }
            Op::Wait(milliseconds) => self.now = self.now.after(Span(*milliseconds)),
            Op::Elect => {
                self.reports = NodeReports { elected: self.now, ..NodeReports::default() };
            }
            Op::Register { .. }
            | Op::Drain(_)
            | Op::Undrain(_)
            | Op::Remove(_)
            | Op::CreateWorkspace { .. }
            | Op::Deploy { .. }
            | Op::Start(_)
            | Op::Stop(_)
            | Op::Promote(_)
            | Op::Weigh(_)
            | Op::Deregister(_)
            | Op::Rollback(_)
            | Op::Restart(_)
            | Op::Scale { .. }
            | Op::Delete(_)
            | Op::DeleteWorkspace(_)
            | Op::Abort(_)
            | Op::Once { .. }
            | Op::Adopt
            | Op::Act
            | Op::ActLate(_)
            | Op::DecideCrons(_)
            | Op::DecideCronsLate(_)
            | Op::ReportCrons(_)
            | Op::RunCron(_)
            | Op::SuspendCron(_)
            | Op::ResumeCron(_)
            | Op::AbandonCrons(_)
            | Op::Domain { .. } => {}
        }
    }

    fn cron_command(&mut self, op: &Op) -> Option<Command> {
        let cron = || "web/tick".parse().unwrap();
        Some(match op {
            Op::DecideCrons(minutes) => {
                let command = self.decide_crons(*minutes);
                self.decided.push(command.clone());
                command
            }
            Op::DecideCronsLate(age) => {
                let index = usize::from(*age) % self.decided.len().max(1);
                self.decided.get(index)?.clone()
            }
            Op::ReportCrons(number) => self.report_crons(*number),
            Op::RunCron(number) => {
                Command::StartCronRun(StartCronRun { application: self.application(*number)?, cron: cron() })
            }
            Op::SuspendCron(number) => {
                Command::SuspendCron(SuspendCron { application: self.application(*number)?, cron: cron() })
            }
            Op::ResumeCron(number) => {
                Command::ResumeCron(ResumeCron { application: self.application(*number)?, cron: cron() })
            }
            Op::AbandonCrons(number) => Command::AbandonCronRuns(AbandonCronRuns { runner: pacemaker(*number) }),
            _ => return None,
        })
    }

    /// What a new leader decides about crons, by a clock that is ahead.
    pub(crate) fn decide_crons(&self, minutes: u8) -> Command {
        let at = self.now.after(Span::seconds(60 * u64::from(minutes)));
        let runner = pacemaker(minutes);
        let dead_nodes = BTreeSet::from([pacemaker(minutes + 1)]);
        Command::DecideCrons(DecideCrons {
            runner,
            at,
            decisions: CronPlanner::default().plan(&self.state, at, runner, &dead_nodes),
        })
    }

    fn report_crons(&self, number: u8) -> Command {
        let results = [CronResult::Succeeded, CronResult::Failed, CronResult::TimedOut, CronResult::Lost];
        let runner = pacemaker(number);
        let reports = reports::cron_runs_of(&self.state, runner)
            .filter(|run| !(run.id.0 + u64::from(number)).is_multiple_of(3))
            .map(|run| CronReport {
                run: run.id,
                attempt: run.attempts + u32::from(number.is_multiple_of(7)),
                instance: None,
                status: None,
                ended: self.now,
                duration: Span(u64::from(number)),
                result: results[usize::from(number) % results.len()],
                words: String::new(),
            })
            .collect();
        Command::ReportCronRuns(ReportCronRuns { runner, reports })
    }

    fn application(&self, number: u8) -> Option<ApplicationId> {
        let ids: Vec<_> = self.state.applications().keys().copied().collect();
        ids.get(usize::from(number) % ids.len().max(1)).copied()
    }

    fn target(&self, target: Target) -> Option<VersionTarget> {
        Some(VersionTarget {
            application: self.application(target.application)?,
            version: VersionNumber(u64::from(target.version)),
        })
    }

    fn node(&self, number: u8) -> NodeId {
        let nodes = self.state.nodes();
        nodes[usize::from(number) % nodes.len()].id
    }

    /// Each instance does what its goal says, with a little luck decided by `progress`.
    fn follow_goals(&mut self, number: u8, progress: u8) {
        let node = self.node(number);
        let assignment = assignment::assignment(&self.state, node, 1).unwrap();
        let instances = assignment.instances.iter().map(|assigned| self.advance(assigned, progress)).collect();
        let builds = assignment
            .builds
            .iter()
            .map(|build| BuildReport {
                is_release_command: false,
                job: build.job,
                state: build_state(build.job, progress),
                tools: Vec::new(),
            })
            .collect();
        self.report_heart(node, assignment.generation, instances, builds);
    }

    fn advance(&self, assigned: &AssignedInstance, progress: u8) -> InstanceReport {
        let seen = &self.state.instances()[&assigned.id].seen;
        let is_unlucky = progress.is_multiple_of(16) && assigned.id.0 % 2 == u64::from(progress / 16) % 2;
        let state = match (assigned.goal, seen.state) {
            (InstanceGoal::Running, _) if is_unlucky => InstanceState::Failed,
            (InstanceGoal::Running, InstanceState::Allocated) if progress % 4 == 1 => InstanceState::Registered,
            (InstanceGoal::Running, InstanceState::Registered) if progress % 4 == 2 => InstanceState::Starting,
            (InstanceGoal::Running, _) => InstanceState::Running,
            (InstanceGoal::Registered, InstanceState::Running) if progress % 4 == 1 => InstanceState::Stopping,
            (InstanceGoal::Registered, InstanceState::Running | InstanceState::Stopping) => InstanceState::Stopped,
            (InstanceGoal::Registered, _) => InstanceState::Registered,
        };

        let port = 20_000 + u16::try_from(assigned.id.0 % 1_000).unwrap();
        InstanceReport {
            id: assigned.id,
            state,
            port: (!assigned.standalone && state == InstanceState::Running).then_some(port),
            pid: (state == InstanceState::Running).then_some(7),
            restarts: 0,
            failure: (state == InstanceState::Failed).then(failure),
            unready: None,
            usage: None,
        }
    }

    fn random_report(&mut self, number: u8, states: &[RandomReport], assignment: u8) {
        let node = self.node(number);
        let ids: Vec<InstanceId> = self.state.instances().keys().copied().collect();
        let instances = states
            .iter()
            .filter_map(|RandomReport { instance, state, port }| {
                let id = *ids.get(usize::from(*instance) % ids.len().max(1))?;
                Some(InstanceReport {
                    id,
                    state: *state,
                    port: *port,
                    pid: None,
                    restarts: u32::from(*instance % 8),
                    failure: (*state == InstanceState::Failed).then(failure),
                    unready: None,
                    usage: None,
                })
            })
            .collect();

        let newest = self.state.applied().0;
        let applied = newest.saturating_sub(u64::from(assignment % 8));
        self.report_heart(node, Generation(applied), instances, Vec::new());
    }

    fn report_heart(
        &mut self,
        node: NodeId,
        assignment: Generation,
        instances: Vec<InstanceReport>,
        builds: Vec<BuildReport>,
    ) {
        let newest = self.reports.hearts.get(&node);
        let report = HeartReport {
            sequence: newest.map_or(1, |newest| newest.report.sequence + 1),
            assignment,
            instances,
            builds,
            ..HeartReport::default()
        };
        let node_report = NodeReport { at: self.now, report };
        self.reports.hearts.insert(node, node_report);
    }

    fn report_router(&mut self, number: u8, routes: Generation, in_flight: Option<u8>) {
        let ids: Vec<InstanceId> = self.state.instances().keys().copied().collect();
        let busy = in_flight
            .and_then(|instance| ids.get(usize::from(instance) % ids.len().max(1)))
            .map(|instance| (*instance, 1));

        // The router reaches every second instance.
        let is_reached =
            |(position, instance): (usize, &InstanceId)| (*instance, (position + usize::from(number)) % 2 == 0);
        let reached = ids.iter().enumerate().map(is_reached);

        let report = RouterReport {
            routes,
            in_flight: busy.into_iter().collect(),
            reached: reached.take(in_flight.map_or(0, usize::from) % 8).collect(),
            protocol: ProtocolVersion::CURRENT,
            ..RouterReport::default()
        };
        let node_report = NodeReport { at: self.now, report };
        let node = self.node(number);
        self.reports.record_router(node, node_report);
    }
}

const PLAIN: Shape =
    Shape { has_prepare: false, has_exclusive: false, has_standalone: false, hostname: None, cron: None };

fn registration(number: u64, is_heart: bool, is_router: bool) -> Command {
    let roles: Vec<Role> = [(Role::Heart, is_heart), (Role::Router, is_router)]
        .into_iter()
        .filter_map(|(role, has_role)| has_role.then_some(role))
        .collect();
    let description = node(number, &roles);
    Command::RegisterNode(RegisterNode { description })
}

fn deployment(application: u8, quantity: u32, shape: Shape, promote: bool) -> Command {
    Command::Deploy(Deploy {
        workspace: "default".parse().unwrap(),
        spec: Box::new(shape.spec(application, quantity)),
        manifest: "manifest".to_owned(),
        source: package("source").digest,
        promote,
        cron_key: Some(Secret::new("0f".repeat(32))),
        revision: None,
        origin: None,
        package: None,
        settings_of: None,
        secrets: BTreeMap::new(),
        backs_up: false,
    })
}

/// One of three pacemakers.
fn pacemaker(number: u8) -> NodeId {
    NodeId(u64::from(number % 3) + 1)
}

fn build_state(job: JobId, progress: u8) -> BuildState {
    match (job.0 + u64::from(progress)) % 5 {
        0 => BuildState::Failed { failure: failure() },
        1 => BuildState::Running,
        _ => BuildState::Succeeded { package: package("built") },
    }
}

fn failure() -> Failure {
    Failure {
        code: FailureCode::Exited,
        message: "it ended with status 1".to_owned(),
        output_tail: "last words".to_owned(),
        fields: common::instance::FailureFields::default(),
    }
}
