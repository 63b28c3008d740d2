//! Changes that open access, revive a secret or leave data behind.

use common::api::comparison::{Difference, Part, Risk};
use common::application::keep::KeptPath;
use common::id::VersionNumber;
use common::instance::InstanceState;
use common::manifest::runtime::IMAGE;
use common::manifest::service::{FILESYSTEM, POSTGRES, server};
use pacemaker_core::command::{AddCron, Command, PromoteVersion};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::settings::Value;
use pacemaker_views::crons::views;
use pacemaker_views::definition::previous_code;

use super::generators::sealed;
use super::{
    DEFAULT, PREVIEW, application, definition, deploy, edit, image_manifest, manifest, processes, requests, run,
    submit, type_name, world_offering, world_with,
};
use crate::crons::world::cron;
use crate::world::World;

const LOGIN: &str = "access: {login: people}";

pub(super) fn risks(comparison: &[Difference]) -> Vec<(Risk, Part, &str)> {
    comparison
        .iter()
        .filter(|difference| difference.needs_consent())
        .map(|difference| (difference.risk.unwrap(), difference.part, difference.name.as_str()))
        .collect()
}

fn with_volume(name: &str) -> String {
    format!(
        "manifest: {{format: 1}}
application: {{name: hello}}
instances:
  - name: web
    port: 8080
    runtime: {{plugin: {IMAGE}, version: 1, parameters: {{image: 'wiki:1', volumes: ['{name}:/srv']}}}}
"
    )
}

#[test]
fn rolling_back_a_restriction_opens_access() {
    for restriction in [LOGIN, "access: {networks: [10.0.0.0/8]}"] {
        let mut world = world_with(&manifest("", "", ""));

        let closed = deploy(&mut world, DEFAULT, &manifest("", restriction, ""));
        let opened = run(&mut world, |world| Ok(requests::rollback(world, DEFAULT)));

        assert_eq!(risks(&closed), []);
        assert_eq!(risks(&opened), [(Risk::OpensAccess, Part::Access, "web")]);
    }
}

#[test]
fn only_adding_a_public_file_opens_access() {
    let mut world = world_with(&manifest("", "", ""));

    let added = deploy(&mut world, DEFAULT, &manifest("", "public_files: [a.db, /b.db]", ""));
    let reduced = deploy(&mut world, DEFAULT, &manifest("", "public_files: /a.db", ""));

    assert_eq!(risks(&added), [(Risk::OpensAccess, Part::Access, "web")]);
    assert_eq!(risks(&reduced), []);
}

#[test]
fn only_removing_the_last_login_opens_access() {
    let mut world = world_with(&manifest("", LOGIN, ""));
    edit(&mut world, |wanted| wanted.access.login = true);

    let first = deploy(&mut world, DEFAULT, &manifest("", "", ""));
    let last = edit(&mut world, |wanted| wanted.access.login = false);

    assert_eq!(risks(&first), []);
    assert_eq!(risks(&last), [(Risk::OpensAccess, Part::Access, "web")]);
}

pub(super) fn crash_repeatedly(world: &mut World) {
    let (instance, _) = processes(world, DEFAULT, "web").pop_first().unwrap();
    let heart = world.hearts.values_mut().next().unwrap();
    heart.crash(instance, world.now, 60_000);
    let process = heart.processes.get_mut(&instance).unwrap();
    assert_eq!(process.state, InstanceState::Failed);
    process.restarts = 2;
}

#[test]
fn automatic_rollback_does_not_reopen_a_tcp_port() {
    let port = "tcp: [1883]";
    for (next, is_rolled_back) in [(port, true), ("", false)] {
        let mut world = world_with(&manifest("", port, ""));
        let first = application(&world, DEFAULT).current;
        deploy(&mut world, DEFAULT, &manifest("", next, ""));

        crash_repeatedly(&mut world);
        world.run_for(10_000);

        assert_eq!(application(&world, DEFAULT).current == first, is_rolled_back);
        let current = application(&world, DEFAULT).current_version().unwrap();
        assert_eq!(current.held_rollback_reason.is_none(), is_rolled_back);
    }
}

#[test]
fn automatic_rollback_keeps_the_login() {
    let mut world = world_with(&manifest("", "", ""));
    let first = application(&world, DEFAULT).current;
    deploy(&mut world, DEFAULT, &manifest("", LOGIN, ""));

    crash_repeatedly(&mut world);
    world.eventually("it is rolled back", 10_000, |world| application(world, DEFAULT).current == first);

    assert!(
        definition(&world, DEFAULT).types().any(|instance_type| instance_type.is_public() && instance_type.rules.login)
    );
}

