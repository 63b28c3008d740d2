//! Applications whose first page leads to an installer.

use common::api::rules::RuleChange;
use common::id::VersionNumber;
use common::job::JobState;
use pacemaker_core::command::{ChangeRule, Command, RecordInstaller};
use pacemaker_views::routes::table;

use super::{DEFAULT, application, begin, finish, manifest, requests, serve_until};
use crate::world::{Behaviour, World};

fn is_public(world: &World) -> bool {
    let routes = table::routes(&world.state).routes;
    routes.values().any(|route| !route.backends.is_empty() && route.rules.restrictions.guards.is_empty())
}

/// Deploys a first release with an installer, and checks after every step that no stranger reaches it.
fn closed_world(web: &str) -> World {
    let mut world = World::new(66, 1);
    world.has_installers = true;
    let command = requests::deploy(&mut world, DEFAULT, &manifest("", web, "")).unwrap();
    let command = requests::by_user(&world, command);
    let job = begin(&mut world, &command, Behaviour::Good);

    serve_until(&mut world, |world| {
        assert!(!is_public(world));
        world.job(job).state.is_final()
    });
    assert_eq!(finish(&mut world, job), JobState::Succeeded);
    world
}

fn record(world: &World, release: u64, is_found: bool) -> Command {
    let application = application(world, DEFAULT).id;
    Command::RecordInstaller(RecordInstaller { application, release: VersionNumber(release), is_found })
}

#[test]
fn site_is_never_public_before_it_is_installed() {
    for web in ["", "exclusive: true"] {
        let mut world = closed_world(web);

        let of_other_release = world.apply(&record(&world, 2, false));
        assert!(of_other_release.is_err() && !is_public(&world));
        world.apply(&record(&world, 1, false)).unwrap();

        assert!(is_public(&world));
    }
}

#[test]
fn site_that_a_user_has_opened_is_not_closed_again() {
    let mut world = closed_world("");
    let application = application(&world, DEFAULT).id;

    world.apply(&Command::ChangeRule(ChangeRule { application, change: RuleChange::Login { is_on: false } })).unwrap();
    let closing = world.apply(&record(&world, 1, true));

    assert!(closing.is_err() && is_public(&world));
}
