//! `pm restart`, `pm stop` and `pm start`.

use clap::Args;
use common::api::applications::RESTART;
use common::api::definitions::{START, STOP};
use common::api::{Endpoint, JobStarted, Json, NoQuery};
use common::id::{ApplicationId, ApplicationName};

use super::job::finish;
use crate::connection::Connection;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;

/// Arguments of a verb that only names an application.
#[derive(Debug, Args)]
pub(crate) struct RestartArguments {
    /// The application.
    pub(super) application: ApplicationName,
    /// Return immediately instead of waiting.
    #[arg(long)]
    pub(super) detach: bool,
}

/// Restarts an application.
pub(crate) async fn run(connection: &Connection, arguments: &RestartArguments) -> CommandResult {
    run_action(connection, arguments, &RESTART, "restart").await
}

/// Stops an application.
pub(crate) async fn stop(connection: &Connection, arguments: &RestartArguments) -> CommandResult {
    run_action(connection, arguments, &STOP, "stop").await
}

/// Starts an application.
pub(crate) async fn start(connection: &Connection, arguments: &RestartArguments) -> CommandResult {
    run_action(connection, arguments, &START, "start").await
}

async fn run_action(
    connection: &Connection,
    RestartArguments { application: name, detach }: &RestartArguments,
    endpoint: &Endpoint<ApplicationId, NoQuery, (), Json<JobStarted>>,
    verb: &str,
) -> CommandResult {
    let application = connection.application(name).await?;
    let action = format!("{verb} `{}`", application.name);
    let send = async || connection.change(endpoint, application.id, &(), &action).await;
    let started = when_idle(connection, name, send).await?;
    finish(connection, &started, &action, *detach).await
}
