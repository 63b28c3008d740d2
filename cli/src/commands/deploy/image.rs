//! `pm deploy IMAGE`: deploys a manifest that names nothing but the image.

use common::application::image::is_reference;
use common::id::ApplicationName;
use project::from_image;

use super::{DeployArguments, deploy, find, human};
use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::error::{CommandError, CommandResult};
use crate::projects::manifest::MANIFEST_FILE;
use crate::projects::temporary::TemporaryDirectory;
use crate::terminal::confirm;

/// The image that the arguments name, if they name one. It needs a tag, a digest or a registry, so that a mistyped
/// directory never runs a stranger's image.
pub(super) fn from_arguments(arguments: &DeployArguments) -> CommandResult<Option<&str>> {
    let is_image = |text: &&str| {
        let has_registry = text
            .split_once('/')
            .is_some_and(|(host, _)| host.contains('.'));
        is_reference(text) && (text.contains(':') || has_registry) && !arguments.directory.exists()
    };
    let reference = arguments.directory.to_str().filter(is_image);
    if reference.is_none() && (arguments.port.is_some() || arguments.auto_update.is_some()) {
        let reason = "--port and --auto-update are for an image with its tag, such as nginx:1";
        return Err(CommandError::usage("deploy", reason)
            .next("for a project, write `port` or `auto_update` in its manifest"));
    }
    Ok(reference)
}

pub(super) async fn run(
    reference: &str,
    arguments: &DeployArguments,
    global: &GlobalArguments,
) -> CommandResult {
    let action = format!("deploy {reference}");
    let connection = Connection::to_workspace(global).await?;
    let image_name = repository(reference)
        .rsplit('/')
        .next()
        .unwrap_or_default()
        .replace('_', "-");
    let name = match &arguments.name {
        Some(name) => name.clone(),
        None => ApplicationName::parse(&image_name).map_err(|error| {
            CommandError::usage(&action, error.to_string()).next("choose one with --name")
        })?,
    };
    let before = find(&connection, &name).await?;
    let current = before
        .iter()
        .flat_map(|view| &view.versions)
        .find(|version| version.is_current);
    let types = current.map(|version| version.instance_types.as_slice());
    let matching = match types {
        Some([only]) => Some(only).filter(|only| {
            only.image
                .as_deref()
                .is_some_and(|image| repository(image) == repository(reference))
        }),
        _ => None,
    };
    if types.is_some() && matching.is_none() && arguments.name.is_none() {
        let warning =
            format!("`{name}` runs something else than this image, and would be replaced.");
        let next = format!(
            "choose another name with --name, or replace the application with `--name {name}`"
        );
        confirm::ask(&warning, name.as_str(), &action, &next)?;
    }
    let port = arguments.port.or_else(|| matching?.port);
    let mut manifest = from_image(name.as_str(), reference, port).manifest;
    if arguments
        .auto_update
        .unwrap_or_else(|| matching.is_some_and(|matching| matching.auto_update))
    {
        manifest.push_str("        auto_update: true\n");
    }
    let failed = |error: std::io::Error| CommandError::file(&action, &error);
    let temp_dir = TemporaryDirectory::new().map_err(failed)?;
    std::fs::write(temp_dir.path().join(MANIFEST_FILE), manifest).map_err(failed)?;
    let arguments = DeployArguments {
        directory: temp_dir.path().to_owned(),
        image: Some(reference.to_owned()),
        ..arguments.clone()
    };
    connection.print(&deploy(&connection, &arguments).await?, human)
}

/// The name of an image without its tag and its digest.
fn repository(image: &str) -> &str {
    let name = image.split(['@', ' ']).next().unwrap_or(image);
    name.rsplit_once(':')
        .filter(|(_, tag)| !tag.contains('/'))
        .map_or(name, |(name, _)| name)
}
