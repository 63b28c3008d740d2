//! Files that are not kept yet reach the nightly and the final backup, and the backup before release commands.

use common::application::keep::{self, KeptPath};
use common::application::written::{DISPOSABLE_PATHS, WrittenData};
use common::job::{JobState, StepName};
use common::time::Span;
use pacemaker_core::command::{AbortJob, Command, DeleteApplication, KeepAndDelete, RejectionCode};
use pacemaker_core::data::backups;
use pacemaker_core::lookups::kept_paths::due_search;
use pacemaker_core::records::settings::Value;
use pacemaker_views::data::backups::nightly::due_nightly;
use pacemaker_views::definition::dropped_files::{CheckedChange, FileDecision, WrittenByInstance};
use pacemaker_views::definition::found_files::due_tonight;

use super::points::{return_to, shop, shop_manifest};
use super::{
    DEFAULT, application, begin, definition, deploy, finish, manifest, processes, requests, run, serve_until,
    world_with,
};
use crate::world::{Behaviour, World};

const DATA: [&str; 3] = ["uploads", "db.sqlite3", "secret.key"];

fn paths(texts: &[&str]) -> Vec<KeptPath> {
    texts.iter().map(|text| KeptPath::try_from((*text).to_owned()).unwrap()).collect()
}

fn cluster() -> World {
    world_with(&manifest("", "", ""))
}

/// The decision if `web` has written files that are safe to keep, and others that are not.
fn decide(change: &CheckedChange<'_>, safe: &[&str], others: &[&str]) -> FileDecision {
    let (web, node) = change.searched_instances()[0];

    let written = WrittenData { irreplaceable: paths(&[safe, others].concat()), ..WrittenData::default() };
    change.decide(&WrittenByInstance::from([(web, written)]), vec![(web, node, Some(paths(safe)))])
}

fn plan(world: &World, safe: &[&str], others: &[&str]) -> FileDecision {
    decide(&CheckedChange::of_deletion(&world.state, application(world, DEFAULT).id).unwrap(), safe, others)
}

fn deletion(world: &World) -> Command {
    let FileDecision::KeepInPlace(keep) = plan(world, &DATA, &[]) else { panic!("the files are not kept") };
    Command::KeepAndDelete(KeepAndDelete(keep))
}

fn refusal(world: &World, safe: &[&str], others: &[&str]) -> String {
    let FileDecision::Stop(question) = plan(world, safe, others) else { panic!("the deletion is not refused") };
    question.text
}

fn nightly_keeping(world: &World) -> Command {
    let change = CheckedChange::of_nightly_backup(&world.state, application(world, DEFAULT).id).unwrap();
    let FileDecision::KeepInPlace(keep) = decide(&change, &DATA, &["settings.ini"]) else { panic!("nothing is kept") };
    Command::KeepInPlace(keep)
}

/// True if the live processes have been told to carry the files over.
fn has_carried_over(world: &World) -> bool {
    world
        .hearts
        .values()
        .flat_map(|heart| heart.processes.values())
        .filter(|process| process.is_alive)
        .all(|process| process.assigned.keep.as_ref().is_some_and(|assigned| assigned.carried == paths(&DATA)))
}

/// S3
#[test]
fn undelete_restores_the_files_that_were_not_kept_before_the_deletion() {
    let mut world = cluster();
    let before = processes(&world, DEFAULT, "web");
    let command = deletion(&world);

    let job = begin(&mut world, &command, Behaviour::Good);
    serve_until(&mut world, |world| !backups::pending_orders(&world.state).is_empty());
    let after = processes(&world, DEFAULT, "web");
    assert!(after.len() == 1 && after.is_disjoint(&before) && has_carried_over(&world), "{after:?}");
    assert_eq!(finish(&mut world, job), JobState::Succeeded);

    let command = requests::undelete(&world, DEFAULT).unwrap();
    let job = begin(&mut world, &command, Behaviour::Good);
    serve_until(&mut world, |world| !backups::pending_orders(&world.state).is_empty());
    let restore = backups::pending_orders(&world.state).remove(0);

    assert!(restore.service.as_str() == keep::SERVICE && restore.order.replaces_data());
    assert_eq!(finish(&mut world, job), JobState::Succeeded);
    assert!(paths(&DATA).iter().all(|path| path.is_in(definition(&world, DEFAULT).kept_paths())));
}

