//! The commands that the API derives from requests.

use std::collections::BTreeMap;

use common::application::image::ImageConfig;
use common::digest::Digest;
use common::secret::Secret;
use pacemaker_core::command::{ChangeSettings, Command, Rejection, Rollback, Scale, SetStopped, StartRun};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::records::applications::{Version, VersionTarget};
use pacemaker_core::records::definitions::{DataSource, Definition};
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::records::users::Author;
use pacemaker_views::definition::previews::follow_original;
use pacemaker_views::definition::publication::define_publication;
use pacemaker_views::definition::{compile, deleted};
use pacemaker_views::deployment::images::{ResolvedImage, ResolvedImages};
use pacemaker_views::deployment::settings::NewSetting;
use pacemaker_views::deployment::{
    CodeSource, DeploymentError, DeploymentOptions, DeploymentRequest, DerivedDeployment, Surroundings,
    derive_deployment,
};
use pacemaker_views::releases::source::DeployedSource;

use super::{DEFAULT, PREVIEW, application, definition, hello, stub, type_name};
use crate::world::World;

pub(super) type Request = Result<Command, Rejection>;

/// In these tests, a sealed value is its own text.
#[expect(clippy::unnecessary_wraps, reason = "it stands for a decryption, which can fail")]
pub(super) fn open_secret(_name: &str, sealed: &Sealed) -> Option<String> {
    Some(sealed.0.clone())
}

pub(super) fn define(world: &World, workspace: &str, wanted: Definition, operation: Operation) -> Request {
    compile::define(&world.state, &stub(workspace), &hello(), wanted, operation).map(Command::Define)
}

pub(super) fn edit(world: &World, workspace: &str, change: impl FnOnce(&mut Definition)) -> Request {
    let mut wanted = definition(world, workspace);
    change(&mut wanted);
    define(world, workspace, wanted, Operation::Edit)
}

/// Uploads a new source for the deployment.
pub(super) fn deploy(world: &mut World, workspace: &str, manifest: &str) -> Request {
    let request = upload(world, workspace, manifest);
    derive(world, &request)
}

/// Uploads a new source, and returns the plain request to deploy it.
pub(super) fn upload(world: &mut World, workspace: &str, manifest: &str) -> DeploymentRequest {
    let source = world.upload(&format!("source at {}", world.state.applied())).digest;
    let content = DeployedSource {
        manifest: manifest.to_owned(),
        source,
        package: None,
        revision: None,
        origin: None,
        suggested_keep: Vec::new(),
        has_fetched_languages: false,
        tools: Vec::new(),
        pinned: Vec::new(),
    };
    deployment(workspace, content, CodeSource::Upload)
}

pub(super) fn deployment(workspace: &str, content: DeployedSource, source: CodeSource) -> DeploymentRequest {
    DeploymentRequest {
        id: content.source.clone(),
        workspace: stub(workspace),
        checked: common::manifest::parse(&content.manifest).unwrap(),
        content,
        options: DeploymentOptions { source, promote: true, ..DeploymentOptions::default() },
        secrets: BTreeMap::new(),
        cron_key: Secret::new("A".repeat(64)),
    }
}

/// Derives a deployment. In the registries, each image has the digest of its name.
fn derive_all(world: &World, request: &DeploymentRequest) -> Result<DerivedDeployment, Rejection> {
    let mut images = ResolvedImages::new();
    loop {
        let surroundings = Surroundings { reports: &world.reports, images: &images, open: &open_secret };
        let lookups = match derive_deployment(&world.state, request, surroundings) {
            Ok(derived) => return Ok(derived),
            Err(DeploymentError::Refused(rejection)) => return Err(rejection),
            Err(DeploymentError::ImagesNeeded(lookups)) => lookups,
            Err(error) => panic!("{error}"),
        };

        for lookup in lookups {
            let image = ResolvedImage {
                digest: format!("sha256:{}", Digest::of(lookup.name.as_bytes())),
                config: ImageConfig::default(),
            };
            images.insert(lookup, image);
        }
    }
}

/// The command of a deployment.
pub(super) fn derive(world: &World, request: &DeploymentRequest) -> Request {
    derive_all(world, request).map(|derived| derived.command)
}

/// A deployment whose job ends without an observation, even if its manifest is planned.
pub(super) fn derive_unobserved(world: &World, request: &DeploymentRequest) -> Command {
    let mut command = derive(world, request).unwrap();
    let Command::Deployment(deployment) = &mut command else { panic!("{command:?} is not a deployment") };
    deployment.observation = None;
    command
}

/// A value of an `.env` file, for `NAME` or `TYPE/NAME`.
pub(super) fn import(key: &str, value: &str) -> NewSetting {
    let (instance_type, name) = match key.split_once('/') {
        Some((instance_type, name)) => (Some(type_name(instance_type)), name),
        None => (None, key),
    };
    NewSetting {
        instance_type,
        name: name.parse().unwrap(),
        sealed: Sealed(value.to_owned()),
        plain: Some(value.to_owned()),
    }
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
    Command::Rollback(Rollback { application: application(world, workspace).id })
}

pub(super) fn reuse(world: &World, workspace: &str, release: &Version) -> Request {
    let mut wanted = definition(world, workspace);
    wanted.code = Some(release.code());
    define(world, workspace, wanted, Operation::Reuse(release.number))
}

pub(super) fn stop(world: &World, workspace: &str) -> Command {
    Command::SetStopped(SetStopped { application: application(world, workspace).id, is_stopped: true })
}

pub(super) fn start(world: &World, workspace: &str) -> Command {
    Command::SetStopped(SetStopped { application: application(world, workspace).id, is_stopped: false })
}

pub(super) fn publish(world: &World, from: &str, to: &str) -> Request {
    define_publication(&world.state, application(world, from), &stub(to)).map(Command::Define)
}

/// Creates or updates the preview of the application in `DEFAULT`.
pub(super) fn preview(world: &World) -> Request {
    follow_original(&world.state, application(world, DEFAULT).id, &stub(PREVIEW)).map(Command::Define)
}

pub(super) fn undelete(world: &World, workspace: &str) -> Request {
    let wanted = deleted::undeleted(&world.state, &stub(workspace), &hello())?;
    define(world, workspace, wanted, Operation::Transfer(DataSource::FinalBackups))
}

/// A one-off command on the first node.
pub(super) fn one_off(world: &World, workspace: &str) -> Command {
    let application = application(world, workspace);
    Command::StartRun(StartRun {
        target: VersionTarget { application: application.id, version: application.current.unwrap() },
        instance_type: type_name("web"),
        node: *world.hearts.keys().next().unwrap(),
        command_line: None,
        program: "sh".to_owned(),
        command: None,
    })
}

/// Adds an author. A command without one counts as the platform's own.
pub(super) fn by_user(world: &World, command: Command) -> Command {
    let author = Author { name: "laura".to_owned(), address: None };
    command.with_key(world.state.applied().to_string()).with_author(Some(author))
}
