//! A minor update restarts only standbys, and its progress is in the state.

use common::assignment::AssignedInstance;
use common::id::{NodeId, VersionNumber};
use common::instance::InstanceGoal;
use common::replication::ServerStage;
use common::toolchain::{Tool, ToolView};
use pacemaker_core::command::RejectionCode;
use pacemaker_core::data::standbys::postgres::ReplicationStep;
use pacemaker_core::data::upgrades::{UpgradeOutcome, rolling};
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_views::cluster::outdated;
use pacemaker_views::data::standbys::postgres::decision::ServerNodeReports;
use pacemaker_views::data::upgrades;
use pacemaker_views::instances::assignment;

use super::{Fixture, SERVER};
use crate::stories::lost_data::{lead_for, record_outcome};
use crate::stories::upgrades::{apply_step, failure, restart, server, upgrade};

impl Fixture {
    /// Requests an update, and completes its backup and its release.
    fn begin_update(&mut self) {
        let world = &mut self.world;
        world.apply(&upgrade(false)).unwrap();
        let package = world.upload("backup");
        record_outcome(world, Ok(Some((package, BackupLocation::Pacemakers))));
        apply_step(world, UpgradeOutcome::Done);
        lead_for(world, 5_000);
        let outcome = upgrades::outcome_of_fetch(&world.state, SERVER).unwrap();
        apply_step(world, outcome);
    }

    /// A round in which the standby streams, and the primary is at this stage.
    fn streaming_round(&mut self, stage: ServerStage) -> Option<ReplicationStep> {
        let standby = rolling::standby_node(&self.world.state, SERVER);
        let Some((primary, standby)) = self.data_node().zip(standby) else {
            panic!("the database has no standby");
        };
        self.round(&[(primary, stage), (standby, ServerStage::Streaming)])
    }

    /// Lets the standby catch up under a new leader, and returns the step after that.
    fn catch_up(&mut self) -> Option<ReplicationStep> {
        self.world.elect();
        self.seen = ServerNodeReports::default();
        lead_for(&mut self.world, 10_000);
        assert_eq!(self.streaming_round(ServerStage::Joinable), Some(ReplicationStep::Pair));
        assert_eq!(self.streaming_round(ServerStage::InSync), Some(ReplicationStep::Confirm));
        self.streaming_round(ServerStage::InSync)
    }

    /// The only server on a node, which must be running.
    fn running_on(&self, node: NodeId) -> AssignedInstance {
        let mut servers = assignment::assignment(&self.world.state, node, 1).unwrap().instances;
        servers.retain(|instance| instance.is_server);
        assert_eq!(servers.len(), 1);
        assert_eq!(servers[0].goal, InstanceGoal::Running);
        servers.remove(0).into_inner()
    }
}

#[test]
fn standby_is_updated_first_although_the_leader_changes_at_each_step() {
    let (mut fixture, mut standby) = Fixture::paired();
    let mut primary = fixture.primary;

    for release in [2, 3] {
        let old = fixture.running_on(primary);
        fixture.begin_update();
        assert_eq!(fixture.streaming_round(ServerStage::InSync), Some(ReplicationStep::UpdateStandby));
        assert_eq!(fixture.catch_up(), Some(ReplicationStep::HoldClients));
        assert!(matches!(fixture.streaming_round(ServerStage::InSync), Some(ReplicationStep::Promote(_))));
        assert_eq!(fixture.running_on(primary).id, old.id);
        assert_eq!(fixture.streaming_round(ServerStage::Serving), Some(ReplicationStep::ReleaseClients));

        (primary, standby) = (standby, primary);
        let new = fixture.running_on(primary);
        assert_eq!(fixture.catch_up(), Some(ReplicationStep::UpdateStandby));
        assert_eq!(fixture.catch_up(), Some(ReplicationStep::EndUpdate(None)));
        lead_for(&mut fixture.world, 10_000);

        assert_ne!(new.subject, old.subject);
        assert_eq!(fixture.running_on(primary).id, new.id);
        assert_eq!(fixture.running_on(standby).subject, new.subject);
        assert_eq!(server(&fixture.world).current, Some(VersionNumber(release)));
    }
}

#[test]
fn restart_replaces_both_servers_and_stops_only_standbys() {
    let (mut fixture, standby) = Fixture::paired();
    let nodes = [fixture.primary, standby];
    let before = nodes.map(|node| fixture.running_on(node).id);

    fixture.world.apply(&restart()).unwrap();
    lead_for(&mut fixture.world, 5_000);
    apply_step(&mut fixture.world, UpgradeOutcome::Done);
    assert_eq!(fixture.streaming_round(ServerStage::InSync), Some(ReplicationStep::UpdateStandby));
    assert_eq!(fixture.catch_up(), Some(ReplicationStep::HoldClients));
    assert!(matches!(fixture.streaming_round(ServerStage::InSync), Some(ReplicationStep::Promote(_))));
    assert_eq!(fixture.running_on(nodes[0]).id, before[0]);
    assert_eq!(fixture.streaming_round(ServerStage::Serving), Some(ReplicationStep::ReleaseClients));
    assert_eq!(fixture.catch_up(), Some(ReplicationStep::UpdateStandby));
    assert_eq!(fixture.catch_up(), Some(ReplicationStep::EndUpdate(None)));
    lead_for(&mut fixture.world, 10_000);

    assert!(nodes.iter().all(|node| !before.contains(&fixture.running_on(*node).id)));
    assert_eq!(failure(&fixture.world), None);
}

#[test]
fn standby_that_does_not_start_returns_to_the_old_release() {
    let (mut fixture, standby) = Fixture::paired();
    let primary = fixture.primary;
    let old = fixture.running_on(primary);
    fixture.begin_update();
    fixture.streaming_round(ServerStage::InSync);

    fixture.round_with(&[(primary, ServerStage::Serving), (standby, ServerStage::Waiting)], |status| {
        status.trouble = (!status.is_primary).then(|| "a library is missing".to_owned());
    });

    assert!(failure(&fixture.world).unwrap().contains("a library is missing"));
    assert_eq!(fixture.catch_up(), None);
    assert_eq!(fixture.running_on(primary).id, old.id);
    assert_eq!(fixture.running_on(standby).subject, old.subject);
}

#[test]
fn failover_still_works_while_an_update_waits_for_its_backup() {
    let (mut fixture, standby) = Fixture::paired();
    fixture.world.apply(&upgrade(false)).unwrap();

    fixture.round(&[(standby, ServerStage::Waiting)]);

    assert_eq!(fixture.data_node(), Some(standby));
}

#[test]
fn update_is_refused_until_the_standby_is_in_sync() {
    let refusal = Fixture::new().world.apply(&upgrade(false)).unwrap_err();

    assert_eq!(refusal.code, RejectionCode::Busy);
}

#[test]
fn command_for_an_ended_version_removes_the_standby_and_adds_it_again() {
    let world = Fixture::paired().0.world;
    let postgres = Tool::of_runtime("paasmaker.server.postgres").unwrap();
    let mut tool = ToolView { name: postgres.name.to_owned(), version: "9.6".to_owned(), ..ToolView::default() };

    outdated::assess_tool(&world.state, SERVER, &mut tool, world.now);

    let command = tool.upgrade_command.unwrap();
    let steps: Vec<_> = command.split(" && ").collect();
    assert_eq!(steps[0], format!("{} --off", steps[2]));
    assert!(steps[1].starts_with("pm service upgrade "), "{command}");
}
