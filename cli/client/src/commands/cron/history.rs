//! `pm cron history`: the recorded runs, and the scheduled times that were skipped.

use clap::Args;
use common::api::{ApplicationView, CronRunView, CronTrigger};
use common::id::{ApplicationName, RunId};
use common::time::Span;
use host::printable;

use super::suggest_list;
use crate::commands::status::optional;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::{table, variant_name};
use crate::terminal::value;

/// Arguments of `pm cron history`.
#[derive(Debug, Args)]
pub(crate) struct HistoryArguments {
    /// The application.
    application: ApplicationName,
    /// Only this cron: its name, or TYPE/NAME if several types have a cron of that name.
    name: Option<String>,
    /// Show at most this many.
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20, value_parser = value::count)]
    limit: u32,
}

/// The number of runs in one request.
const PAGE_SIZE: u32 = 100;

/// Shows the newest runs.
pub(super) async fn run(connection: &Connection, arguments: &HistoryArguments) -> CommandResult {
    let view = connection.application(&arguments.application).await?;
    let runs = fetch(connection, &view, arguments).await?;
    connection.print(&runs, |runs| human(runs))
}

async fn fetch(
    connection: &Connection,
    view: &ApplicationView,
    arguments: &HistoryArguments,
) -> CommandResult<Vec<CronRunView>> {
    let HistoryArguments { name, limit, .. } = arguments;
    let action = match name {
        Some(name) => format!("show the runs of cron `{name}` of `{}`", view.name),
        None => format!("show the runs of the crons of `{}`", view.name),
    };

    let mut runs: Vec<CronRunView> = Vec::new();
    loop {
        let remaining = limit.saturating_sub(u32::try_from(runs.len()).unwrap_or(u32::MAX));
        let before: Option<RunId> = runs.last().map(|run| run.id);
        if remaining == 0 {
            return Ok(runs);
        }

        let page = connection
            .client
            .cron_runs(view.id, name.as_deref(), before, remaining.min(PAGE_SIZE))
            .await
            .map_err(connection.failed(action.clone()))
            .map_err(|error| suggest_list(error, view))?;
        if page.is_empty() {
            return Ok(runs);
        }
        runs.extend(page);
    }
}

fn human(runs: &[CronRunView]) -> String {
    if runs.is_empty() {
        return "No runs are recorded.".to_owned();
    }
    table(
        &["RUN", "CRON", "SCHEDULED", "STATE", "LATE", "TOOK", "TRIES", "RELEASE", "INSTANCE", "OUTCOME"],
        runs.iter().map(row),
    )
}

fn row(run: &CronRunView) -> Vec<String> {
    vec![
        run.id.to_string(),
        printable(&run.cron),
        describe_scheduled_time(run),
        if run.is_aborted { "aborted".to_owned() } else { variant_name(&run.state) },
        lateness(run).map_or_else(|| "-".to_owned(), Span::rounded),
        run.duration.map_or_else(|| "-".to_owned(), Span::rounded),
        run.attempts.to_string(),
        optional(run.version.as_ref()),
        optional(run.instance.as_ref()),
        printable(&run.outcome),
    ]
}

fn describe_scheduled_time(run: &CronRunView) -> String {
    match (run.trigger, run.count) {
        (CronTrigger::Manual, _) => format!("{} by hand", run.scheduled),
        (CronTrigger::Schedule, 0 | 1) => run.scheduled.to_string(),
        (CronTrigger::Schedule, count) => format!("{} to {} ({count} times)", run.scheduled, run.last_scheduled),
    }
}

/// How long after its scheduled time a run began. Manual runs have no such time.
fn lateness(run: &CronRunView) -> Option<Span> {
    match run.trigger {
        CronTrigger::Schedule => run.started.map(|started| started.since(run.scheduled)),
        CronTrigger::Manual => None,
    }
}
