//! The cluster looks at a repository for new commits.

mod simulation;

use common::forge::verdict::Verdict;
use common::id::{ApplicationId, Generation};
use common::repository::Fetched;
use common::revision::Revision;
use common::time::Span;
use pacemaker_core::command::{Command, RecordFetch, RecordLook};
use pacemaker_core::records::repositories::{BRANCH, Watch};
use pacemaker_core::records::users::Scope;
use pacemaker_core::repositories::connection;

use super::hello;
use super::notifications::{record_alerts, subscribe, titles};
use super::notified_endings::connect;
use crate::world::World;

fn polling() -> Watch {
    Watch { polls: true, ..Watch::default() }
}

/// Records a look that has found a commit. Returns the fetch that is then pending.
fn look(world: &mut World, application: ApplicationId, began: Generation) -> Option<Generation> {
    let outcome = Ok(("c0ffee".to_owned(), Verdict::Deploy));
    let look = RecordLook { application, began, forge: None, outcome, findings: None };
    world.apply(&Command::RecordLook(look)).unwrap();
    let wanted = &connection::repository(&world.state, application).unwrap().wanted;
    wanted.get(&BRANCH).map(|fetch| fetch.asked)
}

#[test]
fn polls_repeat_a_fetch_that_got_no_commit_but_not_forever() {
    let mut world = World::new(315, 1);
    let application = world.deploy_ok(&hello(1)).application;
    connect(&mut world, application, polling());
    let mut fetches = 0;

    for _ in 0..10 {
        let began = world.state.applied();
        let Some(asked) = look(&mut world, application, began) else {
            continue;
        };
        let failed = RecordFetch {
            error: None,
            application,
            pull_request: BRANCH,
            asked,
            fetched: Fetched::default(),
            failure: Some("502 Bad Gateway".to_owned()),
        };
        world.apply(&Command::RecordFetch(failed)).unwrap();
        fetches += 1;
    }

    assert_eq!(fetches, 4);
}

#[test]
fn look_that_began_before_a_reconnection_deploys_nothing() {
    let mut world = World::new(316, 1);
    let application = world.deploy_ok(&hello(1)).application;
    connect(&mut world, application, polling());
    let began = world.state.applied();

    connect(&mut world, application, Watch { waits_for_checks: true, ..polling() });

    assert_eq!(look(&mut world, application, began), None);
}

#[test]
fn repository_that_fails_for_an_hour_is_reported() {
    let mut world = World::new(317, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let channel = subscribe(&mut world, Scope::Cluster);
    connect(&mut world, application, polling());
    let failed = RecordLook {
        application,
        began: world.state.applied(),
        forge: None,
        outcome: Err("the token has expired".to_owned()),
        findings: None,
    };
    world.apply(&Command::RecordLook(failed)).unwrap();
    let failed_at = world.now;

    world.now = failed_at.after(Span::seconds(59 * 60));
    record_alerts(&mut world);
    assert!(titles(&world, channel).is_empty());
    world.now = failed_at.after(Span::seconds(61 * 60));
    record_alerts(&mut world);

    assert_eq!(titles(&world, channel), ["could not read its repository for an hour"]);
}

#[test]
fn polls_never_retry_a_broken_commit() {
    let mut world = World::new(318, 1);
    let application = world.deploy_ok(&hello(1)).application;
    connect(&mut world, application, polling());
    let began = world.state.applied();
    let revision =
        Revision { commit: "c0ffee".to_owned(), author: String::new(), subject: String::new(), is_changed: false };
    let failed = RecordFetch {
        error: None,
        application,
        pull_request: BRANCH,
        asked: look(&mut world, application, began).unwrap(),
        fetched: Fetched { revision: Some(revision), ..Fetched::default() },
        failure: Some("the build failed".to_owned()),
    };

    world.apply(&Command::RecordFetch(failed)).unwrap();

    let began = world.state.applied();
    assert_eq!(look(&mut world, application, began), None);
}
