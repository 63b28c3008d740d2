//! The leader's decisions about a database with a standby.

mod exchange;
mod half_broken;
mod minor_updates;
mod software;
mod switchover;

use common::application::VersionSpec;
use common::id::{ApplicationId, NodeId, PluginName};
use common::manifest::runtime::LATEST;
use common::manifest::service::POSTGRES;
use common::node::Role;
use common::replication::{ServerDuty, ServerStage, ServerStatus, SupervisorRequest};
use pacemaker_core::action::Action;
use pacemaker_core::command::{
    Act, Command, DrainForShutdown, DrainNode, RegisterNode, RemoveNode, SetStandby, StepReplication, UpgradeServer,
};
use pacemaker_core::data::only_copies::only_copies;
use pacemaker_core::data::standbys::postgres::ReplicationStep;
use pacemaker_views::data::problems_of_data;
use pacemaker_views::data::standbys::postgres::decision::{self, ServerNodeReports, replication_step};
use pacemaker_views::data::standbys::postgres::explain::problems_of_standbys;
use pacemaker_views::nodes::shutdown;

use super::lost_data::{SHOP, lead_for, name, shop};
use super::nodes::{reconnect, silence};
use crate::generators::node;
use crate::world::{Behaviour, World};

const SERVER: ApplicationId = ApplicationId(2);

/// Gives a node a zone, and these versions of PostgreSQL and ICU.
pub(super) fn describe_postgres(world: &mut World, id: NodeId, zone: &str, versions: [&str; 2]) {
    let mut description = node(id.0, &[Role::Heart, Role::Router]);
    let versions = versions.into_iter().chain([LATEST]).map(str::to_owned).collect();
    description.runtimes.insert(PluginName::parse("paasmaker.server.postgres").unwrap(), versions);
    description.zone = Some(zone.to_owned());
    world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
}

/// A cluster whose database wants a standby, and what its leader has seen of the servers.
struct Fixture {
    world: World,
    seen: ServerNodeReports,
    primary: NodeId,
    /// The other two nodes.
    others: Vec<NodeId>,
}

impl Fixture {
    fn new() -> Self {
        let (world, spec) = shop(1, POSTGRES);
        Self::deploy(world, &spec)
    }

    fn deploy(mut world: World, spec: &VersionSpec) -> Self {
        world.deploy(spec, Behaviour::Good, true).unwrap();
        lead_for(&mut world, 10_000);
        let wanted = SetStandby { application: SHOP, service: name(), is_wanted: true, is_automatic: None };
        world.apply(&Command::SetStandby(wanted)).unwrap();

        let primary = world.state.applications()[&SERVER].data_node.unwrap();
        let others = (1..=3).map(NodeId).filter(|node| *node != primary).collect();
        let mut fixture = Self { world, seen: ServerNodeReports::default(), primary, others };
        for node in (1..=3).map(NodeId) {
            fixture.describe(node, "a", ["15", "icu-72"]);
        }
        fixture
    }

    /// A fixture with a standby that is in sync, and that standby's node.
    fn paired() -> (Self, NodeId) {
        let mut fixture = Self::new();
        let primary = fixture.primary;
        let Some(ReplicationStep::Place(standby)) = fixture.round(&[(primary, ServerStage::Serving)]) else {
            panic!("no standby was placed");
        };
        for (stage, step) in
            [(ServerStage::Joinable, ReplicationStep::Pair), (ServerStage::InSync, ReplicationStep::Confirm)]
        {
            assert_eq!(fixture.round(&[(primary, stage), (standby, ServerStage::Streaming)]), Some(step));
        }
        (fixture, standby)
    }

    fn describe(&mut self, id: NodeId, zone: &str, versions: [&str; 2]) {
        describe_postgres(&mut self.world, id, zone, versions);
    }

    fn epoch(&self) -> u64 {
        self.world.state.applications()[&SERVER].replication.as_ref().unwrap().epoch
    }

    /// Lets a second pass, after which only these servers respond. Takes the next step, and returns it.
    fn round(&mut self, stages: &[(NodeId, ServerStage)]) -> Option<ReplicationStep> {
        self.round_with(stages, |_| {})
    }

