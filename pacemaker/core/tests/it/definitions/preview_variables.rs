//! The variables that previews get, and the addresses of production that no preview may have.

use common::api::workspaces::WorkspaceChange;
use common::manifest::service::PARAMETERS;
use pacemaker_core::command::{ChangeWorkspace, Command, Rejection, RejectionCode};
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_views::definition::previews::inheritance::lacking_variables;

use super::{DEFAULT, PREVIEW, application, definition, deploy, edit, manifest, requests, run, stub, world_with};
use crate::world::World;

const LIVE_URL: &str = "postgres://live.example.com/shop";
const TEST_URL: &str = "postgres://test.example.com/shop";

fn plain() -> String {
    manifest("", "", "")
}

fn secret(text: &str) -> Value {
    Value::Secret(Sealed(text.to_owned()))
}

fn set_in_production(world: &mut World, key: &str, value: Value) {
    edit(world, |wanted| drop(wanted.variables.insert(key.to_owned(), value)));
}

fn set_for_previews(world: &mut World, name: &str, text: &str) {
    edit(world, |wanted| drop(wanted.previews.variables.insert(name.to_owned(), secret(text))));
}

fn set_in_workspace(world: &mut World, name: &str, text: &str) {
    let variables = [(name.parse().unwrap(), Some(text.to_owned()))].into();
    let change = WorkspaceChange { variables, ..WorkspaceChange::default() };
    world.apply(&Command::ChangeWorkspace(ChangeWorkspace { workspace: stub(DEFAULT), change })).unwrap();
}

/// Lets the preview follow its original, and returns the refusal of its next commit.
fn refusal_of_commit(world: &mut World, manifest: &str) -> Option<Rejection> {
    run(world, |world| requests::preview(world));
    requests::deploy(world, PREVIEW, manifest).err()
}

fn lacking(world: &World) -> Vec<String> {
    Vec::from_iter(lacking_variables(&world.state, application(world, DEFAULT)))
}

/// S1, G1
#[test]
fn preview_inherits_no_secret_and_no_outside_address() {
    let mut world = world_with(&plain());
    set_in_production(&mut world, "STRIPE", secret("live"));
    set_in_production(&mut world, "worker/STORE", Value::Plain(LIVE_URL.to_owned()));
    set_in_production(&mut world, "LEVEL", Value::Plain("debug".to_owned()));
    set_in_workspace(&mut world, "SMTP_HOST", "mail.example.com");
    set_in_workspace(&mut world, "REGION", "north");

    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &plain());

    let preview = definition(&world, PREVIEW);
    assert_eq!(Vec::from_iter(preview.variables.keys()), ["LEVEL", "REGION"]);
    assert!(preview.types().all(|spec| spec.env.is_empty()));
    assert_eq!(lacking(&world), ["SMTP_HOST", "STORE", "STRIPE"]);
}

#[test]
fn running_preview_gets_a_test_value_or_a_shared_one_and_loses_it_again() {
    let mut world = world_with(&plain());
    set_in_production(&mut world, "STRIPE", secret("live"));
    set_in_production(&mut world, "STORE", secret(LIVE_URL));
    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &plain());

    set_for_previews(&mut world, "STRIPE", "test");
    edit(&mut world, |wanted| wanted.previews.options.shared = ["STORE".parse().unwrap()].into());
    assert_eq!(refusal_of_commit(&mut world, &plain()), None);

    assert_eq!(Vec::from_iter(definition(&world, PREVIEW).variables.into_values()), [secret(LIVE_URL), secret("test")]);
    assert!(lacking(&world).is_empty());

    edit(&mut world, |wanted| wanted.previews.options.shared.clear());
    run(&mut world, |world| requests::preview(world));
    assert_eq!(Vec::from_iter(definition(&world, PREVIEW).variables.into_keys()), ["STRIPE"]);
}

#[test]
fn address_of_production_in_the_manifest_is_refused_until_previews_have_their_own() {
    let text = manifest("", &format!("env: {{STORE: '{LIVE_URL}'}}"), "");
    let mut world = world_with(&text);

    let refusal = refusal_of_commit(&mut world, &text).unwrap();
    assert_eq!(refusal.code, RejectionCode::PreviewHeld);
    assert!(refusal.message.contains("`pm repository previews hello STORE`"), "{refusal}");

    set_for_previews(&mut world, "STORE", LIVE_URL);
    assert!(refusal_of_commit(&mut world, &text).is_some());

    set_for_previews(&mut world, "STORE", TEST_URL);
    assert_eq!(refusal_of_commit(&mut world, &text), None);
}

#[test]
fn reference_to_an_outside_service_is_refused() {
    let service = format!("services: [{{name: db, plugin: {PARAMETERS}, parameters: {{url: '{LIVE_URL}'}}}}]\n");
    let text = manifest("", "env: {STORE: '${{services.db.url}}'}", "") + &service;
    let mut world = world_with(&text);

    assert_eq!(refusal_of_commit(&mut world, &text).unwrap().code, RejectionCode::PreviewHeld);
    set_for_previews(&mut world, "STORE", TEST_URL);
    assert_eq!(refusal_of_commit(&mut world, &text), None);
}

#[test]
fn preview_that_was_given_the_address_of_production_gets_no_further_commit() {
    let mut world = world_with(&plain());
    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &plain());

    set_in_production(&mut world, "STORE", secret(LIVE_URL));
    run(&mut world, |_| Ok(requests::env(PREVIEW, "STORE", Some(secret(LIVE_URL)))));

    assert_eq!(refusal_of_commit(&mut world, &plain()).unwrap().code, RejectionCode::PreviewHeld);
}

#[test]
fn host_that_a_user_has_named_is_not_refused() {
    let mut world = world_with(&plain());

    set_in_production(&mut world, "DB_HOST", secret("live.example.com"));
    set_for_previews(&mut world, "DB_HOST", "live.example.com");

    assert_eq!(refusal_of_commit(&mut world, &plain()), None);
}
