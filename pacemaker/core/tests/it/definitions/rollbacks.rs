//! Rollbacks of applications with a manifest: their comparison, and crashes next to a database image.

use common::id::VersionNumber;
use common::manifest::runtime::IMAGE;

use super::{
    DEFAULT, application, definition, deploy, image_manifest, manifest, processes, requests, run, type_name,
    world_offering, world_with,
};
use crate::world::{SETTINGS, STEP, World};

/// G2
#[test]
fn rollback_after_scaling_announces_no_change_of_quantities() {
    let mut world = world_with(&manifest("", "", ""));
    deploy(&mut world, DEFAULT, &manifest("", "", ""));
    run(&mut world, |world| Ok(requests::scale(world, DEFAULT, 3)));

    let comparison = run(&mut world, |world| Ok(requests::rollback(world, DEFAULT)));

    assert_eq!(definition(&world, DEFAULT).quantities[&type_name("web")], 3);
    assert!(!format!("{comparison:?}").to_lowercase().contains("quantit"), "{comparison:#?}");
}

#[test]
fn only_a_deployment_advises_removing_quantity_from_the_manifest() {
    let mut world = world_with(&manifest("", "quantity: 2", ""));

    let deployed = deploy(&mut world, DEFAULT, &manifest("", "quantity: 1", ""));
    let rolled_back = run(&mut world, |world| Ok(requests::rollback(world, DEFAULT)));

    assert_eq!(definition(&world, DEFAULT).quantities[&type_name("web")], 2);
    assert!(format!("{deployed:?}").contains("remove `quantity`"), "{deployed:#?}");
    assert!(!format!("{rolled_back:?}").contains("remove `quantity`"), "{rolled_back:#?}");
}

fn crash(world: &mut World, instance_type: &str) {
    for (instance, _) in processes(world, DEFAULT, instance_type) {
        let node = world.state.instances()[&instance].node;
        world.hearts.get_mut(&node).unwrap().crash(instance, world.now, 2 * STEP);
    }
}

/// G5
#[test]
fn crashing_worker_is_not_rolled_back_if_a_database_image_was_down() {
    let database = format!(
        "  - name: db
    port: 5432
    public: false
    runtime: {{plugin: {IMAGE}, version: 1, parameters: {{image: 'db:1'}}}}
"
    );
    let first = image_manifest(1) + &database;
    let second = first.replace("work:", "other-work:");

    for (was_down, expected) in [(false, 1), (true, 2)] {
        let mut world = world_offering(66, IMAGE, &["1", "network"]);
        deploy(&mut world, DEFAULT, &first);
        deploy(&mut world, DEFAULT, &second);
        if was_down {
            crash(&mut world, "db");
        }

        let end = world.now.after(SETTINGS.watch_window);
        while world.now < end && application(&world, DEFAULT).current == Some(VersionNumber(2)) {
            crash(&mut world, "worker");
            world.step();
        }

        assert_eq!(application(&world, DEFAULT).current, Some(VersionNumber(expected)), "was down: {was_down}");
    }
}
