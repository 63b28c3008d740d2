//! Secrets that were stored as plain values before the cluster recognized secrets.

use common::api::workspaces::WorkspaceChange;
use common::secret::Secret;
use pacemaker_core::command::{ChangeWorkspace, Command, SealStoredSecrets};
use pacemaker_core::definition::stored_secrets::{StoredSecret, secrets_to_seal};
use pacemaker_core::records::settings::Value;

use super::generators::sealed;
use super::{DEFAULT, application, begin, definition, deploy, manifest, requests, run, stub, submit, world_with};
use crate::world::{Behaviour, World};

fn world_with_variables(variables: &[(&str, &str)]) -> World {
    let mut world = world_with(&manifest("", "", ""));
    for &(name, text) in variables {
        run(&mut world, |_| Ok(requests::env(DEFAULT, name, Some(Value::Plain(text.to_owned())))));
    }
    world
}

fn seal_all(world: &World) -> Command {
    let secrets = secrets_to_seal(&world.state)
        .into_iter()
        .map(|(name, text)| StoredSecret::new(name, text, sealed(text.len())))
        .collect();
    Command::SealStoredSecrets(SealStoredSecrets { secrets })
}

/// S17
#[test]
fn stored_secrets_of_all_releases_are_sealed_without_a_new_release() {
    let mut world = world_with_variables(&[("TOKEN", "leaked"), ("COLOR", "red"), ("TOKEN", "sesame-2")]);
    let release = application(&world, DEFAULT).current;
    let instances = world.state.instances().clone();

    let command = seal_all(&world);
    world.apply(&command).unwrap();

    let variables = definition(&world, DEFAULT).variables;
    assert_eq!(variables["TOKEN"], Value::Secret(sealed("sesame-2".len()).into_recognized()));
    assert_eq!(variables["COLOR"], Value::Plain("red".to_owned()));
    let stored = serde_json::to_string(application(&world, DEFAULT)).unwrap();
    assert!(!stored.contains("leaked") && !stored.contains("sesame-2"), "{stored}");
    assert_eq!(application(&world, DEFAULT).once_plain_secrets.len(), 2);
    assert_eq!(application(&world, DEFAULT).current, release);
    assert_eq!(*world.state.instances(), instances);
}

#[test]
fn secret_with_a_reference_stays_plain() {
    let world = world_with_variables(&[("CONNECTION", "host=${{app.hostname}} password=sesame")]);

    assert!(secrets_to_seal(&world.state).is_empty());
}

#[test]
fn secrets_are_not_sealed_during_a_job() {
    let mut world = world_with_variables(&[("TOKEN", "sesame")]);
    let change = requests::env(DEFAULT, "COLOR", Some(Value::Plain("red".to_owned())));
    begin(&mut world, &change, Behaviour::Good);

    let command = seal_all(&world);
    let result = submit(&mut world, &command);

    assert!(result.is_err());
}

/// S11
#[test]
fn rollback_keeps_the_replacement_of_a_plain_secret_of_the_workspace() {
    let mut world = world_with_variables(&[]);
    let variables = [("TOKEN".parse().unwrap(), Some("leaked".to_owned()))].into();
    let secrets = [("TOKEN".parse().unwrap(), Some(Secret::new(sealed(2).0)))].into();
    for change in [
        WorkspaceChange { variables, ..WorkspaceChange::default() },
        WorkspaceChange { secrets, ..WorkspaceChange::default() },
    ] {
        world.apply(&Command::ChangeWorkspace(ChangeWorkspace { workspace: stub(DEFAULT), change })).unwrap();
        deploy(&mut world, DEFAULT, &manifest("", "", ""));
    }

    run(&mut world, |world| Ok(requests::rollback(world, DEFAULT)));

    let inherited = definition(&world, DEFAULT).code.unwrap().workspace_secrets;
    assert_eq!(Vec::from_iter(inherited.into_values()), [sealed(2)]);
}
