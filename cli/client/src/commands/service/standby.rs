//! `pm service standby`: adds or removes the standby of a service.

use clap::Args;
use common::api::applications::ServiceView;
use common::api::standby::{SET, StandbyRequest};
use serde_json::json;

use super::orders::{ServiceRef, wait_until};
use super::{ServiceTarget, find};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};

/// Arguments of `pm service standby`.
#[derive(Debug, Args)]
pub(crate) struct StandbyArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// Remove the standby.
    #[arg(long)]
    off: bool,
}

/// Adds a standby and waits until it has a copy, or removes it.
pub(super) async fn run(connection: &Connection, arguments: &StandbyArguments) -> CommandResult {
    let StandbyArguments { target, off } = arguments;
    let action = format!(
        "{} a standby for `{}`",
        if *off { "remove" } else { "add" },
        target.application
    );
    let (application, service) = find(connection, target, &action).await?;
    let name = &service.name;
    let body = StandbyRequest { wanted: !off };
    connection
        .change(&SET, (application.id, name.clone()), &body, &action)
        .await?;
    let has_ended = |service: &ServiceView| {
        service
            .standby
            .as_ref()
            .is_none_or(|one| one.has_copy() || one.trouble.is_some())
    };
    let standby = wait_until(
        connection,
        ServiceRef::new(application.id, name),
        &action,
        has_ended,
    )
    .await?
    .standby;
    if let Some(reason) = standby
        .as_ref()
        .filter(|one| !one.has_copy())
        .and_then(|one| one.trouble.clone())
    {
        let next = "the cluster keeps trying, and `pm service show` has the progress";
        return Err(CommandError::failed(action, reason).next(next));
    }
    connection.print(&json!({ "standby": standby }), |_| match &standby {
        Some(standby) => format!("`{name}` has a standby: {}.", standby.summary),
        None => format!("`{name}` has no standby now."),
    })
}
