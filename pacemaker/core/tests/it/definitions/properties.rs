//! Random operations on random definitions.

use std::collections::BTreeSet;

use common::api::documents::ApplicationDocument;
use common::manifest::runtime::IMAGE;
use pacemaker_core::command::{Command, DeleteApplication, Outcome, Rejection};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::records::definitions::Definition;
use pacemaker_views::definition::document::{self, Unmentioned};
use pacemaker_views::definition::{compile, previous_code};
use pacemaker_views::deployment::{CodeSource, DeploymentRequest};
use pacemaker_views::releases::source;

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
    ("rollback", |world, workspace| check(world, &requests::rollback(world, workspace))),
    ("code-only rollback", roll_back_code),
    ("stop", |world, workspace| check(world, &requests::stop(world, workspace))),
    ("start", |world, workspace| check(world, &requests::start(world, workspace))),
    ("define", define),
    ("promote", promote),
    ("publish", |world, workspace| check(world, &requests::publish(world, workspace, other_workspace(workspace))?)),
    ("delete and undelete", delete_and_undelete),
    ("apply", |world, workspace| apply(world, workspace, Unmentioned::Keep)),
    ("deploy images", deploy_images),
    ("refused deployment", deploy_in_vain),
    ("prune", |world, workspace| apply(world, workspace, Unmentioned::Prune)),
];

#[test]
fn comparison_names_every_change_and_applying_an_export_changes_nothing() {
    let mut accepted = BTreeSet::new();

    for seed in 0..testing::rounds::<u64>(4, 30, 1_000) {
        let mut world = world_offering(seed, IMAGE, &["1", "network"]);
        define(&mut world, DEFAULT).unwrap();
        add_workspaces(&mut world);

        for scheduled_operation in OPERATIONS {
            let mut deployed = WORKSPACES.to_vec();
            deployed.retain(|workspace| definition(&world, workspace).code.is_some());
            let ((name, attempt), workspace) = if seed == 0 {
                (scheduled_operation, DEFAULT)
            } else {
                (choose(&mut world.random, &OPERATIONS), choose(&mut world.random, &deployed))
            };

            println!("seed {seed}: {name} in {workspace}");
            match attempt(&mut world, workspace) {
                Ok(()) => {
                    accepted.insert(name);
                }
                Err(refusal) => println!("  refused: {refusal}"),
            }
        }
    }

    assert_eq!(accepted, BTreeSet::from(OPERATIONS.map(|(name, _)| name)));
}

/// Runs a command to its end, and checks the properties for all applications.
fn check(world: &mut World, command: &Command) -> Result<(), Rejection> {
    let before = WORKSPACES.map(|workspace| (workspace, definition(world, workspace)));
    let comparison = try_run(world, command)?;
    assert!(!format!("{comparison:?}").contains(SECRET), "{comparison:#?}");

    for (workspace, before) in before {
        let after = definition(world, workspace);
        let mut unnamed = differences(&before, &after);
        for difference in comparison.iter().filter(|difference| difference.workspace == stub(workspace)) {
            unnamed.remove(&(difference.part, difference.name.clone()));
        }
        assert!(unnamed.is_empty(), "{unnamed:?} of {workspace} is not in {comparison:#?}");
        if after != before {
            check_export(world, workspace, &after);
        }
    }

    Ok(())
}

fn check_export(world: &mut World, workspace: &str, current: &Definition) {
    let text = serde_json::to_string(&document::export(current.clone())).unwrap();
    assert!(!text.contains(SECRET), "{text}");

    for unmentioned in [Unmentioned::Keep, Unmentioned::Prune] {
        let wanted = document::applied(current.clone(), serde_json::from_str(&text).unwrap(), unmentioned).unwrap();
        let command = requests::define(world, workspace, wanted, Operation::Edit).unwrap();
        assert_eq!(submit(world, &command), Ok((Outcome::Done, Vec::new())), "{unmentioned:?}");
        assert_eq!(definition(world, workspace), *current, "{unmentioned:?}");
    }
}

fn other_workspace(workspace: &str) -> &'static str {
    if workspace == LIVE { DEFAULT } else { LIVE }
}

fn define(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    let wanted = random_definition(world, workspace);
    check(world, &requests::define(world, workspace, wanted, Operation::Edit)?)
}

fn set(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    let values = [("command", Some("other")), ("command", None), ("memory", Some("256M")), ("health", Some("off"))];
    let (key, value) = choose(&mut world.random, &values);
    let mut wanted = definition(world, workspace);
    compile::set_key(&mut wanted, &type_name(choose(&mut world.random, &["web", "worker"])), key, value)?;
    check(world, &requests::define(world, workspace, wanted, Operation::Edit)?)
}

fn env(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    let random = &mut world.random;
    let name = choose(random, &["LEVEL", "STORE", "COLOR"]);
    let value = (!random.one_in(4)).then(|| random_value(random));
    check(world, &requests::env(workspace, name, value))
}

