//! `pm deploy --rebuild`, `--pull` and `--update-tools`: builds the source that the cluster has of the current version.

use common::api::applications::{REBUILD, RebuildRequest};
use common::id::ApplicationName;

use super::{DeployArguments, StartedDeployment, human, read_manifest};
use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::connection::queue::when_idle;
use crate::error::{CommandResult, code};

pub(super) async fn run(arguments: &DeployArguments, global: &GlobalArguments) -> CommandResult {
    let name = application_from_arguments(arguments)?;
    let connection = &Connection::to_workspace(global).await?;
    let action = format!("build `{name}` again");
    let before = connection.application(&name).await?;

    let request = |confirms| RebuildRequest {
        clean: arguments.clean,
        pull: arguments.pull,
        update_tools: arguments.update_tools,
        backup: arguments.backup,
        promote: !arguments.no_promote,
        confirms,
    };
    let send = async || connection.redeploy(&REBUILD, before.id, &request, &action).await;
    let started = when_idle(connection, &name, send).await;
    let started = match (started, before.current) {
        (Err(error), Some(version)) if error.code == code::UNCHANGED => {
            let result =
                serde_json::json!({ "application": name, "version": version, "job": null, "urls": before.urls });
            return connection
                .print(&result, |_| format!("Nothing has changed: release {version} has the newest images."));
        }
        (started, _) => started?,
    };

    connection.inform("building the source of the current release again; no files are sent");
    let started = StartedDeployment { application: &name, started: &started, before: Some(&before) };
    let deployed = started.follow(connection, arguments, &action).await?;
    connection.print(&deployed, human)
}

/// The application that the arguments name. A word without a slash is its name, even if a directory has that name too.
fn application_from_arguments(arguments: &DeployArguments) -> CommandResult<ApplicationName> {
    let argument = arguments.directory.to_str().filter(|argument| !argument.starts_with('.'));
    let name_in_argument = argument.and_then(|argument| ApplicationName::parse(argument).ok());
    match arguments.name.clone().or(name_in_argument) {
        Some(name) => Ok(name),
        None => Ok(read_manifest(arguments)?.checked.spec.application),
    }
}
