//! `pm app publish --code-only`: deploys what runs in one workspace to another one.

use clap::Args;
use common::api::CopyRequest;
use common::api::applications::COPY;
use common::id::{ApplicationId, ApplicationName, WorkspaceStub};

use super::job::finish;
use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;

/// Arguments of `pm app publish --code-only`.
#[derive(Debug, Args)]
pub(crate) struct PromoteArguments {
    /// The application.
    pub(crate) application: ApplicationName,
    /// The workspace to deploy to.
    #[arg(long, value_name = "WORKSPACE")]
    pub(crate) to: WorkspaceStub,
    /// Return immediately instead of waiting.
    #[arg(long)]
    pub(crate) detach: bool,
}

/// Deploys the same package, with the settings and services of the other workspace.
pub(crate) async fn run(arguments: &PromoteArguments, global: &GlobalArguments) -> CommandResult {
    let connection = &Connection::to_workspace(global).await?;
    // The request uses a connection to the other workspace, so that it waits for a job that is in progress there.
    let target = Connection::open(&GlobalArguments { workspace: arguments.to.clone(), ..global.clone() })?;
    let application = connection.application(&arguments.application).await?;
    let action = format!(
        "deploy `{}` of workspace `{}` to workspace `{}`",
        application.name, connection.workspace, arguments.to
    );

    let request = |confirms| CopyRequest { workspace: arguments.to.clone(), with_settings: false, confirms };
    let send = async || target.redeploy(&COPY, application.id, &request, &action).await;
    let started = when_idle(&target, &arguments.application, send).await?;
    finish(connection, &started, &action, arguments.detach).await
}

/// An application's ID for requests, and its name for messages.
#[derive(Clone, Copy)]
pub(crate) struct ApplicationRef<'a> {
    pub(crate) id: ApplicationId,
    pub(crate) name: &'a ApplicationName,
}
