//! The commands that the API derives from requests.

use common::digest::Digest;
use pacemaker_core::command::{
    ChangeSettings, Command, Deploy, Rejection, Rollback, Scale, SetStopped, StartRun,
};
use pacemaker_core::definition::{Operation, read_manifest};
use pacemaker_core::records::applications::{Version, VersionTarget};
use pacemaker_core::records::definitions::{DataSource, Definition};
use pacemaker_core::records::settings::Value;
use pacemaker_core::records::users::Author;

use super::{DEFAULT, PREVIEW, application, definition, hello, stub, type_name};
use crate::world::World;

pub(super) type Request = Result<Command, Rejection>;

pub(super) fn define(
    world: &World,
    workspace: &str,
    wanted: Definition,
    operation: Operation,
) -> Request {
    world
        .state
        .define(&stub(workspace), &hello(), wanted, operation)
        .map(Command::Define)
}

pub(super) fn edit(
    world: &World,
    workspace: &str,
    change: impl FnOnce(&mut Definition),
) -> Request {
    let mut wanted = definition(world, workspace);
    change(&mut wanted);
    define(world, workspace, wanted, Operation::Edit)
}

/// Uploads a new source for the deployment.
pub(super) fn deploy(world: &mut World, workspace: &str, manifest: &str) -> Request {
    let source = world.upload(&format!("source at {}", world.state.applied()));
    deploy_source(world, workspace, manifest, source.digest)
}

pub(super) fn deploy_source(
    world: &World,
    workspace: &str,
    manifest: &str,
    source: Digest,
) -> Request {
    let known = definition(world, workspace);
    let mut spec = read_manifest(manifest, &known.overrides)?.spec;
    assert!(spec.store_volumes());
    spec.add_services(&known.services);
    assert!(spec.add_kept_paths(&known.keep).is_ok());
    Ok(Command::Deploy(Deploy {
        workspace: stub(workspace),
        spec: Box::new(spec),
        manifest: manifest.to_owned(),
        source,
        promote: true,
        cron_key: None,
        revision: None,
        package: None,
        origin: None,
        settings_of: None,
        secrets: std::collections::BTreeMap::new(),
        backs_up: false,
    }))
}

pub(super) fn env(workspace: &str, name: &str, value: Option<Value>) -> Command {
    Command::ChangeSettings(ChangeSettings {
        workspace: stub(workspace),
        application: hello(),
        changes: vec![(None, [(name.parse().unwrap(), value)].into())],
    })
}

pub(super) fn scale(world: &World, workspace: &str, quantity: u32) -> Command {
    Command::Scale(Scale {
        application: application(world, workspace).id,
        quantities: [(type_name("web"), quantity)].into(),
    })
}

pub(super) fn rollback(world: &World, workspace: &str) -> Command {
    Command::Rollback(Rollback {
        application: application(world, workspace).id,
    })
}

pub(super) fn reuse(world: &World, workspace: &str, release: &Version) -> Request {
    let mut wanted = definition(world, workspace);
    wanted.code = Some(release.code());
    define(world, workspace, wanted, Operation::Reuse(release.number))
}

pub(super) fn stop(world: &World, workspace: &str) -> Command {
    Command::SetStopped(SetStopped {
        application: application(world, workspace).id,
        is_stopped: true,
    })
}

pub(super) fn start(world: &World, workspace: &str) -> Command {
    Command::SetStopped(SetStopped {
        application: application(world, workspace).id,
        is_stopped: false,
    })
}

pub(super) fn publish(world: &World, from: &str, to: &str) -> Request {
    let wanted = definition(world, to).published(definition(world, from));
    let source = DataSource::Published(application(world, from).id);
    define(world, to, wanted, Operation::Transfer(source))
}

/// Creates or updates the preview of the application in `DEFAULT`.
pub(super) fn preview(world: &World) -> Request {
    world
        .state
        .define_preview(application(world, DEFAULT).id, &stub(PREVIEW))
        .map(Command::Define)
}

pub(super) fn undelete(world: &World, workspace: &str) -> Request {
    let wanted = world.state.undeleted(&stub(workspace), &hello())?;
    define(
        world,
        workspace,
        wanted,
        Operation::Transfer(DataSource::FinalBackups),
    )
}

/// A one-off command on the first node.
pub(super) fn one_off(world: &World, workspace: &str) -> Command {
    let application = application(world, workspace);
    Command::StartRun(StartRun {
        target: VersionTarget {
            application: application.id,
            version: application.current.unwrap(),
        },
        instance_type: type_name("web"),
        node: *world.hearts.keys().next().unwrap(),
        program: "sh".to_owned(),
        command: None,
    })
}

/// Adds an author. A command without one counts as the platform's own.
pub(super) fn by_user(world: &World, command: Command) -> Command {
    let author = Author {
        name: "laura".to_owned(),
        address: None,
    };
    command
        .with_key(world.state.applied().to_string())
        .with_author(Some(author))
}
