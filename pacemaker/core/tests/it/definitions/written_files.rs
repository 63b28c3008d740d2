//! The rule for written files: which applications follow it, what their jobs keep, and what stops a deployment.

use common::application::keep::{self, KeptPath};
use common::application::written::{DISPOSABLE_PATHS, WRITTEN_FILES, WrittenData};
use common::job::JobState;
use common::manifest::runtime::IMAGE;
use pacemaker_core::command::{Command, Outcome, Restart};
use pacemaker_core::lookups::kept_paths::due_search;
use pacemaker_core::records::settings::Value;
use pacemaker_views::definition::baseline::apply_next;
use pacemaker_views::definition::dropped_files::CheckedChange;
use pacemaker_views::kept_paths::written::WrittenFilesRule;

use super::{DEFAULT, application, begin, definition, finish, manifest, requests, serve_until, world_offering};
use crate::world::{Behaviour, World};

/// The variables by which format 7 chose the rule.
const FORMAT_7: &str = "env: {PAASMAKER_PLAN: '2', PAASMAKER_RULES: '3'}";

fn paths(texts: &[&str]) -> Vec<KeptPath> {
    texts.iter().map(|text| KeptPath::try_from((*text).to_owned()).unwrap()).collect()
}

/// Uploads, which are safe to keep, and a changed file of the release, which is not.
fn written() -> WrittenData {
    WrittenData {
        keepable: paths(&["uploads"]),
        irreplaceable: paths(&["settings.ini", "uploads"]),
        unlinkable: Vec::new(),
    }
}

/// A deployment that the cluster does not observe.
fn deployment(world: &mut World, web: &str) -> Command {
    let request = requests::upload(world, DEFAULT, &manifest("", web, ""));
    requests::derive_unobserved(world, &request)
}

/// Runs a job whose search finds nothing.
fn run(world: &mut World, command: &Command) {
    let job = begin(world, command, Behaviour::Good);
    assert_eq!(finish(world, job), JobState::Succeeded);
}

/// Runs a job whose search finds the written files.
fn run_with_files(world: &mut World, command: &Command) {
    let job = begin(world, command, Behaviour::Good);
    serve_until(world, |world| due_search(&world.state, job).is_some() || world.job(job).state.is_final());

    let rule = WrittenFilesRule::of_job(&world.state, job);
    let found = rule.map(|rule| rule.paths_to_keep(Vec::new(), &written())).unwrap_or_default();
    world.answer_searches(Some(&found));
    assert_eq!(finish(world, job), JobState::Succeeded);
}

fn cluster(web: &str) -> World {
    let mut world = world_offering(129, IMAGE, &["1", "network"]);
    let command = deployment(&mut world, web);
    run(&mut world, &command);
    world
}

fn set(name: &str, value: &str) -> Command {
    requests::env(DEFAULT, name, Some(Value::Plain(value.to_owned())))
}

fn kept_paths(world: &World) -> String {
    keep::describe(definition(world, DEFAULT).kept_paths())
}

/// The reason why the next deployment would be refused; none if it would begin.
fn refusal(world: &mut World, web: &str) -> Option<String> {
    let command = deployment(world, web);
    question(world, &command, &written())
}

/// The question about the files that a command would drop.
fn question(world: &World, command: &Command, written: &WrittenData) -> Option<String> {
    let mut after = world.state.clone();
    let Ok(Outcome::Job { job, .. }) = apply_next(&mut after, command, world.now) else {
        panic!("the command began no job");
    };

    let checked = CheckedChange::of_job(&after, job)?;
    let found = checked.rule.paths_to_keep(Vec::new(), written);
    let results = checked.searched_instances().into_iter().map(|(id, node)| (id, node, Some(found.clone())));
    checked.question(std::slice::from_ref(written), results.collect()).map(|question| question.text)
}

/// S5
#[test]
fn every_application_keeps_its_uploads_and_stops_unless_it_chooses_a_warning() {
    for (web, choice, has_rule) in
        [("", None, true), ("", Some("keep"), true), ("", Some("warn"), false), (FORMAT_7, None, true)]
    {
        let mut world = cluster(web);
        if let Some(choice) = choice {
            run(&mut world, &set(WRITTEN_FILES, choice));
        }

        let is_refused = refusal(&mut world, web).is_some();
        run_with_files(&mut world, &set("COLOR", "blue"));

        assert_eq!(is_refused, has_rule, "{web} {choice:?}");
        assert_eq!(kept_paths(&world), if has_rule { "`uploads`" } else { "" }, "{web} {choice:?}");
    }
}

#[test]
fn change_that_chooses_the_rule_already_keeps_the_files() {
    let mut world = cluster("env: {PAASMAKER_WRITTEN_FILES: warn}");

    run_with_files(&mut world, &set(WRITTEN_FILES, "keep"));

    assert_eq!(kept_paths(&world), "`uploads`");
}

#[test]
fn refusal_has_both_commands_and_ends_with_the_decision_to_drop() {
    let mut world = cluster("");
    run(&mut world, &set(DISPOSABLE_PATHS, "thumbs"));

    let reason = refusal(&mut world, "").unwrap();
    run(&mut world, &set(DISPOSABLE_PATHS, "thumbs,settings.ini"));

    assert!(reason.contains("`pm keep hello settings.ini`"), "{reason}");
    assert!(reason.contains("`pm env set hello PAASMAKER_DISPOSABLE_PATHS=thumbs,settings.ini`"), "{reason}");
    assert_eq!(refusal(&mut world, ""), None);
}

#[test]
fn restart_and_change_of_settings_need_a_decision_unless_they_are_the_decision() {
    let world = cluster("");
    let restart = Command::Restart(Restart { application: application(&world, DEFAULT).id });

    let commands = [restart, set("COLOR", "blue"), set(DISPOSABLE_PATHS, "settings.ini"), set(WRITTEN_FILES, "warn")];
    let are_refused = commands.map(|command| question(&world, &command, &written()).is_some());

    assert_eq!(are_refused, [true, true, false, false]);
}

#[test]
fn advised_commands_do_not_drop_the_uploads_of_an_application_that_only_now_chooses_the_rule() {
    let world = cluster("env: {PAASMAKER_WRITTEN_FILES: warn}");

    let text = question(&world, &set(WRITTEN_FILES, "keep"), &written()).unwrap();

    assert!(text.contains("`pm keep hello settings.ini uploads`"), "{text}");
    assert!(text.contains("=settings.ini PAASMAKER_WRITTEN_FILES=keep`"), "{text}");
}

#[test]
fn keeping_is_not_advised_for_a_file_that_a_link_would_break() {
    let world = cluster("");
    let files = paths(&["config.php"]);
    let written = WrittenData { keepable: Vec::new(), irreplaceable: files.clone(), unlinkable: files };

    let text = question(&world, &set("COLOR", "blue"), &written).unwrap();

    assert!(text.contains("would break `config.php`") && !text.contains("pm keep"), "{text}");
}

#[test]
fn uploads_of_several_instances_need_a_decision() {
    let web = "quantity: 2";
    let mut world = cluster(web);

    let reason = refusal(&mut world, web).unwrap();

    assert!(reason.contains("`pm keep hello settings.ini uploads`"), "{reason}");
}

#[test]
fn rollback_keeps_what_is_safe_and_does_not_stop_for_the_rest() {
    let mut world = cluster("");
    let second = deployment(&mut world, "");
    run(&mut world, &second);
    let rollback = requests::rollback(&world, DEFAULT);

    run_with_files(&mut world, &rollback);

    assert_eq!(kept_paths(&world), "`uploads`");
}
