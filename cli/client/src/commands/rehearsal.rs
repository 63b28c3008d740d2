//! `pm release rehearse` and `pm release rehearsals`, and the end of `pm deploy --rehearse`: follows a rehearsal, and
//! prints its verdict.

mod arguments;
pub(crate) mod login;
mod text;

use clap::Args;
use common::api::JobStarted;
use common::api::rehearsals::{LIST, Rehearsal, RehearsalRequest, START, Verdict};
use common::id::{ApplicationId, ApplicationName, JobId, VersionNumber};
use common::text::shell_word;
use serde::Serialize;

pub(crate) use self::arguments::RehearsalArguments;
pub(crate) use self::text::describe;
use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::connection::queue::wait_for;
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::suggestion::with_workspace;
use crate::terminal::value;

/// Arguments of `pm release rehearse`.
#[derive(Debug, Args)]
pub(crate) struct RehearseArguments {
    /// The application.
    application: ApplicationName,
    /// A release that is not current, as in `pm release list` [default: only the current one, to prove its recovery].
    #[arg(value_parser = value::release)]
    release: Option<VersionNumber>,
    #[command(flatten)]
    rehearsal: RehearsalArguments,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

/// Arguments of `pm release rehearsals`.
#[derive(Debug, Args)]
pub(crate) struct ResultsArguments {
    /// The application.
    application: ApplicationName,
    /// Show all results of the rehearsal with this job number.
    #[arg(value_parser = value::job)]
    job: Option<JobId>,
}

/// The JSON of a rehearsal, which has the keys `application`, `version` and `job` like that of a deployment.
#[derive(Serialize)]
struct NamedRehearsal<'a> {
    application: &'a ApplicationName,
    version: VersionNumber,
    #[serde(flatten)]
    rehearsal: &'a Rehearsal,
}

pub(crate) async fn run(connection: &Connection, arguments: &RehearseArguments) -> CommandResult {
    let name = &arguments.application;
    let action = action_of(name, arguments.release);

    let id = connection.application(name).await?.id;
    wait_for_running(connection, name, id, &action).await?;
    let request = RehearsalRequest { release: arguments.release, options: arguments.rehearsal.options() };
    let started = connection.change(&START, id, &request, &action).await?;

    let rehearsal = if arguments.detach {
        fetch(connection, &started, &action).await?
    } else {
        connection.inform(&format!("rehearsing release {} of `{name}` (job {})", started.version, started.job));
        await_result(connection, &started, &action).await?
    };
    print_verdict(connection, name, &rehearsal)
}

pub(crate) async fn list(connection: &Connection, arguments: &ResultsArguments) -> CommandResult {
    let name = &arguments.application;
    let action = format!("list the rehearsals of `{name}`");

    let id = connection.application(name).await?.id;
    let rehearsals = connection.get(&LIST, id, &action).await?;
    let Some(job) = arguments.job else {
        return connection.print(&rehearsals, |rehearsals| text::describe_all(rehearsals));
    };

    let rehearsal = rehearsals.iter().find(|rehearsal| rehearsal.job == job).ok_or_else(|| not_kept(job, &action))?;
    print(connection, name, rehearsal)
}

/// Waits for the running rehearsal of an application, which can have only one.
pub(crate) async fn wait_for_running(
    connection: &Connection,
    name: &ApplicationName,
    id: ApplicationId,
    action: &str,
) -> CommandResult {
    let rehearsals = connection.get(&LIST, id, action).await?;
    match rehearsals.iter().find(|rehearsal| rehearsal.finished.is_none()) {
        Some(running) => wait_for(connection, name, running.job).await,
        None => Ok(()),
    }
}

/// Follows a rehearsal to its end, and returns its results, whatever its verdict.
pub(crate) async fn await_result(
    connection: &Connection,
    started: &JobStarted,
    action: &str,
) -> CommandResult<Rehearsal> {
    match Box::pin(follow(connection, started.job, action)).await {
        Err(error) if error.code != code::JOB_FAILED && error.code != code::JOB_ABORTED => Err(error),
        Ok(_) | Err(_) => fetch(connection, started, action).await,
    }
}

/// The results that a rehearsal has so far.
pub(crate) async fn fetch(connection: &Connection, started: &JobStarted, action: &str) -> CommandResult<Rehearsal> {
    let rehearsals = connection.get(&LIST, started.application, action).await?;
    rehearsals.into_iter().find(|rehearsal| rehearsal.job == started.job).ok_or_else(|| not_kept(started.job, action))
}

fn not_kept(job: JobId, action: &str) -> CommandError {
    CommandError::new(code::NOT_FOUND, action, format!("the application has no results of job {job}"))
        .next("`pm release rehearsals` lists the results that are kept")
}

/// Prints the results and the next step, and fails if the rehearsal has not passed.
pub(crate) fn print_verdict(connection: &Connection, name: &ApplicationName, rehearsal: &Rehearsal) -> CommandResult {
    print(connection, name, rehearsal)?;
    check_verdict(connection, name, rehearsal)?;

    if let (Some(Verdict::Passed), Some(release)) = (rehearsal.verdict, rehearsal.release) {
        let application = with_workspace(name.as_str(), &connection.workspace);
        connection.inform(&format!("`pm release promote {application} {release}` ships it without another build"));
    }
    Ok(())
}

fn print(connection: &Connection, name: &ApplicationName, rehearsal: &Rehearsal) -> CommandResult {
    let named =
        NamedRehearsal { application: name, version: rehearsal.release.unwrap_or(rehearsal.current), rehearsal };
    connection.print(&named, |_| describe(name, rehearsal))
}

/// The error for a rehearsal that has a verdict, and has not passed.
pub(crate) fn check_verdict(connection: &Connection, name: &ApplicationName, rehearsal: &Rehearsal) -> CommandResult {
    let Some(code) = rehearsal.verdict.and_then(Verdict::failure_code) else {
        return Ok(());
    };

    let action = match rehearsal.release {
        Some(release) => format!("show that release {release} of `{name}` is safe"),
        None => action_of(name, None),
    };
    let reason = rehearsal.problems.first().map_or("it has not passed", |problem| problem.message.as_str());
    let reason = if rehearsal.lacks_working_page() {
        format!("the rehearsal is inconclusive, because {reason}")
    } else {
        reason.to_owned()
    };

    let mut next = "production is unchanged, and the copy is deleted; fix the cause, and rehearse again".to_owned();
    let names: Vec<String> = rehearsal.names_to_accept().iter().map(|name| shell_word(name)).collect();
    if let Some(release) = rehearsal.release
        && !names.is_empty()
    {
        let application = with_workspace(name.as_str(), &connection.workspace);
        let names = names.join(" --accept ");
        next = format!(
            "{next}. If these changes are harmless, run `pm release rehearse {application} {release} --accept {names}`"
        );
    }
    Err(CommandError::new(code, action, reason).next(next).job(rehearsal.job))
}

/// The words that complete "could not …".
fn action_of(name: &ApplicationName, release: Option<VersionNumber>) -> String {
    match release {
        Some(release) => format!("rehearse release {release} of `{name}`"),
        None => format!("prove the recovery of `{name}`"),
    }
}
