//! Every pacemaker is lost for good, and an older copy of the state goes on.

use common::id::InstanceId;

use crate::generators::{instance_type, version_spec};
use crate::world::{SETTINGS, World};

use super::{MAIN, current, hello, versions_in};

#[test]
fn restoring_the_cluster_state_undoes_later_changes() {
    let mut world = World::new(11, 3);
    let first = world.deploy_ok(&hello(2));
    let copy = world.state.clone();
    world.deploy_ok(&hello(3));
    let other = version_spec("other", vec![instance_type("web", 2)]);
    world.deploy_ok(&other);
    // What the copy takes for running has ended by then.
    world.run_for(SETTINGS.watch_window.0 + 2 * SETTINGS.drain_limit.0);
    let newest = *world.state.instances().keys().next_back().unwrap();

    world.recover_from(copy);

    world.eventually("routers and hearts obey the copy", 60_000, |world| {
        let tables = world.routers.values().map(|router| &router.table);
        let mut routes = tables.map(|table| table.lookup(MAIN).map(versions_in));
        let wanted = [first.version.0];
        let hearts = world.hearts.values();
        let processes = hearts.flat_map(|heart| &heart.processes);
        let alive = processes.filter(|(_, process)| process.is_alive);
        let alive: Vec<InstanceId> = alive.map(|(id, _)| *id).collect();
        routes.all(|versions| versions.is_some_and(|versions| versions == wanted))
            && alive.len() == 2
            && alive.iter().all(|id| world.state.instances().contains_key(id))
    });
    let third = world.deploy_ok(&hello(1));
    assert_eq!(current(&world, first.application), Some(third.version));
    let mut created = world.state.instances().values();
    let created = created.find(|instance| instance.version == third.version);
    assert!(created.unwrap().id > newest, "no number is given twice");
}
