//! A deployment stores its release and the new parts of its definition together, or nothing.

use common::api::applications::SuggestedService;
use common::api::comparison::{Difference, Part};
use common::manifest::runtime::IMAGE;
use common::manifest::service::{POSTGRES, server};
use common::public_url::RouterPorts;
use pacemaker_core::command::{ChangeSettings, Command, FailRelease, PromoteVersion, RejectionCode};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::settings::Value;
use pacemaker_core::releases::change::SettingChanges;
use pacemaker_views::applications::view::job_view;
use pacemaker_views::definition::baseline;
use pacemaker_views::deployment::DeploymentRequest;
use pacemaker_views::deployment::images::define_with_images;
use pacemaker_views::notifications::alerts::alerts;

use super::generators::sealed;
use super::{
    DEFAULT, application, begin, definition, deploy, finish, hello, image_manifest, manifest, requests, run, stub,
    submit, world_offering, world_with,
};
use crate::world::{Behaviour, World};

fn plain(text: &str) -> Value {
    Value::Plain(text.to_owned())
}

fn set(world: &mut World, name: &str, value: Option<Value>) {
    run(world, |_| Ok(requests::env(DEFAULT, name, value)));
}

fn deploy_with(world: &mut World, manifest: &str, imports: &[(&str, &str)]) -> Vec<Difference> {
    let mut request = requests::upload(world, DEFAULT, manifest);
    request.options.imports = imports.iter().map(|(key, value)| requests::import(key, value)).collect();
    run(world, |world| requests::derive(world, &request))
}

/// The plain settings, as `KEY=value` with spaces between them.
fn variables(world: &World) -> String {
    let settings = definition(world, DEFAULT).variables.into_iter().map(|(key, value)| match value {
        Value::Plain(text) => format!("{key}={text}"),
        Value::Secret(_) => key,
    });
    settings.collect::<Vec<_>>().join(" ")
}

/// A first deployment with a suggested database and an imported variable.
fn with_database(world: &mut World, manifest: &str) -> DeploymentRequest {
    let mut request = requests::upload(world, DEFAULT, manifest);
    request.options.imports.push(requests::import("LEVEL", "1"));
    request.options.suggested_services.push(SuggestedService {
        name: "db".parse().unwrap(),
        plugin: POSTGRES.parse().unwrap(),
        env: [].into(),
        version: None,
        extensions: Vec::new(),
    });
    request
}

#[test]
fn refused_first_deployment_leaves_no_service_and_no_setting_behind() {
    let mut world = world_offering(84, server(POSTGRES).unwrap().runtime, &["17"]);
    let unknown_language = manifest("", "", "").replace("version: 1", "version: 2");
    let request = with_database(&mut world, &unknown_language);
    let command = requests::derive(&world, &request).unwrap();

    let refusal = submit(&mut world, &command).unwrap_err();

    assert_eq!(refusal.code, RejectionCode::NotOffered);
    assert!(world.state.applications().is_empty());
}

#[test]
fn repeated_deployment_is_derived_differently_but_has_no_second_effect() {
    let mut world = world_offering(84, server(POSTGRES).unwrap().runtime, &["17"]);
    let request = with_database(&mut world, &manifest("", "", ""));
    let first = requests::derive(&world, &request).unwrap();
    let outcome = world.apply(&first.clone().with_key("key")).unwrap();
    let second = requests::derive(&world, &request).unwrap();
    let before = world.state.clone();

    let repeated = world.apply(&second.clone().with_key("key"));

    assert_ne!(first, second);
    assert_eq!(repeated, Ok(outcome));
    assert!(world.state == before);
    assert_eq!((definition(&world, DEFAULT).services.len(), &*variables(&world)), (1, "LEVEL=1"));
}

#[test]
fn deployment_is_refused_if_the_definition_has_changed_since_it_was_derived() {
    let mut world = world_with(&manifest("", "", ""));
    let command = requests::deploy(&mut world, DEFAULT, &manifest("", "", "")).unwrap();
    set(&mut world, "LEVEL", Some(plain("1")));

    assert_eq!(submit(&mut world, &command).unwrap_err().code, RejectionCode::Stale);
}

#[test]
fn imported_value_follows_its_file_until_a_command_sets_or_unsets_it() {
    let text = manifest("", "", "");
    let mut world = world_with(&text);
    let file = |value| ["FOLLOWS", "SAME", "SET", "UNSET"].map(|name| (name, value));
    deploy_with(&mut world, &text, &file("1"));
    set(&mut world, "SAME", Some(plain("1")));
    set(&mut world, "SET", Some(plain("mine")));
    set(&mut world, "UNSET", None);

    let comparison = deploy_with(&mut world, &text, &file("2"));
    assert_eq!(variables(&world), "FOLLOWS=2 SAME=1 SET=mine");
    assert!(comparison.iter().any(|effect| (effect.part, &*effect.name) == (Part::Variable, "FOLLOWS")));

    deploy_with(&mut world, &text, &[]);
    assert_eq!(variables(&world), "FOLLOWS=2 SAME=1 SET=mine");
}

