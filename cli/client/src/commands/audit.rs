//! `pm user audit`: who changed what.

use clap::Args;
use common::api::changes::{ChangeFilter, ChangeView, JobResult, LIST};
use common::id::ApplicationName;

use crate::connection::Connection;
use crate::connection::format_7::searches_audit_log;
use crate::error::{CommandError, CommandResult};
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
    /// Only changes that mention all of these words, such as "failed restore".
    #[arg(long, value_name = "WORDS")]
    search: Option<String>,
    /// Show at most this many.
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20, value_parser = value::count)]
    limit: u32,
}

/// The most changes in one request.
const PAGE_SIZE: u64 = 500;

/// Lists the changes that people and programs have made.
pub(crate) async fn run(connection: &Connection, arguments: &AuditArguments) -> CommandResult {
    // Upgrade from format 7: the next release deletes this check.
    if arguments.search.is_some() && !searches_audit_log(connection, LIST.action).await? {
        let error = CommandError::failed(LIST.action, "this cluster cannot search its audit log yet");
        return Err(error.next("upgrade it with `pm cluster upgrade`, or leave out `--search`"));
    }

    let application = connection.application_id(arguments.application.as_ref()).await?;
    let mut filter = ChangeFilter {
        application,
        limit: Some(u64::from(arguments.limit)),
        search: arguments.search.clone(),
        ..ChangeFilter::default()
    };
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
    let scope = change.scope().unwrap_or_else(|| "-".to_owned());
    let text = match change.job {
        Some(JobResult { id, result }) => format!("{} (job {id}: {result})", change.text),
        None => change.text.clone(),
    };
    vec![ago(change.at), change.by.clone(), address, scope, text]
}
