//! `pm deploy IMAGE`: changes the image of an application, or deploys a manifest that names nothing else.

use common::api::ApplicationView;
use common::api::definitions::{SET, SetRequest};
use common::application::image::{is_reference, repository};
use common::id::ApplicationName;
use project::from_image;

use super::{DeployArguments, Deployment, StartedDeployment, find, human};
use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::connection::queue::when_idle;
use crate::error::{CommandError, CommandResult};
use crate::projects::manifest::MANIFEST_FILE;
use crate::projects::temporary::TemporaryDirectory;
use crate::terminal::confirm;

/// True for the name of an image. It needs a tag, a digest or a registry, so that a mistyped directory never runs a
/// stranger's image.
pub(crate) fn is_image(text: &str) -> bool {
    let has_registry = text.split_once('/').is_some_and(|(host, _)| host.contains('.'));
    is_reference(text) && (text.contains(':') || has_registry)
}

/// Returns the image that is given in the arguments, if any.
pub(super) fn from_arguments(arguments: &DeployArguments) -> CommandResult<Option<&str>> {
    let reference = arguments.directory.to_str().filter(|text| is_image(text) && !arguments.directory.exists());

    let has_image_flags = arguments.port.is_some() || !arguments.volume.is_empty() || arguments.auto_update.is_some();
    if has_image_flags && reference.is_none() {
        let reason = "--port, --volume and --auto-update are for an image with its tag, such as nginx:1";
        return Err(CommandError::usage("deploy", reason)
            .next("for a project, write `port`, `volumes` or `auto_update` in its manifest"));
    }
    if reference.is_some() || arguments.rebuild || arguments.pull || arguments.update_tools {
        arguments.approach.check_unused_dockerfile("an image, --rebuild, --pull or --update-tools")?;
    }

    Ok(reference)
}

pub(super) async fn run(reference: &str, arguments: &DeployArguments, global: &GlobalArguments) -> CommandResult {
    let action = format!("deploy {reference}");
    let connection = Connection::to_workspace(global).await?;
    let name = application_name(reference, arguments, &action)?;
    let before = find(&connection, &name).await?;

    let current = before.iter().flat_map(|view| &view.versions).find(|version| version.is_current);
    let types = current.into_iter().flat_map(|version| &version.instance_types);
    let matching_type = types
        .clone()
        .find(|spec| spec.image.as_deref().is_some_and(|image| repository(image) == repository(reference)));

    let replaces_other_software = current.is_some() && matching_type.is_none();
    let should_ask = !connection.review.is_dry_run && connection.review.asks && arguments.name.is_none();
    if replaces_other_software && should_ask {
        let warning = format!("`{name}` runs something else than this image, and would be replaced.");
        let next = format!("choose another name with --name, or replace the application with `--name {name}`");
        confirm::ask(&warning, name.as_str(), &action, &next)?;
    }

    let has_image = types.filter_map(|spec| spec.image.as_ref()).any(|image| image.contains("sha256:"));
    if has_image && let Some(before) = &before {
        if arguments.rehearse {
            return Err(CommandError::usage(&action, "`--rehearse` needs a project, and cannot replace only an image")
                .next("name the new image in the manifest, and rehearse its directory"));
        }
        return update(&connection, reference, arguments, before).await;
    }

    let port = arguments.port.or_else(|| matching_type?.port);
    let mut manifest = from_image(name.as_str(), reference, port).manifest;
    if arguments.auto_update.unwrap_or_else(|| matching_type.is_some_and(|spec| spec.auto_update)) {
        manifest.push_str("        auto_update: true\n");
    }
    if !arguments.volume.is_empty() {
        manifest += &format!("        volumes: {}\n", serde_json::json!(arguments.volume));
    }

    let failed = |error: std::io::Error| CommandError::file(&action, &error);
    let temp_dir = TemporaryDirectory::new().map_err(failed)?;
    std::fs::write(temp_dir.path().join(MANIFEST_FILE), manifest).map_err(failed)?;
    let deployment = Deployment {
        arguments: DeployArguments { directory: temp_dir.path().to_owned(), ..arguments.clone() },
        label: Some(reference.to_owned()),
        ..Deployment::default()
    };
    super::output::print(&connection, &deployment.deploy(&connection).await?)
}

/// Changes the image of an application, and the options that the flags set.
async fn update(
    connection: &Connection,
    reference: &str,
    arguments: &DeployArguments,
    before: &ApplicationView,
) -> CommandResult {
    let action = format!("deploy {reference}");
    let name =
        ApplicationName::parse(&before.name).map_err(|error| CommandError::failed(&action, error.to_string()))?;

    let values = [
        ("port", arguments.port.map(|port| port.to_string())),
        ("auto_update", arguments.auto_update.map(|is_on| is_on.to_string())),
    ];
    let request = SetRequest {
        instance_type: None,
        values: values
            .into_iter()
            .filter(|(_, value)| value.is_some())
            .map(|(key, value)| (key.to_owned(), value))
            .collect(),
        image: Some(reference.to_owned()),
        no_promote: arguments.no_promote,
        backup: arguments.backup,
        volumes: arguments.volume.clone(),
    };

    let send = async || connection.change(&SET, before.id, &request, &action).await;
    for started in &when_idle(connection, &name, send).await?.jobs {
        let deployment = StartedDeployment { application: &name, started, before: Some(before) };
        connection.print(&deployment.follow(connection, arguments, &action).await?, human)?;
    }
    Ok(())
}

fn application_name(reference: &str, arguments: &DeployArguments, action: &str) -> CommandResult<ApplicationName> {
    if let Some(name) = &arguments.name {
        return Ok(name.clone());
    }

    let image_name = repository(reference).rsplit('/').next().unwrap_or_default().replace('_', "-");
    ApplicationName::parse(&image_name)
        .map_err(|error| CommandError::usage(action, error.to_string()).next("choose one with --name"))
}