    fn round_with(
        &mut self,
        stages: &[(NodeId, ServerStage)],
        change: impl Fn(&mut ServerStatus),
    ) -> Option<ReplicationStep> {
        lead_for(&mut self.world, 1_000);
        let status = |node| {
            let (_, stage) = *stages.iter().find(|(responding, _)| *responding == node)?;
            let mut status = ServerStatus {
                epoch: self.epoch(),
                is_primary: stage.is_up(),
                stage,
                major: Some(15),
                ..ServerStatus::default()
            };
            change(&mut status);
            Some(status)
        };

        let responses = decision::instructions(&self.world.state, SERVER, &self.seen)
            .into_iter()
            .map(|instruction| (instruction.node, status(instruction.node)))
            .collect();
        self.seen.record(self.world.now, responses);

        let command = replication_step(&self.world.state, SERVER, &self.seen)?;
        self.world.apply(&Command::StepReplication(command.clone())).unwrap();
        Some(command.step)
    }

    fn duty_of(&self, node: NodeId) -> Option<ServerDuty> {
        let instructions = decision::instructions(&self.world.state, SERVER, &self.seen);
        match instructions.into_iter().find(|instruction| instruction.node == node)?.request {
            SupervisorRequest::Instruct { role, .. } => role.map(|role| role.duty),
            SupervisorRequest::Renew { .. } | SupervisorRequest::Describe | SupervisorRequest::CheckSettings { .. } => {
                None
            }
        }
    }

    fn data_node(&self) -> Option<NodeId> {
        self.world.state.applications()[&SERVER].data_node
    }
}

#[test]
fn standby_goes_to_another_zone_but_only_with_the_same_postgresql_and_icu() {
    let placed = |versions| {
        let mut fixture = Fixture::new();
        let near = fixture.others[0];
        let far = fixture.others[1];
        fixture.describe(far, "b", versions);
        let step = fixture.round(&[(fixture.primary, ServerStage::Serving)]);
        [near, far].map(|node| step == Some(ReplicationStep::Place(node)))
    };

    assert_eq!(placed(["15", "icu-72"]), [false, true]);
    assert_eq!(placed(["15", "icu-76"]), [true, false]);
    assert_eq!(placed(["17", "icu-72"]), [true, false]);
}

#[test]
fn standby_is_promoted_only_when_it_no_longer_hears_from_the_primary() {
    let (mut fixture, standby) = Fixture::paired();

    fixture.round_with(&[(standby, ServerStage::Streaming)], |status| {
        status.has_granted_lease = true;
    });
    assert_eq!(fixture.data_node(), Some(fixture.primary));
    fixture.round(&[(standby, ServerStage::Waiting)]);

    assert_eq!(fixture.data_node(), Some(standby));
    assert!(matches!(fixture.duty_of(fixture.primary), Some(ServerDuty::Standby(_))));
}

#[test]
fn standby_that_was_dropped_is_never_promoted() {
    let (mut fixture, standby) = Fixture::paired();
    let outdated =
        StepReplication { server: SERVER, epoch: fixture.epoch(), step: ReplicationStep::Promote(String::new()) };

    assert_eq!(fixture.round(&[(fixture.primary, ServerStage::Fenced)]), Some(ReplicationStep::Unpair));
    for _ in 0..40 {
        fixture.round(&[(standby, ServerStage::Waiting)]);
    }

    assert!(fixture.world.apply(&Command::StepReplication(outdated)).is_err());
    assert_eq!(fixture.data_node(), Some(fixture.primary));
    assert!(problems_of_standbys(&fixture.world.state)[0].contains("does not respond"));
    assert_eq!(only_copies(&fixture.world.state, fixture.primary).len(), 1);
}

#[test]
fn failed_standby_is_replaced_and_keeps_its_data_until_its_successor_is_in_sync() {
    let (mut fixture, failed) = Fixture::paired();
    let primary = fixture.primary;
    fixture.round(&[(primary, ServerStage::Fenced)]);

    let standby = (0..40)
        .find_map(|_| match fixture.round(&[(primary, ServerStage::Serving)])? {
            ReplicationStep::Place(node) => Some(node),
            _ => None,
        })
        .unwrap();
    fixture.round(&[(primary, ServerStage::Joinable), (standby, ServerStage::Streaming)]);
    assert_eq!(fixture.duty_of(failed), None);
    fixture.round(&[(primary, ServerStage::InSync), (standby, ServerStage::Streaming)]);
    assert!(matches!(fixture.duty_of(failed), Some(ServerDuty::Retired(_))));
    let step = fixture.round(&[(primary, ServerStage::InSync), (failed, ServerStage::Deleted)]);

    assert_eq!(step, Some(ReplicationStep::Forget(failed)));
}