/// A cluster in which the last release has replaced the secret `TOKEN`.
fn world_with_replaced_secret() -> World {
    let mut world = world_with(&manifest("", "", ""));
    for number in [1, 2] {
        deploy(&mut world, DEFAULT, &manifest("", "", ""));
        let set = requests::env(DEFAULT, "TOKEN", Some(Value::Secret(sealed(number))));
        assert_eq!(risks(&run(&mut world, |_| Ok(set))), []);
    }
    world
}

#[test]
fn rollback_of_just_the_replacement_revives_a_secret() {
    let mut world = world_with_replaced_secret();

    let comparison = run(&mut world, |world| Ok(requests::rollback(world, DEFAULT)));

    assert_eq!(risks(&comparison), [(Risk::RevivesSecret, Part::Variable, "TOKEN")]);
}

#[test]
fn rollback_to_other_code_keeps_a_replaced_secret() {
    let mut world = world_with_replaced_secret();
    let target = VersionTarget::new(application(&world, DEFAULT).id, VersionNumber(3));
    let source = application(&world, DEFAULT).versions[&target.version].source.clone();

    let comparison = run(&mut world, |_| Ok(Command::PromoteVersion(PromoteVersion(target))));

    let after = definition(&world, DEFAULT);
    assert_eq!(risks(&comparison), []);
    assert!(comparison.iter().any(|effect| effect.text.contains("kept the current `TOKEN`")), "{comparison:#?}");
    assert_eq!(after.variables["TOKEN"], Value::Secret(sealed(2)));
    assert_eq!(after.code.unwrap().source, source);
}

#[test]
fn rollback_keeps_a_replaced_secret_that_is_stored_as_a_plain_value() {
    let mut world = world_with(&manifest("", "", ""));
    for text in ["leaked", "fresh"] {
        deploy(&mut world, DEFAULT, &manifest("", "", ""));
        run(&mut world, |_| Ok(requests::env(DEFAULT, "TOKEN", Some(Value::Plain(text.to_owned())))));
    }
    let target = VersionTarget::new(application(&world, DEFAULT).id, VersionNumber(3));

    run(&mut world, |_| Ok(Command::PromoteVersion(PromoteVersion(target))));

    assert_eq!(definition(&world, DEFAULT).variables["TOKEN"], Value::Plain("fresh".to_owned()));
}

#[test]
fn setting_a_secret_to_its_earlier_value_needs_no_consent() {
    let mut world = world_with_replaced_secret();

    let comparison = run(&mut world, |_| Ok(requests::env(DEFAULT, "TOKEN", Some(Value::Secret(sealed(1))))));

    assert_eq!(risks(&comparison), []);
}

#[test]
fn deployment_of_a_preview_needs_no_consent() {
    let mut world = world_with(&manifest("", "", ""));
    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &manifest("", LOGIN, ""));

    let comparison = deploy(&mut world, PREVIEW, &manifest("", "", ""));

    assert_eq!(risks(&comparison), []);
}

#[test]
fn code_only_rollback_keeps_the_new_secret() {
    let mut world = world_with_replaced_secret();
    let release = previous_code(application(&world, DEFAULT)).unwrap().clone();

    let comparison = run(&mut world, |world| requests::reuse(world, DEFAULT, &release));

    let after = definition(&world, DEFAULT);
    assert_eq!(risks(&comparison), []);
    assert_eq!(after.variables["TOKEN"], Value::Secret(sealed(2)));
    assert_eq!(after.code.unwrap().source, release.source);
}

#[test]
fn dropping_a_service_leaves_its_data_behind() {
    let plain = manifest("", "exclusive: true", "exclusive: true");
    let mut world = world_with(&format!("{plain}services: [{{name: uploads, plugin: {FILESYSTEM}}}]"));

    let comparison = deploy(&mut world, DEFAULT, &plain);

    assert_eq!(risks(&comparison), [(Risk::LosesData, Part::Service, "uploads")]);
}

#[test]
fn a_new_database_leaves_the_data_of_sqlite_behind() {
    let mut world = world_offering(66, server(POSTGRES).unwrap().runtime, &["17"]);
    let sqlite = manifest("keep: [db.sqlite3]", "", "");
    deploy(&mut world, DEFAULT, &sqlite);
    let both = format!("{sqlite}services: [{{name: db, plugin: {POSTGRES}}}]");
    let command = requests::deploy(&mut world, DEFAULT, &both).unwrap();

    let (_, comparison) = submit(&mut world, &command).unwrap();

    assert_eq!(risks(&comparison), [(Risk::LosesData, Part::KeptPath, "db.sqlite3")]);
}

#[test]
fn renaming_a_volume_leaves_its_files_behind() {
    let mut world = world_offering(66, IMAGE, &["1", "network"]);
    deploy(&mut world, DEFAULT, &with_volume("pages"));

    let comparison = deploy(&mut world, DEFAULT, &with_volume("articles"));

    assert_eq!(risks(&comparison), [(Risk::LosesData, Part::Volume, "pages")]);
}

