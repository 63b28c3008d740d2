//! Applications that stop, on request or for a publication.

use common::api::definitions::Stopped;
use common::assignment::BuildState;
use common::id::JobId;
use common::job::JobState;
use common::time::Span;
use pacemaker_core::command::{AbortJob, Command};
use pacemaker_core::data::backups;
use pacemaker_core::records::definitions::Definition;

use super::generators::domain;
use super::{
    DEFAULT, LIVE, begin, definition, deploy, edit, end_order, finish, manifest, processes, requests, run, serve_until,
    submit, world_with,
};
use crate::world::{Behaviour, World};

/// The number of processes of `web` and of `worker`.
fn count_processes(world: &World, workspace: &str) -> [usize; 2] {
    ["web", "worker"].map(|instance_type| processes(world, workspace, instance_type).len())
}

/// A publication that has stopped the original and waits for its backup, and the original's earlier definition.
fn begin_publication() -> (World, JobId, Definition) {
    let mut world = world_with(&manifest("keep: [data]", "", ""));
    edit(&mut world, |wanted| {
        wanted.domains.extend([domain("shop.example.com")]);
    });
    let original = definition(&world, DEFAULT);

    let publish = requests::publish(&world, DEFAULT, LIVE).unwrap();
    let job = begin(&mut world, &publish, Behaviour::Good);
    serve_until(&mut world, |world| !backups::pending_orders(&world.state).is_empty());
    assert_eq!(count_processes(&world, DEFAULT), [0, 0]);
    (world, job, original)
}

fn assert_resumed(world: &mut World, original: &Definition) {
    serve_until(world, |world| count_processes(world, DEFAULT) == [1, 1]);
    assert_eq!(definition(world, DEFAULT), *original);
    assert!(definition(world, LIVE).domains.is_empty());
    assert!(processes(world, LIVE, "worker").is_empty());
}

#[test]
fn stopped_application_fires_no_crons_until_it_is_started() {
    let mut world = world_with(&manifest("", "crons: [{runspec: '* * * * *', uri: /tick}]", ""));

    run(&mut world, |world| Ok(requests::stop(world, DEFAULT)));
    world.crons.fired.clear();
    world.run_for(61_000);

    assert_eq!(count_processes(&world, DEFAULT), [0, 0]);
    assert!(world.crons.fired.is_empty());

    run(&mut world, |world| Ok(requests::start(world, DEFAULT)));
    world.eventually("a cron fires", 61_000, |world| !world.crons.fired.is_empty());
    assert_eq!(count_processes(&world, DEFAULT), [1, 1]);
}

#[test]
fn publication_moves_the_domains_and_the_workers() {
    let (mut world, job, original) = begin_publication();

    assert_eq!(finish(&mut world, job), JobState::Succeeded);
    world.run_for(2_000);

    assert_eq!(definition(&world, LIVE).domains, original.domains);
    assert_eq!(definition(&world, DEFAULT).stopped, Some(Stopped::Background));
    assert_eq!(count_processes(&world, DEFAULT), [1, 0]);
    assert_eq!(count_processes(&world, LIVE), [1, 1]);
}

#[test]
fn original_resumes_with_its_domains_if_the_backup_or_the_restore_fails() {
    let failure = Some("the disk is full");
    for outcomes in [vec![failure], vec![None, failure]] {
        let (mut world, job, original) = begin_publication();

        for outcome in outcomes {
            let due = backups::pending_orders(&world.state).remove(0);
            end_order(&mut world, due, outcome);
        }

        assert_eq!(finish(&mut world, job), JobState::Failed);
        assert_resumed(&mut world, &original);
    }
}

#[test]
fn original_resumes_with_its_domains_if_the_publication_is_aborted() {
    let (mut world, job, original) = begin_publication();

    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();

    assert_eq!(finish(&mut world, job), JobState::Aborted);
    assert_resumed(&mut world, &original);
}

#[test]
fn only_the_platform_runs_one_off_commands_during_a_publication() {
    let (mut world, _, _) = begin_publication();
    let by_platform = requests::one_off(&world, DEFAULT);
    let by_user = requests::by_user(&world, by_platform.clone());

    let refusal = world.apply(&by_user).unwrap_err();

    assert!(refusal.message.contains("while it is published"), "{refusal}");
    submit(&mut world, &by_platform).unwrap();
}

#[test]
fn publication_does_not_stop_the_original_while_a_one_off_command_runs() {
    let mut world = world_with(&manifest("keep: [data]", "", ""));
    let command = requests::one_off(&world, DEFAULT);
    let shell = begin(&mut world, &command, Behaviour::Good);
    let end = world.now.after(Span::seconds(3600));
    let heart = world.hearts.values_mut().next().unwrap();
    heart.builds.insert((shell, false), (end, BuildState::Running));

    let publish = requests::publish(&world, DEFAULT, LIVE).unwrap();
    let job = begin(&mut world, &publish, Behaviour::Good);
    serve_until(&mut world, |world| world.job(job).steps.last().unwrap().started.is_some());
    world.run_for(1_000);

    assert_eq!(definition(&world, DEFAULT).stopped, None);
    assert_eq!(count_processes(&world, DEFAULT), [1, 1]);

    world.apply(&Command::AbortJob(AbortJob { job: shell })).unwrap();
    assert_eq!(finish(&mut world, job), JobState::Succeeded);
}

#[test]
fn aborting_a_publication_cancels_its_restore_and_keeps_the_targets_workers_stopped() {
    let with_data = manifest("keep: [data]", "", "");
    let mut world = world_with(&with_data);
    deploy(&mut world, LIVE, &with_data);
    let original = definition(&world, DEFAULT);

    let publish = requests::publish(&world, DEFAULT, LIVE).unwrap();
    let job = begin(&mut world, &publish, Behaviour::Good);
    serve_until(&mut world, |world| !backups::pending_orders(&world.state).is_empty());

    let backup = backups::pending_orders(&world.state).remove(0);
    end_order(&mut world, backup, None);
    assert!(backups::pending_orders(&world.state)[0].order.source().is_some());

    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();

    assert!(backups::pending_orders(&world.state).is_empty());
    assert_eq!(definition(&world, LIVE).stopped, Some(Stopped::Background));
    assert_resumed(&mut world, &original);
}