#[test]
fn imported_value_still_follows_after_a_rollback_and_a_later_type_gets_its_file() {
    let text = manifest("", "", "");
    let mut world = world_with(&text);
    deploy_with(&mut world, &text, &[("web/MODE", "1")]);
    deploy_with(&mut world, &text, &[("web/MODE", "2")]);
    run(&mut world, |world| Ok(requests::rollback(world, DEFAULT)));

    deploy_with(&mut world, &text, &[("web/MODE", "3"), ("worker/MODE", "3")]);

    assert_eq!(variables(&world), "web/MODE=3 worker/MODE=3");
}

#[test]
fn image_follows_its_setting_in_a_deployment_and_in_a_change_of_settings() {
    let mut world = world_offering(84, IMAGE, &["1", "network"]);
    let image = |definition: pacemaker_core::records::definitions::Definition| {
        definition.types().last().unwrap().image_reference().unwrap().to_owned()
    };
    deploy_with(&mut world, &image_manifest(1), &[("TAG", "15")]);

    deploy(&mut world, DEFAULT, &image_manifest(1));

    assert_eq!(image(definition(&world, DEFAULT)), "work:15");

    let image_after_setting = |name, value| {
        let Command::ChangeSettings(change) = requests::env(DEFAULT, name, Some(plain(value))) else {
            unreachable!("it changes settings");
        };
        define_with_images(&world.state, &change, &|_, _| None).map(|define| define.map(|define| image(*define.wanted)))
    };
    assert_eq!(image_after_setting("TAG", "16"), Ok(Some("work:16".to_owned())));
    assert_eq!(image_after_setting("OTHER", "16"), Ok(None));
    assert!(image_after_setting("TAG", "no tag").unwrap_err().message.contains("check TAG"));
}

#[test]
fn stale_setting_of_an_older_pm_does_not_downgrade_an_image_and_unset_is_remembered() {
    let mut world = world_offering(84, IMAGE, &["1", "network"]);
    set(&mut world, "TAG", Some(plain("13")));
    set(&mut world, "DEBUG", Some(plain("1")));
    let literal = image_manifest(1).replace("'work:1', image_template: 'work:${TAG:-1}'", "'work:15'");
    deploy(&mut world, DEFAULT, &literal);
    set(&mut world, "DEBUG", None);

    let comparison = deploy_with(&mut world, &image_manifest(1), &[("TAG", "15"), ("DEBUG", "1")]);

    assert_eq!(variables(&world), "TAG=15");
    assert!(comparison.iter().all(|effect| effect.part != Part::Image), "{comparison:?}");
}

#[test]
fn image_cannot_refer_to_a_secret() {
    let mut world = world_offering(84, IMAGE, &["1", "network"]);
    let manifest = image_manifest(1).replace("TAG", "API_TOKEN");

    let refusal = requests::deploy(&mut world, DEFAULT, &manifest).unwrap_err();

    assert!(refusal.message.contains("cannot refer to API_TOKEN"), "{refusal}");
}

#[test]
fn file_replaces_no_database_of_a_running_application_and_spares_a_new_one_an_empty_database() {
    let text = manifest("", "", "");
    let first_deployment = |imports: &[&str]| {
        let mut world = world_offering(84, server(POSTGRES).unwrap().runtime, &["17"]);
        let mut request = with_database(&mut world, &text);
        request.options.imports.extend(imports.iter().map(|name| requests::import(name, "elsewhere")));
        run(&mut world, |world| requests::derive(world, &request));
        world
    };
    let mut managed = first_deployment(&[]);
    let external = first_deployment(&["DATABASE_URL"]);

    deploy_with(&mut managed, &text, &[("DATABASE_URL", "laptop")]);

    assert_eq!(variables(&managed), "LEVEL=1");
    assert_eq!(definition(&external, DEFAULT).services, []);
}

