//! `pm cron`: the requests and commands that the cluster runs on a schedule in an application.

mod added;
mod history;
mod import;
mod list;
mod run;

use clap::{Args, Subcommand};
use common::api::crons::{ABORT, RESUME, SUSPEND};
use common::api::{ApplicationView, CronRequest, ProblemCode};
use common::id::{ApplicationName, RunId};

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::suggestion::application_argument;
use crate::terminal::value;

#[derive(Debug, Subcommand)]
pub(crate) enum CronVerb {
    /// List an application's crons, with their next and last runs.
    List {
        /// The application.
        application: ApplicationName,
    },
    /// Add a cron to those of the manifest. Deployments and rollbacks keep it.
    Add(added::AddArguments),
    /// Add a cron for each job of a crontab, such as the output of `crontab -l`.
    Import(import::ImportArguments),
    /// Remove a cron that was added with `pm cron add` or in the console.
    Remove(CronTarget),
    /// Show past runs, newest first, and why any were skipped.
    History(history::HistoryArguments),
    /// Run a cron now, and wait for its outcome.
    Run(run::RunArguments),
    /// Print the output of a run until it ends, and fail if it fails.
    Follow {
        /// The run's number.
        #[arg(value_parser = value::run)]
        run: RunId,
    },
    /// Abort a run: stop its command or drop its request, without a retry.
    Abort {
        /// The run's number.
        #[arg(value_parser = value::run)]
        run: RunId,
    },
    /// Stop running a cron on its schedule.
    Suspend(CronTarget),
    /// Resume a suspended cron, from its next scheduled time.
    Resume(CronTarget),
    /// Print the application's response to a run, or the output of a command.
    ///
    /// Of a response, the cluster keeps the first megabyte. A command's output is kept like that of an instance.
    Log {
        /// The run's number.
        #[arg(value_parser = value::run)]
        run: RunId,
    },
}

/// One cron of an application.
#[derive(Debug, Args)]
pub(crate) struct CronTarget {
    /// The application.
    application: ApplicationName,
    /// The cron's name, or TYPE/NAME if several types have a cron of that name.
    name: String,
}

pub(crate) async fn run(connection: &Connection, verb: &CronVerb) -> CommandResult {
    match verb {
        CronVerb::List { application } => list::run(connection, application).await,
        CronVerb::Add(arguments) => added::add(connection, arguments).await,
        CronVerb::Import(arguments) => import::run(connection, arguments).await,
        CronVerb::Remove(target) => added::remove(connection, target).await,
        CronVerb::History(arguments) => history::run(connection, arguments).await,
        CronVerb::Run(arguments) => run::run(connection, arguments).await,
        CronVerb::Follow { run } => run::follow(connection, *run).await,
        CronVerb::Abort { run } => abort(connection, *run).await,
        CronVerb::Suspend(target) => suspend(connection, target).await,
        CronVerb::Resume(target) => resume(connection, target).await,
        CronVerb::Log { run } => print_run_response(connection, *run).await,
    }
}

async fn abort(connection: &Connection, run: RunId) -> CommandResult {
    connection.change(&ABORT, run, &(), &format!("abort run {run}")).await?;
    connection.print(&serde_json::json!({ "run": run, "aborted": true }), |_| {
        format!("Aborted run {run}. It is being stopped, and is not retried.")
    })
}

async fn suspend(connection: &Connection, target: &CronTarget) -> CommandResult {
    let CronTarget { application, name } = target;
    let view = connection.application(application).await?;
    let request = CronRequest { cron: name.clone() };
    let action = format!("suspend cron `{name}` of `{application}`");
    connection.change(&SUSPEND, view.id, &request, &action).await.map_err(|error| suggest_list(error, &view))?;

    let result = serde_json::json!({ "cron": name, "suspended": true });
    connection.print(&result, |_| {
        format!(
            "Suspended cron `{name}` of `{application}`. `pm cron resume` resumes it, and `pm cron run` runs it once."
        )
    })
}

async fn resume(connection: &Connection, target: &CronTarget) -> CommandResult {
    let CronTarget { application, name } = target;
    let view = connection.application(application).await?;
    let request = CronRequest { cron: name.clone() };
    let action = format!("resume cron `{name}` of `{application}`");
    connection.change(&RESUME, view.id, &request, &action).await.map_err(|error| suggest_list(error, &view))?;

    let result = serde_json::json!({ "cron": name, "suspended": false });
    connection.print(&result, |_| {
        format!(
            "Resumed cron `{name}` of `{application}`. `pm cron list {}` shows when it runs next.",
            application_argument(&view)
        )
    })
}

/// Prints the response exactly as the application sent it.
async fn print_run_response(connection: &Connection, run: RunId) -> CommandResult {
    let log = read_log(connection, run)
        .await
        .map_err(connection.failed(format!("read the log of run {run}")))
        .map_err(|error| {
            if error.code == ProblemCode::CronRunNotFound {
                error.next("`pm cron history APP` lists the runs with a log")
            } else {
                error
            }
        })?;

    if connection.output.is_json() {
        let text = String::from_utf8_lossy(&log.bytes);
        let result = serde_json::json!({ "run": run, "log": text, "complete": log.is_complete });
        return connection.print(&result, |_| String::new());
    }

    connection.output.log(&log.bytes)?;
    if !log.is_complete {
        connection.inform(&format!("run {run} is still in progress: `pm cron follow {run}` prints the rest"));
    }
    Ok(())
}

/// The stored response to a run.
#[derive(Debug)]
struct Log {
    bytes: Vec<u8>,
    /// False while the run is in progress.
    is_complete: bool,
}

/// Reads all of the log that exists now.
async fn read_log(connection: &Connection, run: RunId) -> Result<Log, pacemaker_client::Error> {
    let mut bytes = Vec::new();
    let mut after = 0;
    loop {
        let chunk = connection.client.cron_run_log(run, after).await?;
        bytes.extend_from_slice(&chunk.bytes);
        after = chunk.next_offset;
        if chunk.is_end || chunk.bytes.is_empty() {
            return Ok(Log { bytes, is_complete: chunk.is_end });
        }
    }
}

/// If there is no such cron, points to the list of crons.
fn suggest_list(error: CommandError, view: &ApplicationView) -> CommandError {
    if error.next.is_none() && error.code == ProblemCode::CronNotFound {
        return error.next(format!("`pm cron list {}` lists its crons", application_argument(view)));
    }
    error
}