#[test]
fn nothing_is_deleted_if_keeping_fails_or_is_aborted() {
    let mut failing = cluster();
    let mut aborted = cluster();

    let command = deletion(&failing);
    let failing_job = begin(&mut failing, &command, Behaviour::FailsToStart);
    let command = deletion(&aborted);
    let aborted_job = begin(&mut aborted, &command, Behaviour::Good);
    aborted.apply(&Command::AbortJob(AbortJob { job: aborted_job })).unwrap();

    assert_eq!(finish(&mut failing, failing_job), JobState::Failed);
    assert_ne!(failing.job(failing_job).failure.as_ref().unwrap().step, StepName::BackUp);
    assert_eq!(aborted.job(aborted_job).state, JobState::Aborted);
    for world in [&failing, &aborted] {
        assert!(application(world, DEFAULT).current.is_some());
    }
    // The heart still reports the files, so it has not carried them over.
    assert!(refusal(&aborted, &DATA, &[]).contains("when their instance starts"));
}

#[test]
fn deletion_stops_for_a_file_that_is_not_safe_to_keep_until_it_is_disposable() {
    let mut world = cluster();

    let reason = refusal(&world, &DATA, &["settings.ini"]);
    let value = Value::Plain("settings.ini".to_owned());
    run(&mut world, |_| Ok(requests::env(DEFAULT, DISPOSABLE_PATHS, Some(value))));

    assert!(reason.contains("`pm keep hello settings.ini`") && !reason.contains("uploads"), "{reason}");
    assert!(matches!(plan(&world, &DATA, &["settings.ini"]), FileDecision::KeepInPlace(_)));
    assert_eq!(plan(&world, &[], &["settings.ini"]), FileDecision::Continue);
}

#[test]
fn stopped_application_is_deleted_only_if_it_has_no_found_files() {
    let mut world = cluster();
    let outdated = deletion(&world);

    run(&mut world, |world| Ok(requests::stop(world, DEFAULT)));

    assert!(refusal(&world, &DATA, &[]).contains("start the application"));
    assert_eq!(world.apply(&outdated).unwrap_err().code, RejectionCode::Stale);
    assert_eq!(plan(&world, &[], &[]), FileDecision::Continue);
}

#[test]
fn unchanged_database_that_cannot_be_kept_first_stops_scaling() {
    let running = cluster();
    let mut stopped = cluster();
    run(&mut stopped, |world| Ok(requests::stop(world, DEFAULT)));
    let database = paths(&["db.sqlite3"]);

    for (world, keepable, too_large) in [(&stopped, database.clone(), Vec::new()), (&running, Vec::new(), database)] {
        let quantities = [("web".parse().unwrap(), 2)].into();
        let change = CheckedChange::of_scaling(&world.state, application(world, DEFAULT).id, &quantities).unwrap();
        let (web, node) = change.searched_instances()[0];
        let written = WrittenByInstance::from([(web, WrittenData { too_large, ..WrittenData::default() })]);

        let decision = change.decide(&written, vec![(web, node, Some(keepable))]);

        assert!(matches!(decision, FileDecision::Stop(_)), "{decision:?}");
    }
}

#[test]
fn release_commands_wait_for_a_backup_of_the_files_that_their_deployment_finds() {
    let mut world = cluster();
    world.orders_release_backups = true;
    let request = requests::upload(&mut world, DEFAULT, &manifest("release: {commands: [migrate]}", "", ""));
    let command = requests::derive_unobserved(&world, &request);

    let job = begin(&mut world, &command, Behaviour::Good);
    serve_until(&mut world, |world| due_search(&world.state, job).is_some());
    world.answer_searches(Some(&paths(&DATA)));
    serve_until(&mut world, |world| !backups::pending_orders(&world.state).is_empty());

    let has_migrated = world.job(job).steps.iter().any(|step| step.name == StepName::Release && step.started.is_some());
    assert!(!has_migrated && has_carried_over(&world));
    assert_eq!(backups::pending_orders(&world.state)[0].service.as_str(), keep::SERVICE);
    assert_eq!(finish(&mut world, job), JobState::Succeeded);
}

