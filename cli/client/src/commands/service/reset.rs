//! `pm service reset`: empties a database. It restores an empty dump, so it can be undone like any restore.

use std::io::Cursor;

use clap::Args;
use common::api::applications::ServiceView;
use common::manifest::service::{self, MYSQL, POSTGRES, REDIS, ServiceKind};

use super::orders::ApplicationService;
use super::replace::{DataSource, Moment, replace};
use super::transfer::stream_of;
use super::{ServiceTarget, find, upload};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;
use crate::terminal::suggestion::command_with_yes;

/// Arguments of `pm service reset`.
#[derive(Debug, Args)]
pub(crate) struct ResetArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(connection: &Connection, arguments: &ResetArguments) -> CommandResult {
    let action = format!("empty a database of `{}`", arguments.target.application);
    let found = find(connection, &arguments.target, &action).await?;
    let ApplicationService { application, service } = &found;
    let name = &service.name;

    let empty_dump = match database_kind(service).map(|kind| kind.plugin) {
        Some(POSTGRES | MYSQL) => "SELECT 1;\n",
        Some(REDIS) => "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n",
        _ => return Err(CommandError::usage(action, format!("`{name}` is not a PostgreSQL, MySQL or Redis"))),
    };
    if !arguments.yes {
        let warning = format!("This removes all data from `{name}` of `{}`. It is kept for a week.", application.name);
        let command = command_with_yes(&format!("service reset {} {name}", application.name), &application.workspace);
        confirm::ask(&warning, name.as_str(), &action, &command)?;
    }

    let number = upload::send(connection, &found, stream_of(Cursor::new(empty_dump)), &action).await?;
    let found = find(connection, &arguments.target, &action).await?;
    let source = DataSource { service: &found, moment: Moment::Backup(number) };
    replace(connection, &found, source, |_| "Loaded an empty database".to_owned()).await
}

/// The kind of a service, if it is a database.
pub(super) fn database_kind(view: &ServiceView) -> Option<&'static ServiceKind> {
    let plugin = view.kind.as_ref().unwrap_or(&view.plugin).as_str();
    let shared = service::server(plugin).map_or(plugin, |server| server.shared);
    service::kind(shared).filter(|kind| kind.database.is_some())
}
