//! `pm service move`: moves a service to another node.

use clap::Args;
use common::api::services::{MOVE, MoveRequest};
use common::manifest::service::POSTGRES;
use serde_json::json;

use super::orders::{ApplicationService, ServiceRef, complete};
use super::{ServiceTarget, find};
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::confirm;
use crate::terminal::suggestion::command_with_yes;
use crate::terminal::value::{self, NodeArgument};

/// Arguments of `pm service move`.
#[derive(Debug, Args)]
pub(crate) struct MoveArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// The node's number or name, as in `pm node list`.
    #[arg(long, value_name = "NODE", value_parser = value::node)]
    to: NodeArgument,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

/// Moves a service to another node, after confirmation.
pub(super) async fn run(connection: &Connection, arguments: &MoveArguments) -> CommandResult {
    let MoveArguments { target, to, yes } = arguments;
    let to = connection.node(to).await?;
    let action = format!("move a service of `{}` to node {to}", target.application);
    let ApplicationService { application, service } = find(connection, target, &action).await?;
    let name = &service.name;

    // The cluster explains that a shared directory needs no move. A switchover is too short to ask about.
    let is_switchover =
        service.standby.is_some() && service.kind.as_ref().is_some_and(|kind| kind.as_str() == POSTGRES);
    if !yes && !service.is_shared_directory() && !is_switchover {
        let subject = match &service.server {
            Some(server) => format!("`{server}`, the server of `{name}`,"),
            None => format!("`{}`, with all its directories,", application.name),
        };
        let warning = format!(
            "{subject} is copied to node {to} while it runs. Then it is down for some seconds, while the last \
             changes follow."
        );
        let command = format!("service move {} {name} --to {to}", application.name);
        let yes_command = command_with_yes(&command, &application.workspace);
        confirm::ask(&warning, name.as_str(), &action, &yes_command)?;
    }

    let names = (application.id, name.clone());
    let body = MoveRequest { node: to };
    let accepted = connection.change(&MOVE, names, &body, &action).await?;
    let service = ServiceRef::new(application.id, name);
    complete(connection, service, accepted, &action).await?;
    connection.print(&json!({ "node": to }), |_| format!("Moved `{name}` to node {to}."))
}
