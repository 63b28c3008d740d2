//! `pm restart`: replaces the processes of the current version.

use clap::Args;
use common::api::applications::RESTART;
use common::id::ApplicationName;

use super::job::finish;
use super::keep::warn_unkept;
use crate::connection::Connection;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;

/// Arguments of `pm restart`.
#[derive(Debug, Args)]
pub(crate) struct RestartArguments {
    /// The application.
    application: ApplicationName,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

/// Restarts an application, and waits for it unless `--detach` is given.
pub(crate) async fn run(connection: &Connection, arguments: &RestartArguments) -> CommandResult {
    let (name, detach) = (&arguments.application, arguments.detach);
    let application = connection.application(name).await?;
    let action = format!("restart `{}`", application.name);
    let send = async || {
        connection
            .change(&RESTART, application.id, &(), &action)
            .await
    };
    let started = when_idle(connection, name, send).await?;
    finish(connection, &started, &action, detach).await?;
    if !detach {
        warn_unkept(connection, name, Some(&application)).await;
    }
    Ok(())
}
