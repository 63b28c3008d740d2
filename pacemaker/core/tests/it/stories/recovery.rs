//! Every pacemaker is lost for good, and the cluster continues from an older copy of the state.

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
    // After this time, the instances that are running according to the copy have stopped.
    world.run_for(SETTINGS.watch_window.0 + 2 * SETTINGS.drain_limit.0);
    let newest = *world.state.instances().keys().next_back().unwrap();

    world.recover_from(copy);

    world.eventually("routers and hearts obey the copy", 60_000, |world| {
        let wanted = [first.version.0];
        let routes_first_version = world
            .routers
            .values()
            .map(|router| router.table.lookup(MAIN).map(versions_in))
            .all(|versions| versions.is_some_and(|versions| versions == wanted));
        let alive: Vec<InstanceId> = world
            .hearts
            .values()
            .flat_map(|heart| &heart.processes)
            .filter(|(_, process)| process.is_alive)
            .map(|(id, _)| *id)
            .collect();
        routes_first_version && alive.len() == 2 && alive.iter().all(|id| world.state.instances().contains_key(id))
    });

    let third = world.deploy_ok(&hello(1));
    assert_eq!(current(&world, first.application), Some(third.version));
    let created = world.state.instances().values().find(|instance| instance.version == third.version);
    assert!(created.unwrap().id > newest, "no number is given twice");
}
