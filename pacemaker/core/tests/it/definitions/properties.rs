//! Random operations on random definitions.

use std::collections::BTreeSet;

use common::api::documents::ApplicationDocument;
use common::manifest::runtime::IMAGE;
use pacemaker_core::command::{Command, DeleteApplication, Outcome, Rejection};
use pacemaker_core::definition::{Operation, Unmentioned};
use pacemaker_core::deployment::{CodeSource, DeploymentRequest};
use pacemaker_core::records::definitions::Definition;

use super::differences::differences;
use super::generators::{SECRET, choose, random_definition, random_manifest, random_value};
use super::{
    DEFAULT, LIVE, PREVIEW, add_workspaces, application, definition, image_manifest, requests, stub, submit, try_run,
    type_name, world_offering,
};
use crate::world::World;

const WORKSPACES: [&str; 3] = [DEFAULT, LIVE, PREVIEW];

pub(super) type Attempt = fn(&mut World, &str) -> Result<(), Rejection>;

/// The operations, in an order in which each finds what it needs.
pub(super) const OPERATIONS: [(&str, Attempt); 18] = [
    ("preview", preview),
    ("set", set),
    ("env", env),
    ("follow", follow),
    ("scale", scale),
    ("deploy", deploy),
    ("rollback", |world, at| check(world, &requests::rollback(world, at))),
    ("code-only rollback", roll_back_code),
    ("stop", |world, at| check(world, &requests::stop(world, at))),
    ("start", |world, at| check(world, &requests::start(world, at))),
    ("define", define),
    ("promote", promote),
    ("publish", |world, at| check(world, &requests::publish(world, at, other(at))?)),
    ("delete and undelete", delete_and_undelete),
    ("apply", |world, at| apply(world, at, Unmentioned::Keep)),
    ("deploy images", deploy_images),
    ("refused deployment", deploy_in_vain),
    ("prune", |world, at| apply(world, at, Unmentioned::Prune)),
];

#[test]
fn comparison_names_every_change_and_applying_an_export_changes_nothing() {
    let mut accepted = BTreeSet::new();

    for seed in 0..testing::rounds::<u64>(4, 30, 1_000) {
        let mut world = world_offering(seed, IMAGE, &["1", "network"]);
        define(&mut world, DEFAULT).unwrap();
        add_workspaces(&mut world);
        for in_order in OPERATIONS {
            let mut deployed = WORKSPACES.to_vec();
            deployed.retain(|at| definition(&world, at).code.is_some());
            let ((name, attempt), at) = if seed == 0 {
                (in_order, DEFAULT)
            } else {
                (choose(&mut world.random, &OPERATIONS), choose(&mut world.random, &deployed))
            };
            println!("seed {seed}: {name} in {at}");
            match attempt(&mut world, at) {
                Ok(()) => accepted.extend([name]),
                Err(refusal) => println!("  refused: {refusal}"),
            }
        }
    }

    assert_eq!(accepted, BTreeSet::from(OPERATIONS.map(|(name, _)| name)));
}

/// Runs a command to its end, and checks the properties for all applications.
fn check(world: &mut World, command: &Command) -> Result<(), Rejection> {
    let before = WORKSPACES.map(|at| (at, definition(world, at)));
    let comparison = try_run(world, command)?;
    assert!(!format!("{comparison:?}").contains(SECRET), "{comparison:#?}");
    for (at, before) in before {
        let after = definition(world, at);
        let mut unnamed = differences(&before, &after);
        for one in comparison.iter().filter(|one| one.workspace == stub(at)) {
            unnamed.remove(&(one.part, one.name.clone()));
        }
        assert!(unnamed.is_empty(), "{unnamed:?} of {at} is not in {comparison:#?}");
        if after != before {
            check_export(world, at, &after);
        }
    }
    Ok(())
}

fn check_export(world: &mut World, at: &str, known: &Definition) {
    let text = serde_json::to_string(&known.clone().export()).unwrap();
    assert!(!text.contains(SECRET), "{text}");
    for unmentioned in [Unmentioned::Keep, Unmentioned::Prune] {
        let wanted = known.clone().applied(serde_json::from_str(&text).unwrap(), unmentioned).unwrap();
        let command = requests::define(world, at, wanted, Operation::Edit).unwrap();
        assert_eq!(submit(world, &command), Ok((Outcome::Done, Vec::new())), "{unmentioned:?}");
        assert_eq!(definition(world, at), *known, "{unmentioned:?}");
    }
}

fn other(workspace: &str) -> &'static str {
    if workspace == LIVE { DEFAULT } else { LIVE }
}

fn define(world: &mut World, at: &str) -> Result<(), Rejection> {
    let wanted = random_definition(world, at);
    check(world, &requests::define(world, at, wanted, Operation::Edit)?)
}

fn set(world: &mut World, at: &str) -> Result<(), Rejection> {
    let values = [("command", Some("other")), ("command", None), ("memory", Some("256M")), ("health", Some("off"))];
    let (key, value) = choose(&mut world.random, &values);
    let mut wanted = definition(world, at);
    wanted.set(&type_name(choose(&mut world.random, &["web", "worker"])), key, value)?;
    check(world, &requests::define(world, at, wanted, Operation::Edit)?)
}

