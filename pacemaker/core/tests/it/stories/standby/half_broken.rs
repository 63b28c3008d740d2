//! Decisions about a database whose links are broken, or whose servers are overloaded.

use std::sync::Arc;

use common::links::LinkState;
use common::replication::CopyStage;
use common::time::Span;
use pacemaker_views::cluster::conditions::NodeConditions;
use pacemaker_views::cluster::links::client_nodes;

use super::*;
use crate::stories::files::with_files;

impl Fixture {
    fn overload(&mut self, nodes: &[NodeId]) {
        let overloaded = nodes.iter().copied().collect();
        self.seen.conditions = Arc::new(NodeConditions { overloaded, ..NodeConditions::default() });
    }

    /// The node of the application's only instance.
    fn client(&self) -> NodeId {
        *client_nodes(&self.world.state, &self.world.state.applications()[&SERVER]).first().unwrap()
    }

    /// Pairs the primary with a standby on this node.
    fn pair_with(&mut self, standby: NodeId) {
        let primary = self.data_node().unwrap();
        self.step(ReplicationStep::Place(standby));
        for stage in [ServerStage::Joinable, ServerStage::InSync] {
            self.round(&[(primary, stage), (standby, ServerStage::Streaming)]);
        }
    }

    fn step(&mut self, step: ReplicationStep) {
        let command = StepReplication { server: SERVER, epoch: self.epoch(), step };
        self.world.apply(&Command::StepReplication(command)).unwrap();
    }

    /// The next step of a healthy pair whose application has this link to the primary, and a good one to the standby.
    fn round_with_link(&mut self, [primary, standby]: [NodeId; 2], link: LinkState) -> Option<ReplicationStep> {
        let links = [(self.client(), [(primary, link), (standby, LinkState::Up)].into())].into();
        self.seen.conditions = Arc::new(NodeConditions { now: self.world.now, links, ..NodeConditions::default() });
        self.round(&[(primary, ServerStage::InSync), (standby, ServerStage::Streaming)])
    }
}

/// K4
#[test]
fn database_follows_its_application_at_most_once_in_ten_minutes() {
    // Its files keep the application on one node.
    let (world, spec) = shop(1, POSTGRES);
    let files = with_files();
    let services = [files.services.clone(), spec.services].concat();
    let mut fixture = Fixture::deploy(world, &VersionSpec { services, ..files });
    let others = Vec::from_iter((1..=3).map(NodeId).filter(|node| *node != fixture.client()));
    let [first, second] = others[..] else { panic!("{others:?}") };
    if fixture.primary != first {
        fixture.pair_with(first);
        fixture.step(ReplicationStep::Promote(String::new()));
    }
    fixture.pair_with(second);

    assert_eq!(fixture.round_with_link([first, second], LinkState::Failing), None);
    assert_eq!(fixture.round_with_link([first, second], LinkState::Down), Some(ReplicationStep::Follow));
    fixture.pair_with(first);
    assert_eq!(fixture.round_with_link([second, first], LinkState::Down), None);

    fixture.world.now = fixture.world.now.after(Span::seconds(600));
    fixture.world.elect();
    assert_eq!(fixture.round_with_link([second, first], LinkState::Down), Some(ReplicationStep::Follow));
}

/// K11
#[test]
fn slow_primary_stays_while_its_standby_is_overloaded_but_a_stopped_one_is_replaced() {
    let (mut fixture, standby) = Fixture::paired();
    let primary = fixture.primary;
    fixture.overload(&[primary, standby]);

    for _ in 0..5 {
        for _ in 0..5 {
            fixture.round(&[(standby, ServerStage::Streaming)]);
        }
        fixture.round(&[(primary, ServerStage::InSync), (standby, ServerStage::Streaming)]);
    }
    assert_eq!(fixture.data_node(), Some(primary));

    for _ in 0..10 {
        fixture.round(&[(standby, ServerStage::Streaming)]);
    }
    assert_eq!(fixture.data_node(), Some(standby));
}

/// K11
#[test]
fn standby_is_not_replaced_while_it_is_overloaded_or_waits_for_its_turn() {
    let (mut fixture, standby) = Fixture::paired();
    let primary = fixture.primary;
    let is_placement = |step: Option<ReplicationStep>| matches!(step, Some(ReplicationStep::Place(_)));
    fixture.round(&[(primary, ServerStage::Fenced)]);

    fixture.overload(&[standby]);
    assert!(!(0..15).any(|_| is_placement(fixture.round(&[(primary, ServerStage::Serving)]))));

    fixture.overload(&[]);
    let stages = [(primary, ServerStage::Serving), (standby, ServerStage::Waiting)];
    assert!(
        !(0..15).any(|_| is_placement(fixture.round_with(&stages, |status| status.copy = Some(CopyStage::Wanted))))
    );
    assert!((0..15).any(|_| is_placement(fixture.round(&stages))));
}

#[test]
fn dead_standby_is_replaced_although_its_primary_is_overloaded() {
    let (mut fixture, standby) = Fixture::paired();
    let primary = fixture.primary;
    fixture.overload(&[primary]);
    fixture.round(&[(primary, ServerStage::Fenced)]);

    silence(&mut fixture.world, standby);

    let is_placement = |step| matches!(step, Some(ReplicationStep::Place(_)));
    assert!((0..15).any(|_| is_placement(fixture.round(&[(primary, ServerStage::Serving)]))));
}