fn scale(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    let quantity = choose(&mut world.random, &[0, 1, 2]);
    check(world, &requests::scale(world, workspace, quantity))
}

/// A deployment that also imports variables and suggests a kept path.
fn random_deployment(world: &mut World, workspace: &str, manifest: &str) -> DeploymentRequest {
    let mut request = requests::upload(world, workspace, manifest);
    for key in ["TAG", "LEVEL", "worker/QUEUE"] {
        let value = world.random.below(3).to_string();
        if world.random.one_in(2) {
            request.options.imports.push(requests::import(key, &value));
        }
    }

    let suggests_path = world.random.one_in(3);
    if suggests_path && request.checked.spec.images().next().is_none() {
        request.content.suggested_keep.push("media".to_owned().try_into().unwrap());
    }

    request
}

fn deploy(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    let manifest = random_manifest(&mut world.random);
    let request = random_deployment(world, workspace, &manifest);
    check(world, &requests::derive(world, &request)?)
}

fn deploy_images(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    // An image cannot keep the paths of other code, so first remove the kept paths.
    let mut wanted = definition(world, workspace);
    wanted.keep.clear();
    check(world, &requests::define(world, workspace, wanted, Operation::Edit)?)?;

    let manifest = image_manifest(world.random.below(2));
    let request = random_deployment(world, workspace, &manifest);
    check(world, &requests::derive(world, &request)?)
}

/// A deployment that can be derived but not applied, because no node has the language. It must leave no trace.
fn deploy_in_vain(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    let manifest = random_manifest(&mut world.random).replace("shell, version: 1", "shell, version: 2");
    let request = random_deployment(world, workspace, &manifest);
    let command = requests::derive(world, &request)?;

    let before = world.state.clone();
    assert!(submit(world, &command).is_err());
    assert!(world.state == before);
    Ok(())
}

fn roll_back_code(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    let before = definition(world, workspace);
    let Some(release) = previous_code(application(world, workspace)).cloned() else {
        return deploy(world, workspace).and_then(|()| roll_back_code(world, workspace));
    };

    check(world, &requests::reuse(world, workspace, &release)?)?;
    let after = definition(world, workspace);
    assert_eq!((after.variables, after.overrides), (before.variables, before.overrides));
    Ok(())
}

fn promote(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    let original = application(world, workspace).id;
    let content = source::deployed(&world.state, original).unwrap();
    let source =
        choose(&mut world.random, &[CodeSource::Promotion(original), CodeSource::PromotionWithSettings(original)]);
    let request = requests::deployment(other_workspace(workspace), content, source);
    check(world, &requests::derive(world, &request)?)
}

fn preview(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    follow(world, workspace)?;
    deploy(world, PREVIEW)
}

fn follow(world: &mut World, _: &str) -> Result<(), Rejection> {
    check(world, &requests::preview(world)?)
}

/// A deletion has no comparison. Instead, undoing it must restore everything.
fn delete_and_undelete(world: &mut World, workspace: &str) -> Result<(), Rejection> {
    // Previews cannot be undeleted.
    let workspace = if workspace == PREVIEW { DEFAULT } else { workspace };
    let before = WORKSPACES.map(|workspace| (workspace, definition(world, workspace)));
    let delete = Command::DeleteApplication(DeleteApplication { application: application(world, workspace).id });
    let delete = requests::by_user(world, delete);

    try_run(world, &delete)?;
    assert_eq!(definition(world, workspace), Definition::default());

    undelete(world, workspace);

    for (workspace, before) in before {
        let after = definition(world, workspace);
        assert_eq!(after.variables, before.variables);
        assert_eq!(after.access, before.access);
        assert_eq!(after.code.as_ref().map(|code| &code.manifest), before.code.as_ref().map(|code| &code.manifest));
        assert_eq!(document::export(after), document::export(before));
    }
    Ok(())
}

fn undelete(world: &mut World, workspace: &str) {
    let command = requests::undelete(world, workspace);
    check(world, &command.unwrap()).unwrap();
}

/// Applies the parts of another definition that a file can contain.
fn apply(world: &mut World, workspace: &str, unmentioned: Unmentioned) -> Result<(), Rejection> {
    let current = definition(world, workspace);
    let exported = document::export(random_definition(world, workspace));
    let document = ApplicationDocument {
        set: exported.set,
        variables: exported.variables,
        quantities: exported.quantities,
        keep: exported.keep,
        domains: exported.domains,
        allow: exported.allow,
        login: exported.login,
        error_pages: exported.error_pages,
        preview_variables: exported.preview_variables,
        preview_scrub: exported.preview_scrub,
        preview_options: exported.preview_options,
        stopped: exported.stopped,
        ..ApplicationDocument::default()
    };

    let wanted = document::applied(current, document, unmentioned)?;
    check(world, &requests::define(world, workspace, wanted, Operation::Edit)?)
}