#[test]
fn switch_to_an_image_leaves_kept_files_behind() {
    let mut by_manifest = world_offering(66, IMAGE, &["1", "network"]);
    deploy(&mut by_manifest, DEFAULT, &manifest("keep: [data]", "", ""));
    // The next release still lists a path of `pm keep`.
    let mut by_command = world_offering(66, IMAGE, &["1", "network"]);
    deploy(&mut by_command, DEFAULT, &manifest("", "", ""));
    edit(&mut by_command, |wanted| wanted.keep.push(KeptPath::try_from("data".to_owned()).unwrap()));

    for mut world in [by_manifest, by_command] {
        let switch = deploy(&mut world, DEFAULT, &image_manifest(1));
        let later = deploy(&mut world, DEFAULT, &image_manifest(2));

        assert_eq!(risks(&switch), [(Risk::LosesData, Part::KeptPath, "data")]);
        assert_eq!(risks(&later), []);
    }
}

#[test]
fn switch_from_an_image_leaves_its_volumes_behind() {
    let mut world = world_offering(66, IMAGE, &["1", "network"]);
    deploy(&mut world, DEFAULT, &with_volume("pages"));

    let comparison = deploy(&mut world, DEFAULT, &manifest("keep: [pages]", "", ""));

    assert_eq!(risks(&comparison), [(Risk::LosesData, Part::Volume, "pages")]);
}

#[test]
fn a_second_instance_endangers_a_volume() {
    let mut world = world_offering(66, IMAGE, &["1", "network"]);
    deploy(&mut world, DEFAULT, &with_volume("pages"));

    let comparison = run(&mut world, |world| Ok(requests::scale(world, DEFAULT, 2)));

    assert_eq!(risks(&comparison), [(Risk::LosesData, Part::Quantity, "web")]);
}

#[test]
fn open_paths_preflights_and_unblocking_open_access() {
    let mut world = world_with(&manifest("", LOGIN, ""));
    let address = "192.0.2.1".parse().unwrap();

    let blocked = edit(&mut world, |wanted| wanted.access.blocked.push(address));
    let path = edit(&mut world, |wanted| {
        wanted.access.open_paths.push("/hooks".to_owned());
    });
    let preflights = edit(&mut world, |wanted| wanted.access.preflights = true);
    let unblocked = edit(&mut world, |wanted| wanted.access.blocked.clear());

    assert_eq!(risks(&blocked), []);
    for opened in [path, preflights, unblocked] {
        assert_eq!(risks(&opened), [(Risk::OpensAccess, Part::Access, "web")]);
    }
}

#[test]
fn variable_that_repeats_that_of_a_service_is_not_listed_as_added() {
    let services = "services:
  - {name: db, plugin: paasmaker.service.parameters, parameters: {host: a}, env: {SAME: '{host}', OTHER: '{host}'}}
";
    let env = "env: {SAME: '${{services.db.host}}', OTHER: b}";
    let mut world = world_with(&(manifest("", "", "") + services));

    let mut comparison = deploy(&mut world, DEFAULT, &(manifest("", env, "") + services));

    comparison.retain(|effect| effect.part == Part::InheritedVariable);
    let names = Vec::from_iter(comparison.iter().map(|effect| effect.name.as_str()));
    assert_eq!(names, ["OTHER"]);
}

#[test]
fn renaming_a_type_warns_of_what_was_attached_to_it_and_lists_its_cron_as_inactive() {
    let mut world = world_with(&manifest("", "", ""));
    let id = application(&world, DEFAULT).id;
    let mut spec = Box::new(cron("invoices", "0 3 * * *"));
    spec.command = Some("send".to_owned());
    world
        .apply(&Command::AddCron(AddCron { application: id, instance_type: Some(type_name("worker")), spec }))
        .unwrap();
    edit(&mut world, |wanted| {
        wanted.variables.insert("worker/QUEUE".to_owned(), Value::Plain("mail".to_owned()));
    });
    let renamed = manifest("", "", "").replace("name: worker", "name: jobs");

    let first = deploy(&mut world, DEFAULT, &renamed);
    let second = deploy(&mut world, DEFAULT, &renamed);

    let expected =
        [(Risk::LosesData, Part::Cron, "worker/invoices"), (Risk::LosesData, Part::Variable, "worker/QUEUE")];
    assert_eq!(risks(&first), expected);
    assert_eq!(risks(&second), []);
    let crons = views::crons(&world.state, id, world.now).unwrap();
    assert!(matches!(&crons[..], [listed] if listed.lacks_type && listed.next.is_none()), "{crons:?}");
}
