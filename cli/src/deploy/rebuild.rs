//! `pm deploy --rebuild`: builds the source that the cluster has of the current version.

use common::api::applications::{REBUILD, RebuildRequest};
use common::id::ApplicationName;

use super::{DeployArguments, deploying, human, read_manifest, see_through};
use crate::access::GlobalArguments;
use crate::connection::{Connection, idempotency_key};
use crate::error::CommandError;
use crate::turn::in_turn;

pub(super) async fn run(
    arguments: &DeployArguments,
    global: &GlobalArguments,
) -> Result<(), CommandError> {
    let name = application(arguments)?;
    let connection = &Connection::to_workspace(global).await?;
    let doing = format!("build `{name}` again");
    let before = connection.application(&name).await?;
    let request = RebuildRequest {
        clean: arguments.clean,
        promote: !arguments.no_promote,
    };
    let ask = async || {
        let key = idempotency_key()?;
        Ok(connection
            .client
            .change(&REBUILD, before.id, &request, Some(&key))
            .await)
    };
    let started = in_turn(connection, &name, !arguments.detach, ask).await?;
    let started = started.map_err(connection.failed(&doing))?;
    connection
        .progress
        .line("building the source of the current version again; no files are sent");
    let deployed = see_through(
        connection,
        arguments,
        (&name, &started, Some(&before)),
        &doing,
    )
    .await?;
    connection.output.result(&deployed, human)
}

/// The application that the arguments name. A word without a slash is its name, even if a directory has it too.
fn application(arguments: &DeployArguments) -> Result<ApplicationName, CommandError> {
    let word = arguments
        .directory
        .to_str()
        .filter(|word| !word.starts_with('.'));
    let named = word.and_then(|word| ApplicationName::parse(word).ok());
    match arguments.name.clone().or(named) {
        Some(name) => Ok(name),
        None => Ok(read_manifest(arguments, &deploying(&arguments.directory))?
            .checked
            .spec
            .application),
    }
}
