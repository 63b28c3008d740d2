//! Three modelled servers with a shop, whose links can be cut.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::application::VersionSpec;
use common::id::{ApplicationId, NodeId, ServiceName};
use common::instance::InstanceState;
use common::links::LinkState;
use common::manifest::service::POSTGRES;
use common::protocol::{Feature, ProtocolVersion};
use common::time::{Span, Timestamp};
use pacemaker_core::command::{Command, RecordBackup, SetStandby, StepFileStandby, StepReplication};
use pacemaker_core::data::backups::pending_orders;
use pacemaker_core::data::standbys::files::{FileStandbyStep, active_standby};
use pacemaker_core::data::standbys::postgres::ReplicationStep;
use pacemaker_core::lookups::automatic_takeovers::would_take_over;
use pacemaker_core::records::applications::Application;
use pacemaker_views::cluster::conditions::NodeConditions;
use pacemaker_views::cluster::handover::{Successor, choose_successor};
use pacemaker_views::cluster::links::probe_targets;
use pacemaker_views::data::standbys::files::takeover::has_reached_all_nodes;
use pacemaker_views::data::standbys::postgres::decision::{ServerNodeReports, instructions, replication_step};
use pacemaker_views::notifications::alerts::alerts;

use super::supervisors::Supervisors;
use crate::stories::files::with_files;
use crate::stories::lost_data::{SHOP, lead_for, name, shop_in};
use crate::stories::standby::describe_postgres;
use crate::world::{Behaviour, Fences, World};

const SERVER: ApplicationId = ApplicationId(2);
/// For how long a cut lasts. The shop must serve during its last seconds.
const CUT_LENGTH: Span = Span::seconds(35);
// The delays of real servers, counted from the cut.
const ELECTION: Span = Span::seconds(2);
const HANDOVER: Span = Span::seconds(6);
/// A router or a heart reports that a link is down. A load balancer notices a router's verdict by then too.
const LINK_DOWN: Span = Span::seconds(10);
/// The time that a new leader needs for the first check of the links.
const FIRST_CHECK: Span = Span::seconds(2);

/// A cut and a placement, with the servers numbered as in `LINKS`.
#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) cut: Vec<(usize, usize)>,
    pub(super) leader: usize,
    /// The primary and the standby.
    pub(super) database: [usize; 2],
}

#[derive(Debug)]
pub(super) struct Verdict {
    /// The time from the cut to the last failed order. None if orders still fail at the end.
    pub(super) outage: Option<Span>,
    pub(super) is_taken_over: bool,
    pub(super) loss_messages: usize,
}

pub(super) struct Cluster {
    world: World,
    fences: Fences,
    supervisors: Supervisors,
    nodes: [NodeId; 3],
    cut: BTreeSet<(NodeId, NodeId)>,
    cut_at: Timestamp,
    leader: NodeId,
    elected_at: Timestamp,
    seen: ServerNodeReports,
}

impl Cluster {
    pub(super) fn new(protocol: ProtocolVersion, case: &Case) -> Self {
        let (mut world, spec) = shop_in(World::with_protocol(protocol, 1, 3), POSTGRES);
        for node in (1..=3).map(NodeId) {
            describe_postgres(&mut world, node, "a", ["15", "icu-72"]);
        }
        let files = with_files();
        let services = [files.services.clone(), spec.services].concat();
        world.deploy(&VersionSpec { services, ..files }, Behaviour::Good, true).unwrap();
        lead_for(&mut world, 6_000);

        let first = world.state.applications()[&SHOP].data_node.unwrap().0;
        let nodes = [0, 1, 2].map(|offset| NodeId((first - 1 + offset) % 3 + 1));
        let mut cluster = Self {
            fences: Fences::default(),
            supervisors: Supervisors::default(),
            nodes,
            cut: case
                .cut
                .iter()
                .flat_map(|&(one, other)| [(nodes[one], nodes[other]), (nodes[other], nodes[one])])
                .collect(),
            cut_at: Timestamp(u64::MAX),
            leader: nodes[case.leader],
            elected_at: Timestamp(0),
            seen: ServerNodeReports::default(),
            world,
        };
        cluster.place_data(case.database.map(|index| nodes[index]));
        cluster
    }

    fn place_data(&mut self, [primary, standby]: [NodeId; 2]) {
        for (service, is_automatic) in [(name(), None), (ServiceName::parse("uploads").unwrap(), Some(true))] {
            self.apply(&Command::SetStandby(SetStandby { application: SHOP, service, is_wanted: true, is_automatic }));
        }
        let place = FileStandbyStep::Place(self.nodes[1]);
        self.apply(&Command::StepFileStandby(StepFileStandby { application: SHOP, step: place }));

        if self.server().data_node != Some(primary) {
            self.pair_with(primary);
            self.step(ReplicationStep::Promote("the test says so".to_owned()));
            self.run_until_paired();
        }
        self.pair_with(standby);
        while !would_take_over(&self.world.state, self.shop(), self.nodes[0], self.world.now) {
            self.run_round();
        }
    }