fn env(world: &mut World, at: &str) -> Result<(), Rejection> {
    let random = &mut world.random;
    let name = choose(random, &["LEVEL", "STORE", "COLOR"]);
    let value = (!random.one_in(4)).then(|| random_value(random));
    check(world, &requests::env(at, name, value))
}

fn scale(world: &mut World, at: &str) -> Result<(), Rejection> {
    let quantity = choose(&mut world.random, &[0, 1, 2]);
    check(world, &requests::scale(world, at, quantity))
}

/// A deployment that also imports variables and suggests a kept path.
fn random_deployment(world: &mut World, at: &str, manifest: &str) -> DeploymentRequest {
    let mut request = requests::upload(world, at, manifest);
    for key in ["TAG", "LEVEL", "worker/QUEUE"] {
        let value = world.random.below(3).to_string();
        request.options.imports.extend(world.random.one_in(2).then(|| requests::import(key, &value)));
    }
    let path = world.random.one_in(3).then(|| "media".to_owned().try_into().unwrap());
    if request.checked.spec.images().next().is_none() {
        request.content.suggested_keep.extend(path);
    }
    request
}

fn deploy(world: &mut World, at: &str) -> Result<(), Rejection> {
    let manifest = random_manifest(&mut world.random);
    let request = random_deployment(world, at, &manifest);
    check(world, &requests::derive(world, &request)?)
}

fn deploy_images(world: &mut World, at: &str) -> Result<(), Rejection> {
    // An image cannot keep the paths of other code, so this begins without them.
    let mut wanted = definition(world, at);
    wanted.keep.clear();
    check(world, &requests::define(world, at, wanted, Operation::Edit)?)?;
    let manifest = image_manifest(world.random.below(2));
    let request = random_deployment(world, at, &manifest);
    check(world, &requests::derive(world, &request)?)
}

/// A deployment that only its command refuses, because no node has the language. It must leave no trace.
fn deploy_in_vain(world: &mut World, at: &str) -> Result<(), Rejection> {
    let manifest = random_manifest(&mut world.random).replace("shell, version: 1", "shell, version: 2");
    let request = random_deployment(world, at, &manifest);
    let (command, before) = (requests::derive(world, &request)?, world.state.clone());
    assert!(submit(world, &command).is_err());
    assert!(world.state == before);
    Ok(())
}

fn roll_back_code(world: &mut World, at: &str) -> Result<(), Rejection> {
    let before = definition(world, at);
    let Some(release) = application(world, at).previous_code().cloned() else {
        return deploy(world, at).and_then(|()| roll_back_code(world, at));
    };
    check(world, &requests::reuse(world, at, &release)?)?;
    let after = definition(world, at);
    assert_eq!((after.variables, after.overrides), (before.variables, before.overrides));
    Ok(())
}

fn promote(world: &mut World, at: &str) -> Result<(), Rejection> {
    let original = application(world, at).id;
    let content = world.state.deployed(original).unwrap();
    let source =
        choose(&mut world.random, &[CodeSource::Promotion(original), CodeSource::PromotionWithSettings(original)]);
    let request = requests::deployment(other(at), content, source);
    check(world, &requests::derive(world, &request)?)
}

fn preview(world: &mut World, at: &str) -> Result<(), Rejection> {
    follow(world, at)?;
    deploy(world, PREVIEW)
}

fn follow(world: &mut World, _: &str) -> Result<(), Rejection> {
    check(world, &requests::preview(world)?)
}

/// A deletion has no comparison. Instead, undoing it must restore everything.
fn delete_and_undelete(world: &mut World, at: &str) -> Result<(), Rejection> {
    // Previews cannot be undeleted.
    let at = if at == PREVIEW { DEFAULT } else { at };
    let before = WORKSPACES.map(|at| (at, definition(world, at)));
    let delete = Command::DeleteApplication(DeleteApplication { application: application(world, at).id });
    let delete = requests::by_user(world, delete);
    try_run(world, &delete)?;
    assert_eq!(definition(world, at), Definition::default());

    undelete(world, at);

    for (at, before) in before {
        let after = definition(world, at);
        assert_eq!(after.variables, before.variables);
        assert_eq!(after.access, before.access);
        assert_eq!(after.export(), before.export());
    }
    Ok(())
}

fn undelete(world: &mut World, at: &str) {
    let command = requests::undelete(world, at);
    check(world, &command.unwrap()).unwrap();
}

/// Applies the parts of another definition that a file can contain.
fn apply(world: &mut World, at: &str, unmentioned: Unmentioned) -> Result<(), Rejection> {
    let (known, new) = (definition(world, at), random_definition(world, at).export());
    let document = ApplicationDocument {
        set: new.set,
        variables: new.variables,
        quantities: new.quantities,
        keep: new.keep,
        domains: new.domains,
        allow: new.allow,
        login: new.login,
        error_pages: new.error_pages,
        preview_variables: new.preview_variables,
        preview_scrub: new.preview_scrub,
        stopped: new.stopped,
        ..ApplicationDocument::default()
    };
    let wanted = known.applied(document, unmentioned)?;
    check(world, &requests::define(world, at, wanted, Operation::Edit)?)
}