#[test]
fn changed_directory_that_only_filled_a_volume_is_named_once() {
    let text = manifest("", "", "");
    let mut world = world_with(&text);
    let mut warnings = |page| {
        let mut request = requests::upload(&mut world, DEFAULT, &text);
        let entries = [("index.html".to_owned(), page), ("logo.png".to_owned(), 7)];
        request.options.seeds.insert("html".to_owned(), entries.into());
        let comparison = run(&mut world, |world| requests::derive(world, &request));
        comparison.into_iter().filter(Difference::needs_consent).map(|effect| effect.text).collect::<String>()
    };

    let [first, changed, again] = [1, 2, 2].map(&mut warnings);

    assert_eq!([first, again], ["", ""]);
    assert!(changed.starts_with("the changes to `html/index.html` are not"), "{changed}");
}

#[test]
fn going_back_past_a_replaced_secret_needs_no_consent_for_files_that_filled_a_volume() {
    let text = manifest("", "", "");
    let mut world = world_with(&text);
    set(&mut world, "API_KEY", Some(Value::Secret(sealed(1))));
    let [earlier, _] = [1, 2].map(|page| {
        let mut request = requests::upload(&mut world, DEFAULT, &text);
        request.options.seeds.insert("html".to_owned(), [("index.html".to_owned(), page)].into());
        run(&mut world, |world| requests::derive(world, &request));
        let deployed = application(&world, DEFAULT);
        VersionTarget::new(deployed.id, deployed.current.unwrap())
    });
    set(&mut world, "API_KEY", Some(Value::Secret(sealed(2))));

    let comparison = run(&mut world, |_| Ok(Command::PromoteVersion(PromoteVersion(earlier))));

    assert_eq!(definition(&world, DEFAULT).variables["API_KEY"], Value::Secret(sealed(2)));
    assert!(!comparison.iter().any(Difference::needs_consent), "{comparison:#?}");
}

#[test]
fn dry_run_compares_with_the_current_release_while_another_deployment_runs() {
    let text = manifest("", "", "");
    let mut world = world_with(&text);
    let running = requests::deploy(&mut world, DEFAULT, &text).unwrap();
    let job = begin(&mut world, &running, Behaviour::Good);
    let command = requests::deploy(&mut world, DEFAULT, &text).unwrap();
    let mut copy = world.state.clone();

    assert_eq!(pacemaker_core::deployment::set_aside_job(&mut copy, &stub(DEFAULT), &hello()), Some(job));

    let rehearsal = baseline::rehearse(copy, &command, world.now, &world.reports).unwrap();
    assert!(rehearsal.comparison.iter().any(|effect| effect.part == Part::Code));
}

/// Replaces the secret `API_KEY`, together with the `others`, in a release whose requests then fail.
fn fail_after_replacing_a_secret(others: &[&str]) -> World {
    let mut world = world_with(&manifest("", "", ""));
    set(&mut world, "API_KEY", Some(Value::Secret(sealed(1))));

    let mut changes = SettingChanges::from([("API_KEY".parse().unwrap(), Some(Value::Secret(sealed(2))))]);
    changes.extend(others.iter().map(|name| (name.parse().unwrap(), Some(plain("1")))));
    let change = ChangeSettings { workspace: stub(DEFAULT), application: hello(), changes: vec![(None, changes)] };
    let replace = requests::by_user(&world, Command::ChangeSettings(change));
    let job = begin(&mut world, &replace, Behaviour::Good);
    finish(&mut world, job);

    let id = application(&world, DEFAULT).id;
    let watch = application(&world, DEFAULT).watch;
    let failed = FailRelease { application: id, watch: watch.unwrap(), reason: "its requests fail".to_owned() };
    world.apply(&Command::FailRelease(failed)).unwrap();
    world
}

fn has_alert(world: &World, text: &str) -> bool {
    alerts(&world.state, world.now).iter().any(|alert| format!("{alert:?}").contains(text))
}

#[test]
fn automatic_rollback_keeps_the_new_value_of_a_secret() {
    let mut world = fail_after_replacing_a_secret(&["BROKEN"]);

    let job = application(&world, DEFAULT).job.unwrap();
    finish(&mut world, job);

    assert_eq!(variables(&world), "API_KEY");
    assert_eq!(definition(&world, DEFAULT).variables["API_KEY"], Value::Secret(sealed(2)));
    let story = job_view(&world.state, job, RouterPorts::plain(80)).unwrap().story;
    assert!(!story.comparison.iter().any(Difference::needs_consent), "{story:#?}");
    assert!(has_alert(&world, "release 3 was rolled back automatically"));
}

#[test]
fn automatic_rollback_of_only_a_secret_is_announced_instead() {
    let world = fail_after_replacing_a_secret(&[]);

    assert_eq!(application(&world, DEFAULT).job, None);
    assert_eq!(definition(&world, DEFAULT).variables["API_KEY"], Value::Secret(sealed(2)));
    assert!(has_alert(&world, "`pm rollback hello`"));
}