    fn pair_with(&mut self, standby: NodeId) {
        if self.server().replication.as_ref().unwrap().standby != Some(standby) {
            self.step(ReplicationStep::Place(standby));
        }
        self.run_until_paired();
    }

    fn run_until_paired(&mut self) {
        let deadline = self.world.now.after(Span::seconds(20));
        while self.server().replication.as_ref().unwrap().successor().is_none() {
            assert!(self.world.now < deadline, "the standby is not in sync: {:?}", self.server().replication);
            self.run_round();
        }
    }

    fn step(&mut self, step: ReplicationStep) {
        let epoch = self.server().replication.as_ref().unwrap().epoch;
        self.apply(&Command::StepReplication(StepReplication { server: SERVER, epoch, step }));
    }

    fn apply(&mut self, command: &Command) {
        self.world.apply(command).unwrap();
    }

    fn shop(&self) -> &Application {
        &self.world.state.applications()[&SHOP]
    }

    fn server(&self) -> &Application {
        &self.world.state.applications()[&SERVER]
    }

    /// Cuts the links, and orders through the load balancer until the end of the cut.
    pub(super) fn suffer(mut self) -> Verdict {
        self.cut_at = self.world.now;
        self.fences.broken_links = self.cut.clone();
        for (router, model) in &mut self.world.routers {
            model.unreached = self.cut.iter().filter(|(from, _)| from == router).map(|(_, to)| *to).collect();
        }

        let mut outage = Span(0);
        while self.since_cut() < CUT_LENGTH {
            self.run_round();
            if !self.serves() {
                outage = self.since_cut();
            }
        }

        let messages = alerts(&self.world.state, self.world.now);
        Verdict {
            outage: (outage < self.since_cut()).then_some(outage),
            is_taken_over: self.shop().data_node != Some(self.nodes[0]),
            loss_messages: messages
                .iter()
                .filter(|alert| alert.notification.text.contains("pm service losses"))
                .count(),
        }
    }

    fn since_cut(&self) -> Span {
        self.world.now.since(self.cut_at)
    }

    fn is_linked(&self, from: NodeId, to: NodeId) -> bool {
        !self.fences.broken_links.contains(&(from, to))
    }

    fn has_majority(&self, node: NodeId) -> bool {
        self.nodes.iter().any(|other| *other != node && self.is_linked(node, *other))
    }

    /// True if a node reaches the leader, if necessary through the third pacemaker.
    fn is_connected(&self, node: NodeId) -> bool {
        let is_relay = |relay: &NodeId| self.is_linked(node, *relay) && self.is_linked(*relay, self.leader);
        self.has_majority(self.leader) && self.nodes.iter().any(is_relay)
    }

    /// True for the rules of this release, whose protocol version the cluster has adopted.
    fn has_new_rules(&self) -> bool {
        self.world.state.supports(Feature::BrokenLinks)
    }

    fn run_round(&mut self) {
        self.choose_leader();
        for node in self.nodes {
            let is_connected = self.is_connected(node);
            self.world.hearts.get_mut(&node).unwrap().is_connected = is_connected;
            self.world.routers.get_mut(&node).unwrap().is_connected = is_connected;
        }

        self.fences.run_round(&mut self.world);
        let broken = &self.fences.broken_links;
        self.supervisors.work(&|from, to| !broken.contains(&(from, to)), self.world.now);
        if self.has_majority(self.leader) {
            self.check_links();
            self.watch_database();
            self.copy_files();
            self.continue_takeover();
        }
    }

    fn choose_leader(&mut self) {
        let successor = if self.has_majority(self.leader) {
            self.better_leader().filter(|_| self.since_cut() >= HANDOVER)
        } else {
            // A leader without a majority records nothing, so no node counts as silent meanwhile.
            self.world.elect();
            self.nodes.into_iter().find(|node| self.has_majority(*node) && self.since_cut() >= ELECTION)
        };

        if let Some(successor) = successor {
            self.world.elect();
            self.leader = successor;
            self.elected_at = self.world.now;
            self.seen = ServerNodeReports::default();
        }
    }

    fn better_leader(&self) -> Option<NodeId> {
        let numbers = self.nodes.map(|node| node.0);
        let unreached_by = |from| numbers.into_iter().filter(|to| !self.is_linked(from, NodeId(*to))).collect();
        let answering = self.nodes.into_iter().filter(|node| self.is_linked(self.leader, *node));
        let unreachable = answering.map(|node| (node.0, unreached_by(node))).collect();

        match choose_successor(self.leader.0, &numbers.into(), &unreachable, &numbers)? {
            Successor::AcrossLink(_) if !self.has_new_rules() => None,
            Successor::ForMajority(node) | Successor::AcrossLink(node) => Some(NodeId(node)),
        }
    }

