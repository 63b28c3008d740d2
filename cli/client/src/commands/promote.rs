//! `pm app publish` without `--with-data`: deploys what runs in one workspace to another one.

use clap::Args;
use common::api::CopyRequest;
use common::api::applications::COPY;
use common::id::{ApplicationId, ApplicationName, WorkspaceStub};

use super::job::finish;
use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;

/// Arguments of a publication without data.
#[derive(Debug, Args)]
pub(crate) struct PromoteArguments {
    /// The application.
    pub(crate) application: ApplicationName,
    /// The workspace to deploy to.
    #[arg(long, value_name = "WORKSPACE")]
    pub(crate) to: WorkspaceStub,
    /// True to copy the settings that the other workspace lacks.
    #[arg(skip)]
    pub(crate) with_settings: bool,
    /// Return immediately instead of waiting.
    #[arg(long)]
    pub(crate) detach: bool,
}

/// Deploys the same code, with the data of the other workspace.
pub(crate) async fn run(arguments: &PromoteArguments, global: &GlobalArguments) -> CommandResult {
    let connection = &Connection::to_workspace(global).await?;
    // The request uses a connection to the other workspace, so that it waits for a job that is in progress there.
    let target = Connection::open(&GlobalArguments { workspace: arguments.to.clone(), ..global.clone() })?;
    let application = connection.application(&arguments.application).await?;
    let action = format!(
        "deploy `{}` of workspace `{}` to workspace `{}`",
        application.name, connection.workspace, arguments.to
    );

    let with_settings = arguments.with_settings;
    let request = |confirms| CopyRequest { workspace: arguments.to.clone(), with_settings, confirms };
    let send = async || target.redeploy(&COPY, application.id, &request, &action).await;
    let started = when_idle(&target, &arguments.application, send).await?;
    if with_settings {
        connection.inform("The data and the domains stay where they are: only `--with-data` takes them along.");
    }
    finish(connection, &started, &action, arguments.detach).await
}

/// An application's ID for requests, and its name for messages.
#[derive(Clone, Copy)]
pub(crate) struct ApplicationRef<'a> {
    pub(crate) id: ApplicationId,
    pub(crate) name: &'a ApplicationName,
}
