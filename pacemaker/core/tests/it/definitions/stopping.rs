//! Applications that stop, on request or for a publication.

use common::api::definitions::Stopped;
use common::id::JobId;
use common::job::JobState;
use pacemaker_core::command::{AbortJob, Command};
use pacemaker_core::records::definitions::Definition;

use super::generators::domain;
use super::{
    DEFAULT, LIVE, begin, definition, edit, end_order, finish, manifest, processes, requests, run,
    serve_until, world_with,
};
use crate::world::{Behaviour, World};

/// The number of processes of `web` and of `worker`.
fn running(world: &World, workspace: &str) -> [usize; 2] {
    ["web", "worker"].map(|of| processes(world, workspace, of).len())
}

/// A publication that has stopped the original and waits for its backup, and the original's earlier definition.
fn publishing() -> (World, JobId, Definition) {
    let mut world = world_with(&manifest("keep: [data]", "", ""));
    edit(&mut world, |wanted| {
        wanted.domains.extend([domain("shop.example.com")]);
    });
    let original = definition(&world, DEFAULT);
    let publish = requests::publish(&world, DEFAULT, LIVE).unwrap();
    let job = begin(&mut world, &publish, Behaviour::Good);
    serve_until(&mut world, |world| !world.state.wanted_backups().is_empty());
    assert_eq!(running(&world, DEFAULT), [0, 0]);
    (world, job, original)
}

fn assert_resumed(world: &mut World, original: &Definition) {
    serve_until(world, |world| running(world, DEFAULT) == [1, 1]);
    assert_eq!(definition(world, DEFAULT), *original);
    assert!(definition(world, LIVE).domains.is_empty());
    assert!(processes(world, LIVE, "worker").is_empty());
}

#[test]
fn stopped_application_fires_no_crons_until_it_is_started() {
    let mut world = world_with(&manifest(
        "",
        "crons: [{runspec: '* * * * *', uri: /tick}]",
        "",
    ));

    run(&mut world, |world| Ok(requests::stop(world, DEFAULT)));
    world.crons.fired.clear();
    world.run_for(61_000);

    assert_eq!(running(&world, DEFAULT), [0, 0]);
    assert!(world.crons.fired.is_empty());
    run(&mut world, |world| Ok(requests::start(world, DEFAULT)));
    world.eventually("a cron fires", 61_000, |world| {
        !world.crons.fired.is_empty()
    });
    assert_eq!(running(&world, DEFAULT), [1, 1]);
}

#[test]
fn publication_moves_the_domains_and_the_workers() {
    let (mut world, job, original) = publishing();

    assert_eq!(finish(&mut world, job), JobState::Succeeded);
    world.run_for(2_000);

    assert_eq!(definition(&world, LIVE).domains, original.domains);
    assert_eq!(
        definition(&world, DEFAULT).stopped,
        Some(Stopped::Background)
    );
    assert_eq!(running(&world, DEFAULT), [1, 0]);
    assert_eq!(running(&world, LIVE), [1, 1]);
}

#[test]
fn original_resumes_with_its_domains_if_the_backup_or_the_restore_fails() {
    let failure = Some("the disk is full");
    for outcomes in [vec![failure], vec![None, failure]] {
        let (mut world, job, original) = publishing();

        for outcome in outcomes {
            let due = world.state.wanted_backups().remove(0);
            end_order(&mut world, due, outcome);
        }

        assert_eq!(finish(&mut world, job), JobState::Failed);
        assert_resumed(&mut world, &original);
    }
}

#[test]
fn original_resumes_with_its_domains_if_the_publication_is_aborted() {
    let (mut world, job, original) = publishing();

    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();

    assert_eq!(finish(&mut world, job), JobState::Aborted);
    assert_resumed(&mut world, &original);
}
