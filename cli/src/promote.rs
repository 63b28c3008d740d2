//! `pm promote`: deploys what runs in one workspace to another one.

use clap::Args;
use common::api::CopyRequest;
use common::api::applications::COPY;
use common::id::{ApplicationName, WorkspaceStub};

use crate::access::GlobalArguments;
use crate::connection::{Connection, idempotency_key};
use crate::error::CommandError;
use crate::job::finish;
use crate::turn::in_turn;

/// Arguments of `pm promote`.
#[derive(Debug, Args)]
pub(crate) struct PromoteArguments {
    /// The application.
    application: ApplicationName,
    /// The workspace to deploy to.
    #[arg(long, value_name = "WORKSPACE")]
    to: WorkspaceStub,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

/// Deploys the same package, with the settings and services of the other workspace.
pub(crate) async fn run(
    arguments: &PromoteArguments,
    global: &GlobalArguments,
) -> Result<(), CommandError> {
    let connection = &Connection::to_workspace(global).await?;
    // If a job is in progress in the other workspace, this waits for it.
    let target = Connection::open(&GlobalArguments {
        workspace: arguments.to.clone(),
        ..global.clone()
    })?;
    let application = connection.application(&arguments.application).await?;
    let doing = format!(
        "deploy `{}` of workspace `{}` to workspace `{}`",
        application.name, connection.workspace, arguments.to
    );
    let request = CopyRequest {
        workspace: arguments.to.clone(),
    };
    let ask = async || {
        let key = idempotency_key()?;
        Ok(target
            .client
            .change(&COPY, application.id, &request, Some(&key))
            .await)
    };
    let asked = in_turn(&target, &arguments.application, !arguments.detach, ask).await?;
    let started = asked.map_err(connection.failed(doing.clone()))?;
    finish(connection, &started, &doing, arguments.detach).await
}