    fn check_links(&mut self) {
        let now = self.world.now;
        let watched_for = self.since_cut().min(now.since(self.elected_at));
        let state_of = |from, to| match watched_for {
            _ if self.is_linked(from, to) => LinkState::Up,
            time if time < FIRST_CHECK => LinkState::Up,
            time if time < LINK_DOWN => LinkState::Failing,
            _ => LinkState::Down,
        };

        let mut links = BTreeMap::new();
        for (heart, targets) in probe_targets(&self.world.state) {
            if self.is_linked(self.leader, heart) && now.since(self.elected_at) >= FIRST_CHECK {
                links.insert(heart, targets.into_keys().map(|to| (to, state_of(heart, to))).collect());
            }
        }
        self.world.reports.links = links;
        self.seen.conditions = Arc::new(NodeConditions::of(&self.world.state, &self.world.reports, now));
    }

    fn watch_database(&mut self) {
        let now = self.world.now;
        let mut responses = Vec::new();
        for instruction in instructions(&self.world.state, SERVER, &self.seen) {
            let node = instruction.node;
            let responds = instruction.address.is_some() && self.is_linked(self.leader, node);
            responses.push((node, responds.then(|| self.supervisors.instruct(node, instruction.request, now))));
        }
        self.seen.record(Timestamp(now.since(self.elected_at).0), responses);

        let Some(command) = replication_step(&self.world.state, SERVER, &self.seen) else { return };
        let is_failover = matches!(command.step, ReplicationStep::Promote(_) | ReplicationStep::Unpair);
        if is_failover && self.better_leader().is_some() {
            return;
        }
        if matches!(command.step, ReplicationStep::Promote(_) | ReplicationStep::Follow | ReplicationStep::Place(_)) {
            self.seen.restart_clocks();
        }
        self.apply(&Command::StepReplication(command));
    }

    fn copy_files(&mut self) {
        let Some((primary, standby)) = active_standby(&self.world.state, SHOP) else { return };
        let Some(copy) = standby.target else { return };

        let is_due = standby.complete.is_none_or(|(_, at)| self.world.now.since(at) >= Span::seconds(15));
        if is_due && self.is_linked(self.leader, primary) && self.is_linked(self.leader, copy.node) {
            let step = FileStandbyStep::Copied(copy, self.world.now);
            self.apply(&Command::StepFileStandby(StepFileStandby { application: SHOP, step }));
        }
    }

    fn continue_takeover(&mut self) {
        let state = &self.world.state;
        let Some(due) = pending_orders(state).pop() else { return };
        let Some(moves) = due.order.moves() else { return };

        let is_ready = if moves.has_arrived {
            self.runs_on(moves.to)
        } else {
            has_reached_all_nodes(state, state.applied(), &self.world.reports)
        };
        if is_ready {
            self.apply(&Command::RecordBackup(RecordBackup::of(&due, Ok(None))));
        }
    }

    /// True if the shop runs on a node, and may write its uploads.
    fn runs_on(&self, node: NodeId) -> bool {
        let is_running = self.world.hearts[&node]
            .processes
            .values()
            .any(|process| process.assigned.subject.application_id == SHOP && process.state == InstanceState::Running);
        is_running && self.fences.may_write(&self.world, node, SHOP)
    }

    /// Orders through each router that the load balancer uses. Returns true if all these orders succeed.
    fn serves(&mut self) -> bool {
        let writers =
            Vec::from_iter(self.nodes.into_iter().filter(|node| self.fences.may_write(&self.world, *node, SHOP)));
        assert!(writers.len() <= 1, "two servers write uploads");
        let Some(shop) = writers.into_iter().find(|node| self.runs_on(*node)) else { return false };

        let primary = self.server().data_node.unwrap();
        let broken = &self.fences.broken_links;
        let network = |from, to| !broken.contains(&(from, to));
        let is_stored = network(shop, primary) && self.supervisors.commit(primary, &network, self.world.now);

        let routers = Vec::from_iter(self.nodes.into_iter().filter(|router| self.is_in_balancer(*router)));
        is_stored && !routers.is_empty() && routers.iter().all(|router| self.is_linked(*router, shop))
    }

    fn is_in_balancer(&self, router: NodeId) -> bool {
        if !self.has_new_rules() || self.since_cut() < LINK_DOWN {
            return true;
        }
        if self.is_connected(router) {
            return !self.seen.conditions.cut_off_routers.contains(&router);
        }
        self.runs_on(router)
    }
}
