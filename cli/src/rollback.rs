//! `pm rollback`: makes the previous version current again.

use clap::Args;
use common::api::applications::ROLLBACK;
use common::id::ApplicationName;

use crate::connection::{Connection, idempotency_key};
use crate::error::CommandError;
use crate::job::finish;
use crate::scale::tell_changes;
use crate::turn::in_turn;

/// Arguments of `pm rollback`.
#[derive(Debug, Args)]
pub(crate) struct RollbackArguments {
    /// The application.
    pub(crate) application: ApplicationName,
    /// Return immediately instead of waiting.
    #[arg(long)]
    pub(crate) detach: bool,
}

/// Rolls back, and waits for it unless `--detach` is given.
pub(crate) async fn run(
    connection: &Connection,
    arguments: &RollbackArguments,
) -> Result<(), CommandError> {
    let (name, detach) = (&arguments.application, arguments.detach);
    let application = connection.application(name).await?;
    let doing = format!("roll `{}` back", application.name);
    let send = async || {
        connection
            .change(&ROLLBACK, application.id, &(), &doing)
            .await
    };
    let started = in_turn(connection, name, send).await?;
    finish(connection, &started, &doing, detach).await?;
    if !detach && application.weight.is_none() {
        tell_changes(connection, name).await;
    }
    Ok(())
}
