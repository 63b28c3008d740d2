//! `pm rollback`: makes an earlier release current again.

use clap::Args;
use common::api::VersionAction;
use common::api::applications::{ACT_ON_VERSION, ROLLBACK};
use common::api::definitions::{CodeRollback, ROLL_BACK_CODE};
use common::id::{ApplicationName, VersionNumber};

use super::job::finish;
use crate::connection::Connection;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;
use crate::terminal::value;

/// Arguments of `pm rollback`.
#[derive(Debug, Args)]
pub(crate) struct RollbackArguments {
    /// The application.
    application: ApplicationName,
    /// The release, as in `pm release list` [default: the one that was current before].
    #[arg(value_parser = value::release)]
    release: Option<VersionNumber>,
    /// The release, if the application is left out.
    #[arg(long, value_name = "RELEASE", value_parser = value::release, conflicts_with = "release")]
    to: Option<VersionNumber>,
    /// Go back to the earlier code, but keep today's settings, secrets and services.
    #[arg(long)]
    code_only: bool,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

/// Rolls back, and waits for it unless `--detach` is given.
pub(crate) async fn run(connection: &Connection, arguments: &RollbackArguments) -> CommandResult {
    let name = &arguments.application;
    let detach = arguments.detach;
    let application = connection.application(name).await?;
    let action = format!("roll `{}` back", application.name);

    let send = async || match arguments.release.or(arguments.to) {
        release if arguments.code_only => {
            connection.change(&ROLL_BACK_CODE, application.id, &CodeRollback { release }, &action).await
        }
        Some(release) => {
            let path = (application.id, release, VersionAction::Promote);
            connection.change(&ACT_ON_VERSION, path, &(), &action).await
        }
        None => connection.change(&ROLLBACK, application.id, &(), &action).await,
    };
    let started = when_idle(connection, name, send).await?;
    finish(connection, &started, &action, detach).await
}
