//! The trusted proxies that routers share.

use common::id::NodeId;
use common::public_url::RouterPorts;
use pacemaker_core::command::{Command, RecordRouterPorts};
use pacemaker_views::routes::table::routes;

use super::hello;
use crate::world::World;

fn two_routers() -> World {
    let mut world = World::new(83, 2);
    world.deploy_ok(&hello(1));
    world
}

/// Lets a router report its configuration, and returns the proxies in the routing table.
fn report(world: &mut World, node: NodeId, ranges: &[&str]) -> String {
    let mut report = world.reports.routers[&node].report.clone();
    report.ports = Some(RouterPorts { http: 80, https: Some(443) });
    report.trusted_clients = Some(ranges.iter().map(|range| range.parse().unwrap()).collect());

    let record = RecordRouterPorts::if_new(&world.state, node, &report).unwrap();
    world.apply(&Command::RecordRouterPorts(record)).unwrap();
    assert_eq!(RecordRouterPorts::if_new(&world.state, node, &report), None);
    common::network::list(&routes(&world.state).trusted_clients)
}

#[test]
fn new_router_gets_the_proxies_of_the_others_except_local_web_servers() {
    let mut world = two_routers();
    let before = routes(&world.state).generation;

    report(&mut world, NodeId(1), &["104.16.0.0/13", "127.0.0.1"]);

    assert!(routes(&world.state).generation > before);
    assert_eq!(report(&mut world, NodeId(2), &[]), "104.16.0.0/13");
}

#[test]
fn proxy_is_trusted_until_the_last_router_stops_listing_it() {
    let mut world = two_routers();
    report(&mut world, NodeId(1), &["10.1.0.0/16"]);
    assert_eq!(report(&mut world, NodeId(2), &["10.1.0.0/16", "10.2.0.0/16"]), "10.1.0.0/16, 10.2.0.0/16");

    assert_eq!(report(&mut world, NodeId(2), &[]), "10.1.0.0/16");
    assert_eq!(report(&mut world, NodeId(1), &[]), "");
}
