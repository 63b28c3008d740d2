//! `pm user audit`: who changed what.

use clap::Args;
use common::api::changes::{ChangeFilter, ChangeView, LIST};
use common::id::ApplicationName;

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::system::now;
use crate::terminal::output::{ago, table};
use crate::terminal::value::{self, Time};

/// Arguments of `pm user audit`.
#[derive(Debug, Args)]
pub(crate) struct AuditArguments {
    /// Only changes that concern this application.
    application: Option<ApplicationName>,
    /// Show all changes of this period, such as 7d.
    #[arg(long, value_name = "TIME", conflicts_with = "limit")]
    since: Option<Time>,
    /// Show at most this many.
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20, value_parser = value::count)]
    limit: u32,
}

/// The most changes in one request.
const PAGE_SIZE: u64 = 500;

/// Lists the changes that people and programs have made.
pub(crate) async fn run(connection: &Connection, arguments: &AuditArguments) -> CommandResult {
    let application = connection.application_id(arguments.application.as_ref()).await?;
    let mut filter = ChangeFilter { application, limit: Some(u64::from(arguments.limit)), before: None };
    let mut changes: Vec<ChangeView> = Vec::new();
    if let Some(time) = arguments.since {
        filter.limit = Some(PAGE_SIZE);
        let now = now();
        let is_wanted = |change: &ChangeView| now.since(change.at) <= time.0;
        loop {
            let page = fetch_changes(connection, &filter).await?;
            filter.before = page.last().map(|change| change.id);
            let is_last = (page.len() as u64) < PAGE_SIZE || !page.last().is_some_and(is_wanted);
            changes.extend(page.into_iter().filter(is_wanted));
            if is_last {
                break;
            }
        }
    } else {
        changes = fetch_changes(connection, &filter).await?;
    }

    connection.print(&changes, |changes| {
        let header = ["WHEN", "WHO", "FROM", "APPLICATION", "CHANGE"];
        table(&header, changes.iter().map(row))
    })
}

async fn fetch_changes(connection: &Connection, filter: &ChangeFilter) -> CommandResult<Vec<ChangeView>> {
    connection.client.get(&LIST, (), filter).await.map_err(connection.failed(LIST.action))
}

fn row(change: &ChangeView) -> Vec<String> {
    let address = change.address.map_or_else(|| "-".to_owned(), |address| address.to_string());
    let scope = match (&change.workspace, &change.application) {
        (Some(workspace), Some(application)) => format!("{workspace}/{application}"),
        (Some(workspace), None) => workspace.to_string(),
        (None, _) => "-".to_owned(),
    };
    vec![ago(change.at), change.by.clone(), address, scope, change.text.clone()]
}