#[test]
fn job_that_declines_its_backup_makes_none_of_the_files_that_it_finds() {
    let mut world = cluster();
    world.orders_release_backups = true;
    let request = requests::upload(&mut world, DEFAULT, &manifest("release: {commands: [migrate]}", "", ""));
    let command = requests::derive_unobserved(&world, &request).with_key("deployment").without_backup();

    let job = begin(&mut world, &command, Behaviour::Good);
    serve_until(&mut world, |world| due_search(&world.state, job).is_some());
    world.answer_searches(Some(&paths(&DATA)));

    assert_eq!(finish(&mut world, job), JobState::Succeeded);
    let application = application(&world, DEFAULT);
    assert_eq!(application.keep, paths(&DATA));
    assert!(application.backups.values().all(|backups| backups.orders == 0), "{:#?}", application.backups);
}

#[test]
fn files_that_were_found_after_a_point_stay_kept_at_that_point() {
    let mut world = shop();
    deploy(&mut world, DEFAULT, &shop_manifest("crons: [{runspec: '* * * * *', uri: /wipe}]"));
    let change = CheckedChange::of_nightly_backup(&world.state, application(&world, DEFAULT).id).unwrap();
    let FileDecision::KeepInPlace(keep) = decide(&change, &["db.sqlite3"], &[]) else { panic!("nothing is kept") };
    let job = begin(&mut world, &Command::KeepInPlace(keep), Behaviour::Good);
    assert_eq!(finish(&mut world, job), JobState::Succeeded);

    let comparison = run(&mut world, |world| Ok(return_to(world, 1, false)));

    assert!(!comparison.iter().any(|effect| effect.text.contains("no longer keeps")), "{comparison:#?}");
    assert!(application(&world, DEFAULT).current_version().unwrap().spec.persists("db.sqlite3"));
    assert_eq!(application(&world, DEFAULT).keep, paths(&["db.sqlite3"]));
}

#[test]
fn repeated_deletion_gets_the_same_job_although_it_finds_no_files() {
    let mut world = cluster();
    let repetition = Command::DeleteApplication(DeleteApplication { application: application(&world, DEFAULT).id });
    let first = deletion(&world);

    let outcomes = [first, repetition].map(|command| world.apply(&command.with_key("deletion")).unwrap());

    assert_eq!(outcomes[0], outcomes[1]);
}

/// S3
#[test]
fn nightly_keeping_restarts_the_same_instances_without_a_release_and_is_followed_by_a_backup() {
    let mut world = cluster();
    let id = application(&world, DEFAULT).id;
    let release = application(&world, DEFAULT).current;
    let (instance, pid) = processes(&world, DEFAULT, "web").pop_first().unwrap();
    let command = nightly_keeping(&world);

    let job = begin(&mut world, &command, Behaviour::Good);
    let later = world.now.after(Span::seconds(3_600));
    assert!(due_nightly(&world.state, later, 0).is_empty(), "a backup must wait for the files");
    assert_eq!(finish(&mut world, job), JobState::Succeeded);

    let (same_instance, new_pid) = processes(&world, DEFAULT, "web").pop_first().unwrap();
    assert!(same_instance == instance && new_pid != pid && has_carried_over(&world));
    assert_eq!(application(&world, DEFAULT).current, release);
    let due = due_nightly(&world.state, later, 0);
    assert!(matches!(due.as_slice(), [(owner, service)] if *owner == id && service.as_str() == keep::SERVICE));
}

#[test]
fn files_are_searched_in_one_hour_of_the_night_unless_a_type_has_several_instances() {
    let due_hours = |world: &World| {
        let times = (1..=24).map(|hour| world.now.after(Span::seconds(hour * 3_600)));
        let due_times = times.filter(|time| !due_tonight(&world.state, *time, 0).is_empty());
        Vec::from_iter(due_times.map(|time| time.0 / 3_600_000 % 24))
    };

    let single = due_hours(&cluster());
    let several = due_hours(&world_with(&manifest("", "quantity: 2", "")));

    assert!(matches!(single.as_slice(), [0..=4]), "{single:?}");
    assert!(several.is_empty(), "{several:?}");
}