#[test]
fn removing_the_machine_of_a_primary_loses_nothing_if_its_standby_is_in_sync() {
    let (mut fixture, standby) = Fixture::paired();
    let node = fixture.primary;
    silence(&mut fixture.world, node);
    lead_for(&mut fixture.world, 20_000);

    fixture.world.apply(&Command::DrainNode(DrainNode { node })).unwrap();
    fixture.world.apply(&Command::RemoveNode(RemoveNode { node, loses_data: false })).unwrap();

    assert_eq!(fixture.data_node(), Some(standby));
    assert_eq!(fixture.duty_of(standby), Some(ServerDuty::Alone(None)));
    assert_eq!(problems_of_data(&fixture.world.state), [] as [&str; 0]);
}

#[test]
fn cluster_from_an_old_backup_learns_of_a_later_failover() {
    let (mut fixture, standby) = Fixture::paired();
    let later = fixture.epoch() + 1_000;

    let stages = [(fixture.primary, ServerStage::Streaming), (standby, ServerStage::InSync)];
    fixture.round_with(&stages, |status| status.epoch = later);

    assert_eq!(fixture.data_node(), Some(standby));
    assert!(fixture.epoch() > later);
}

#[test]
fn major_upgrade_is_refused_until_the_standby_is_gone() {
    let (mut fixture, standby) = Fixture::paired();
    let upgrade = UpgradeServer { application: SHOP, service: name(), undo: false, to: Some(18) };
    let upgrade = Command::UpgradeServer(upgrade);

    assert!(fixture.world.apply(&upgrade).unwrap_err().message.contains("--off"));

    let unwanted = SetStandby { application: SHOP, service: name(), is_wanted: false, is_automatic: None };
    fixture.world.apply(&Command::SetStandby(unwanted)).unwrap();
    assert!(fixture.world.apply(&upgrade).unwrap_err().message.contains("being removed"));

    for _ in 0..2 {
        fixture.round(&[(fixture.primary, ServerStage::Serving), (standby, ServerStage::Deleted)]);
    }
    assert!(fixture.world.apply(&super::upgrades::upgrade(false)).is_ok());
}

#[test]
fn standby_without_data_is_not_promoted() {
    let (mut fixture, standby) = Fixture::paired();

    fixture.round_with(&[(standby, ServerStage::Waiting)], |status| {
        status.major = None;
    });

    assert_eq!(fixture.data_node(), Some(fixture.primary));
}

#[test]
fn shutdown_waits_only_until_primary_and_standby_have_switched() {
    let (mut fixture, standby) = Fixture::paired();
    let node = fixture.primary;
    fixture.world.apply(&Command::DrainForShutdown(DrainForShutdown { node })).unwrap();
    lead_for(&mut fixture.world, 60_000);
    assert_eq!(shutdown::movable_instances_on(&fixture.world.state, node), 1);

    let stages = [(node, ServerStage::InSync), (standby, ServerStage::Streaming)];
    assert_eq!(fixture.round(&stages), Some(ReplicationStep::HoldClients));
    assert_eq!(shutdown::movable_instances_on(&fixture.world.state, node), 1);
    fixture.round(&stages);

    assert_eq!(fixture.data_node(), Some(standby));
    assert_eq!(shutdown::movable_instances_on(&fixture.world.state, node), 0);
}

#[test]
fn election_as_its_node_returns_does_not_replace_the_primary() {
    let (Fixture { mut world, primary, .. }, _) = Fixture::paired();
    let servers = |world: &World| {
        let server = &world.state.applications()[&SERVER];
        server.versions[&server.current.unwrap()].instances.clone()
    };
    let before = servers(&world);
    silence(&mut world, primary);
    world.run_for(10_000);
    let heard = Act {
        computed_at: world.state.applied(),
        actions: vec![Action::MarkHeard { node: primary, role: Role::Heart }],
    };
    world.apply(&Command::Act(heard)).unwrap();

    world.elect();
    world.run_leader();
    reconnect(&mut world, primary);
    world.run_for(10_000);

    assert_eq!(servers(&world), before);
}
