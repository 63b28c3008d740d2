//! `pm service export --table`: exports some tables of a database, of a copy, or of a backup. The cluster leaves out
//! the rest, so only these tables are downloaded.

use clap::Args;
use common::api::backups::EXPORT_TABLES;
use common::url_path;

use super::orders::ApplicationService;
use super::{ClientTask, ServiceTarget, copy, find};
use crate::commands::run::show_to_end;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::data;

/// Arguments of `pm service export`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm service export shop > shop.sql                              writes all data
  pm service export shop --table orders > orders.sql             writes one table
  pm service export shop check --table orders > orders.sql       takes it from the copy `check`
  pm service export shop --backup 3 --table orders > orders.sql  takes it from backup 3")]
pub(crate) struct ExportArguments {
    #[command(flatten)]
    pub(super) target: ServiceTarget,
    /// Only these tables of a PostgreSQL or MySQL database. The name of a copy can then replace that of the service.
    #[arg(long = "table", value_name = "NAME", num_args = 1..)]
    pub(super) tables: Vec<String>,
    /// Take the tables from the backup with this number.
    #[arg(long, value_name = "NUMBER", requires = "tables")]
    backup: Option<u64>,
}

/// Writes a dump of the tables to standard output.
pub(super) async fn export(connection: &Connection, arguments: &ExportArguments) -> CommandResult {
    let ExportArguments { target, tables, backup } = arguments;
    if let Some(number) = backup {
        return data::mark_if_incomplete(export_from_backup(connection, target, *number, tables).await);
    }

    let options: Vec<String> = tables.iter().map(|table| format!("--table={table}")).collect();
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    data::mark_if_incomplete(copy::run_on_service_or_copy(connection, target, ClientTask::Export, &options).await)
}

async fn export_from_backup(
    connection: &Connection,
    target: &ServiceTarget,
    number: u64,
    tables: &[String],
) -> CommandResult {
    let action = format!("export tables from backup {number} of `{}`", target.application);
    let ApplicationService { application, service } = find(connection, target, &action).await?;

    let tables = url_path::encode_query_value(&tables.join("\n"));
    let path = format!("{}?tables={tables}", EXPORT_TABLES.path_to(&(application.id, service.name, number)));
    let frames = connection.client.stream_at(&EXPORT_TABLES, path, None).await.map_err(connection.failed(&action))?;
    show_to_end(frames, connection, action).await
}
