//! Previews that would get production's address of an outside database or queue.

use common::api::workspaces::WorkspaceChange;
use common::manifest::service::PARAMETERS;
use pacemaker_core::command::{ChangeWorkspace, Command, Rejection, RejectionCode};
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_views::definition::previews::has_own_addresses;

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

fn set_in_production(world: &mut World, key: &str, text: &str) {
    edit(world, |wanted| {
        wanted.variables.insert(key.to_owned(), secret(text));
    });
}

fn set_for_previews(world: &mut World, name: &str, text: &str) {
    edit(world, |wanted| {
        wanted.previews.variables.insert(name.to_owned(), secret(text));
    });
}

/// Lets the preview follow its original, and returns the refusal of its next commit.
fn refusal_of_commit(world: &mut World, manifest: &str) -> Option<Rejection> {
    run(world, |world| requests::preview(world));
    let refusal = requests::deploy(world, PREVIEW, manifest).err();

    let is_ready = has_own_addresses(&world.state, application(world, DEFAULT), &stub(PREVIEW), &requests::open_secret);
    let is_held = refusal.as_ref().is_some_and(|refusal| refusal.code == RejectionCode::PreviewHeld);
    assert_ne!(is_held, is_ready, "{refusal:?}");
    refusal
}

fn assert_held_until_it_has_its_own(world: &mut World, manifest: &str) {
    let refusal = refusal_of_commit(world, manifest).unwrap();
    assert_eq!(refusal.code, RejectionCode::PreviewHeld);
    assert!(refusal.message.contains("`pm repository previews hello STORE`"), "{refusal}");

    set_for_previews(world, "STORE", LIVE_URL);
    assert!(refusal_of_commit(world, manifest).is_some());

    set_for_previews(world, "STORE", TEST_URL);
    assert_eq!(refusal_of_commit(world, manifest), None);
}

#[test]
fn preview_is_held_for_an_address_of_the_application_or_of_a_type() {
    for key in ["STORE", "worker/STORE"] {
        let mut world = world_with(&plain());

        set_in_production(&mut world, key, LIVE_URL);

        assert_held_until_it_has_its_own(&mut world, &plain());
    }
}

#[test]
fn preview_is_held_for_an_address_of_the_workspace() {
    let mut world = world_with(&plain());
    let variables = [("STORE".parse().unwrap(), Some(LIVE_URL.to_owned()))].into();
    let change = WorkspaceChange { variables, ..WorkspaceChange::default() };

    world.apply(&Command::ChangeWorkspace(ChangeWorkspace { workspace: stub(DEFAULT), change })).unwrap();

    assert_held_until_it_has_its_own(&mut world, &plain());
}

#[test]
fn preview_is_held_for_an_address_in_the_manifest() {
    let text = manifest("", &format!("env: {{STORE: '{LIVE_URL}'}}"), "");
    let mut world = world_with(&text);

    assert_held_until_it_has_its_own(&mut world, &text);
}

#[test]
fn preview_is_held_for_a_reference_to_an_outside_service() {
    let service = format!("services: [{{name: db, plugin: {PARAMETERS}, parameters: {{url: '{LIVE_URL}'}}}}]\n");
    let text = manifest("", "env: {STORE: '${{services.db.url}}'}", "") + &service;
    let mut world = world_with(&text);

    assert_eq!(refusal_of_commit(&mut world, &text).unwrap().code, RejectionCode::PreviewHeld);
    set_for_previews(&mut world, "STORE", TEST_URL);
    assert_eq!(refusal_of_commit(&mut world, &text), None);
}

#[test]
fn running_preview_follows_no_address_but_still_follows_access_rules() {
    let mut world = world_with(&plain());
    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &plain());
    let release = application(&world, PREVIEW).current;

    set_in_production(&mut world, "STORE", LIVE_URL);
    edit(&mut world, |wanted| wanted.access.login = true);
    run(&mut world, |world| requests::preview(world));

    assert_eq!(application(&world, PREVIEW).current, release);
    assert!(definition(&world, PREVIEW).variables.is_empty());
    assert!(definition(&world, PREVIEW).access.login);
}

#[test]
fn preview_that_already_has_the_address_gets_no_further_commit() {
    let mut world = world_with(&plain());
    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &plain());

    set_in_production(&mut world, "STORE", LIVE_URL);
    run(&mut world, |_| Ok(requests::env(PREVIEW, "STORE", Some(secret(LIVE_URL)))));

    assert_eq!(refusal_of_commit(&mut world, &plain()).unwrap().code, RejectionCode::PreviewHeld);
}

#[test]
fn held_preview_runs_no_scrubbing_command() {
    let text = manifest("keep: [data]", "", "");
    let mut world = world_with(&text);
    edit(&mut world, |wanted| wanted.previews.scrub = Some("scrub".to_owned()));
    set_in_production(&mut world, "STORE", LIVE_URL);

    assert!(refusal_of_commit(&mut world, &text).is_some());
    assert!(application(&world, PREVIEW).versions.is_empty());

    set_for_previews(&mut world, "STORE", TEST_URL);
    assert_eq!(refusal_of_commit(&mut world, &text), None);
    assert!(application(&world, PREVIEW).current.is_some());
}

#[test]
fn own_hosts_files_and_a_host_that_a_user_has_named_hold_nothing_back() {
    let mut world = world_with(&plain());

    set_in_production(&mut world, "REDIS_URL", "redis://worker:6379");
    set_in_production(&mut world, "DATABASE_URL", "sqlite:///data/shop.db");
    set_in_production(&mut world, "DB_HOST", "live.example.com");
    set_for_previews(&mut world, "DB_HOST", "live.example.com");

    assert_eq!(refusal_of_commit(&mut world, &plain()), None);
}
