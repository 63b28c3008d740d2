//! The rule for written files: what jobs keep, what other changes keep first, what stops them, and what is announced.

use common::application::keep::{self, KeptPath};
use common::application::written::{DISPOSABLE_PATHS, RetainedData, WrittenData};
use common::id::{InstanceId, NodeId};
use common::job::JobState;
use common::manifest::runtime::IMAGE;
use pacemaker_core::command::{Autoscale, Command, DrainNode, Restart};
use pacemaker_core::lookups::kept_paths::due_search;
use pacemaker_core::records::settings::Value;
use pacemaker_views::definition::baseline::apply_next;
use pacemaker_views::definition::dropped_files::{CheckedChange, FileDecision, WrittenByInstance};
use pacemaker_views::kept_paths::written::WrittenFilesRule;
use pacemaker_views::notifications::set_aside::set_aside_alerts;
use pacemaker_views::scaling::autoscale::respecting_files;

use super::{
    DEFAULT, LIVE, add_workspaces, application, begin, definition, finish, manifest, requests, serve_until,
    world_offering,
};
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
        ..WrittenData::default()
    }
}

/// Only files that are safe to keep.
fn uploads() -> WrittenData {
    WrittenData { keepable: paths(&["uploads"]), irreplaceable: paths(&["uploads"]), ..WrittenData::default() }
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

/// The decision for a command if the instances on the node of the first instance have written the same files.
fn decision(world: &World, command: &Command, written: &WrittenData) -> FileDecision {
    let mut after = world.state.clone();
    let outcome = apply_next(&mut after, command, world.now).unwrap();

    let changes = CheckedChange::of_command(&world.state, &after, command, &outcome);
    let Some(change) = changes.first() else { return FileDecision::Continue };
    let (_, first_node) = first_instance(world);
    let writers = change.replaced_instances().into_iter().filter(|(_, node)| *node == first_node);
    let written: WrittenByInstance = writers.map(|(id, _)| (id, written.clone())).collect();
    let results = change.searched_instances().into_iter().map(|(id, node)| (id, node, Some(Vec::new())));
    change.decide(&written, results.collect())
}

/// The question about the files that a command would drop.
fn question(world: &World, command: &Command, written: &WrittenData) -> Option<String> {
    if let FileDecision::Stop(question) = decision(world, command, written) { Some(question.text) } else { None }
}

/// The first instance of the current release, and its node.
fn first_instance(world: &World) -> (InstanceId, NodeId) {
    let current = application(world, DEFAULT).current_version().unwrap();
    world.state.instances_of(current).map(|instance| (instance.id, instance.node)).next().unwrap()
}

/// S5
#[test]
fn every_application_keeps_its_uploads_and_stops_whatever_its_variables_say() {
    for web in ["", "env: {PAASMAKER_WRITTEN_FILES: warn}", FORMAT_7] {
        let mut world = cluster(web);

        let is_refused = refusal(&mut world, web).is_some();
        run_with_files(&mut world, &set("COLOR", "blue"));

        assert!(is_refused, "{web}");
        assert_eq!(kept_paths(&world), "`uploads`", "{web}");
    }
}

/// S4
#[test]
fn scaling_waits_for_a_release_that_keeps_the_files() {
    for quantity in [0, 2] {
        let mut world = cluster("");
        let scale = requests::scale(&world, DEFAULT, quantity);

        let FileDecision::KeepFirst(keep) = decision(&world, &scale, &uploads()) else {
            panic!("scaling to {quantity} keeps nothing");
        };
        let job = begin(&mut world, &Command::KeepPaths(keep), Behaviour::Good);
        assert_eq!(decision(&world, &scale, &uploads()), FileDecision::Wait(job));
        assert_eq!(finish(&mut world, job), JobState::Succeeded);

        assert_eq!(kept_paths(&world), "`uploads`");
        assert_eq!(decision(&world, &scale, &uploads()), FileDecision::Continue);
    }
}

#[test]
fn scaling_and_publishing_keep_what_is_safe_stop_for_the_rest_and_ignore_caches() {
    let mut world = cluster("");
    add_workspaces(&mut world);

    for command in [requests::scale(&world, DEFAULT, 2), requests::publish(&world, DEFAULT, LIVE).unwrap()] {
        assert!(matches!(decision(&world, &command, &uploads()), FileDecision::KeepFirst(_)));
        assert!(question(&world, &command, &written()).unwrap().contains("`pm keep hello settings.ini`"));
        assert_eq!(decision(&world, &command, &WrittenData::default()), FileDecision::Continue);
    }
}

#[test]
fn drain_keeps_the_files_first_if_the_instance_can_move() {
    for (nodes, keeps_first) in [(1, false), (2, true)] {
        let mut world = World::new(129, nodes);
        let command = deployment(&mut world, "");
        run(&mut world, &command);
        let (_, node) = first_instance(&world);

        let decided = decision(&world, &Command::DrainNode(DrainNode { node }), &uploads());

        assert_eq!(matches!(decided, FileDecision::KeepFirst(_)), keeps_first, "{decided:?}");
    }
}

#[test]
fn automatic_scaling_holds_its_quantity_for_files_that_need_a_decision() {
    let mut world = cluster("");
    let instances = world.reports.hearts.values_mut().flat_map(|heart| &mut heart.report.instances);
    for usage in instances.flat_map(|report| &mut report.usage) {
        usage.written = written();
    }
    let shop = application(&world, DEFAULT);
    let wanted = Autoscale {
        application: shop.id,
        version: shop.current.unwrap(),
        instance_type: "web".parse().unwrap(),
        quantity: 2,
        reason: "it is busy".to_owned(),
        limit: None,
    };

    let Some(Command::Autoscale(held)) = respecting_files(&world.state, wanted, &world.reports) else {
        panic!("the limit is not recorded");
    };

    assert_eq!(held.quantity, 1);
    assert!(held.limit.unwrap().contains("kept or declared disposable"));
}

#[test]
fn files_that_were_set_aside_are_announced_unless_they_are_disposable() {
    let mut world = cluster("env: {PAASMAKER_DISPOSABLE_PATHS: thumbs}");
    let (_, node) = first_instance(&world);
    let retained = RetainedData {
        application: application(&world, DEFAULT).id,
        instance: InstanceId(77),
        paths: paths(&["settings.ini", "thumbs"]),
    };
    world.reports.hearts.get_mut(&node).unwrap().report.retained = vec![retained];

    let alerts = set_aside_alerts(&world.state, &world.reports);

    assert_eq!(alerts.len(), 1);
    assert!(alerts[0].notification.text.contains("`pm keep hello settings.ini --from 77`"), "{alerts:?}");
}

#[test]
fn question_about_a_directory_names_a_file_in_it() {
    let world = cluster("");
    let examples = vec!["data/orders.json".to_owned()];
    let written = WrittenData { irreplaceable: paths(&["data"]), examples, ..WrittenData::default() };

    let text = question(&world, &set("COLOR", "blue"), &written).unwrap();

    assert!(text.contains("`data` (such as `data/orders.json`)"), "{text}");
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

    let commands = [restart, set("COLOR", "blue"), set(DISPOSABLE_PATHS, "settings.ini")];
    let are_refused = commands.map(|command| question(&world, &command, &written()).is_some());

    assert_eq!(are_refused, [true, true, false]);
}

#[test]
fn keeping_is_not_advised_for_a_file_that_a_link_would_break() {
    let world = cluster("");
    let files = paths(&["config.php"]);
    let written = WrittenData { irreplaceable: files.clone(), unlinkable: files, ..WrittenData::default() };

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

    let decided = decision(&world, &rollback, &written());
    run_with_files(&mut world, &rollback);

    assert_eq!(decided, FileDecision::Continue);
    assert_eq!(kept_paths(&world), "`uploads`");
}
