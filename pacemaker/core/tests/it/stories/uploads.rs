//! The key `buffer_uploads`: its way to the routers, and the advice to set it.

use common::application::VersionSpec;
use common::id::ApplicationId;

use super::hello;
use crate::world::World;

const ADVICE: &str = "`pm set hello --type web buffer_uploads=true`";

fn buffering() -> VersionSpec {
    let mut spec = hello(1);
    spec.instance_types[0].rules.buffers_uploads = true;
    spec
}

/// The lines of `pm why` while the router reports two slow uploads for each instance.
fn explain_slow_uploads(world: &mut World, application: ApplicationId) -> String {
    for router in world.reports.routers.values_mut() {
        router.report.slow_uploads = world.state.instances().keys().map(|instance| (*instance, 2)).collect();
    }
    world.explain(application).lines.join("\n")
}

/// G6
#[test]
fn why_advises_the_key_until_the_routers_have_it() {
    let mut world = World::new(81, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let is_buffered = |world: &World| {
        world.routers.values().flat_map(|router| router.table.routes.values()).any(|route| route.buffers_uploads)
    };

    let lines = explain_slow_uploads(&mut world, application);
    assert!(lines.contains("2 slow uploads have") && lines.contains(ADVICE), "{lines}");
    assert!(!is_buffered(&world));

    world.deploy_ok(&buffering());
    let lines = explain_slow_uploads(&mut world, application);
    assert!(!lines.contains("upload"), "{lines}");
    assert!(is_buffered(&world));
}
