//! Whether a published application runs the package of its original, or builds its own.

use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_views::deployment::CodeSource;
use pacemaker_views::releases::source;

use super::{DEFAULT, LIVE, application, begin, deploy, manifest, requests, run, world_with};
use crate::world::{Behaviour, World};

/// The ways to take the application from `DEFAULT` to `LIVE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Publication {
    CodeOnly,
    WithSettings,
    WithData,
}

const PUBLICATIONS: [Publication; 3] = [Publication::CodeOnly, Publication::WithSettings, Publication::WithData];

fn with_build() -> String {
    manifest("prepare: {commands: [{plugin: paasmaker.prepare.shell, parameters: {commands: [make]}}]}", "", "")
}

fn plain(text: &str) -> Value {
    Value::Plain(text.to_owned())
}

fn set_url(world: &mut World, workspace: &str, value: Value) {
    run(world, |_| Ok(requests::env(workspace, "API_URL", Some(value))));
}

/// A cluster in which `DEFAULT` was built with this value of `API_URL`.
fn world_built_with(value: Value) -> World {
    let mut world = world_with(&with_build());
    set_url(&mut world, DEFAULT, value);
    deploy(&mut world, DEFAULT, &with_build());
    world
}

/// Publishes the application. True if both workspaces then run the same package.
fn publishes_same_package(world: &mut World, publication: Publication) -> bool {
    let id = application(world, DEFAULT).id;
    let content = source::deployed(&world.state, id).unwrap();
    let command = match publication {
        Publication::CodeOnly => {
            requests::derive(world, &requests::deployment(LIVE, content, CodeSource::Promotion(id)))
        }
        Publication::WithSettings => {
            requests::derive(world, &requests::deployment(LIVE, content, CodeSource::PromotionWithSettings(id)))
        }
        Publication::WithData => requests::publish(world, DEFAULT, LIVE),
    };
    run(world, |_| command);

    let [original, copy] =
        [DEFAULT, LIVE].map(|workspace| application(world, workspace).current_version().unwrap().package.clone());
    original.unwrap() == copy.unwrap()
}

#[test]
fn code_is_built_again_only_if_a_variable_has_another_value() {
    let secret = |text: &str| Value::Secret(Sealed(text.to_owned()));
    let cases = [
        (plain("staging"), plain("live"), false),
        (secret("0a"), secret("0b"), false),
        (plain("${{app.url}}"), plain("${{app.url}}"), false),
        (plain("shared"), plain("shared"), true),
        (secret("0a"), secret("0a"), true),
    ];

    for (staging, live, is_same) in cases {
        for publication in PUBLICATIONS {
            let mut world = world_built_with(staging.clone());
            set_url(&mut world, LIVE, live.clone());

            assert_eq!(publishes_same_package(&mut world, publication), is_same, "{publication:?} with {live:?}");
        }
    }
}

#[test]
fn variable_that_the_target_lacks_needs_a_build_unless_it_is_copied() {
    for publication in PUBLICATIONS {
        let mut world = world_built_with(plain("staging"));

        let is_same = publishes_same_package(&mut world, publication);

        assert_eq!(is_same, publication != Publication::CodeOnly, "{publication:?}");
    }
}

#[test]
fn value_from_the_time_of_the_build_counts_although_it_was_changed_since() {
    for publication in PUBLICATIONS {
        let mut world = world_built_with(plain("staging"));
        set_url(&mut world, DEFAULT, plain("live"));
        set_url(&mut world, LIVE, plain("live"));

        assert!(!publishes_same_package(&mut world, publication), "{publication:?}");
    }
}

#[test]
fn workers_of_the_target_keep_running_until_the_code_is_built() {
    let mut world = world_built_with(plain("staging"));
    set_url(&mut world, LIVE, plain("live"));
    deploy(&mut world, LIVE, &with_build());
    let command = requests::publish(&world, DEFAULT, LIVE).unwrap();

    begin(&mut world, &command, Behaviour::Good);

    assert_eq!(application(&world, LIVE).stopped, None);
    world.eventually("the workers stop for the copy", 60_000, |world| application(world, LIVE).stopped.is_some());
    assert!(application(&world, LIVE).versions.values().next_back().unwrap().package.is_some());
}
