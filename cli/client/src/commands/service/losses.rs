//! `pm service losses`: shows what takeovers have lost, brings back lost files, and accepts the losses.

use clap::Args;
use common::api::ApplicationView;
use common::api::losses::{ACCEPT_LOSSES, LIST_LOSSES, LossAcceptance, LossKind, LossView, LostFiles};
use common::id::{ApplicationId, ApplicationName};
use serde::Serialize;

use super::{ClientTask, ServiceTarget, output_of, request};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::suggestion::application_argument;

/// The most names of one kind that are printed. `--json` has all of them.
const NAMES_SHOWN: usize = 20;

/// Arguments of `pm service losses`.
#[derive(Debug, Args)]
pub(crate) struct LossesArguments {
    /// The application.
    application: ApplicationName,
    /// Add the lost files to the live directories. No live file is replaced.
    #[arg(long)]
    restore: bool,
    /// Remove the losses from the status, and let their copies expire.
    #[arg(long)]
    accept: bool,
}

/// A loss, and the files that its copy has.
#[derive(Serialize)]
struct LossReport {
    #[serde(flatten)]
    loss: LossView,
    #[serde(skip_serializing_if = "Option::is_none")]
    files: Option<LostFiles>,
}

pub(super) async fn run(connection: &Connection, arguments: &LossesArguments) -> CommandResult {
    let verb = if arguments.restore { "bring back the lost files of" } else { "show the losses of" };
    let action = format!("{verb} `{}`", arguments.application);
    let application = connection.application(&arguments.application).await?;
    let losses = connection.get(&LIST_LOSSES, application.id, &action).await?;

    if arguments.restore {
        check_has_copies(&application, &losses, &action)?;
    }
    // Accepting must also work while the application cannot run a command.
    let task = match (arguments.restore, arguments.accept) {
        (true, _) => Some(ClientTask::RestoreLost),
        (false, false) => Some(ClientTask::ListLost),
        (false, true) => None,
    };

    // The newest copy comes first, because it has the last version of a file that several copies have.
    let mut reports = Vec::new();
    for loss in losses.into_iter().rev() {
        let files = compare_files(connection, (&arguments.application, application.id), &loss, task).await;
        let files = files.map_err(|reason| CommandError::failed(&action, reason))?;
        reports.insert(0, LossReport { loss, files });
    }

    if arguments.accept
        && let Some(until) = reports.iter().filter(|report| !report.loss.is_accepted).map(|report| report.loss.at).max()
    {
        connection.change(&ACCEPT_LOSSES, application.id, &LossAcceptance { until }, ACCEPT_LOSSES.action).await?;
        for report in &mut reports {
            report.loss.is_accepted = true;
        }
    }

    connection.print(&reports, |reports| describe(&application, reports, arguments))
}

/// Refuses to restore unless each directory has the copy of its last loss.
fn check_has_copies(application: &ApplicationView, losses: &[LossView], action: &str) -> CommandResult {
    let is_of_directory = |loss: &&LossView| {
        let service = application.services.iter().find(|service| service.name == loss.service);
        loss.kind == LossKind::Takeover && service.is_some_and(|service| service.server.is_none())
    };
    match losses.iter().rfind(is_of_directory) {
        Some(loss) if loss.copy.is_none() => Err(CommandError::failed(action, loss.description.trim_end_matches('.'))),
        Some(_) => Ok(()),
        None => Err(CommandError::failed(action, "no takeover has lost files of its directories")),
    }
}

/// Runs the task on the copy of a loss. None without a task or a copy.
async fn compare_files(
    connection: &Connection,
    (name, id): (&ApplicationName, ApplicationId),
    loss: &LossView,
    task: Option<ClientTask>,
) -> Result<Option<LostFiles>, String> {
    let Some((task, copy)) = task.zip(loss.copy.as_ref()) else {
        return Ok(None);
    };

    let target = ServiceTarget { application: name.clone(), service: Some(loss.service.clone()) };
    let mut request = request(&target, task);
    request.command.extend([format!("--with={}", copy.order), format!("--since={}", loss.since.0)]);

    let output = output_of(&connection.client, id, request).await?;
    serde_json::from_str(&output).map(Some).map_err(|_| "its node has not listed the files".to_owned())
}

fn describe(application: &ApplicationView, reports: &[LossReport], arguments: &LossesArguments) -> String {
    if reports.is_empty() {
        return format!("`{}` has no losses from takeovers, and no gap in an archive.", application.name);
    }

    let argument = application_argument(application);
    let mut lines = Vec::new();
    for LossReport { loss, files } in reports {
        lines.push(loss.description.clone());
        let Some((files, copy)) = files.as_ref().zip(loss.copy.as_ref()) else { continue };

        lines.extend(name_lines(if arguments.restore { "restored" } else { "missing" }, &files.missing));
        lines.extend(name_lines("changed", &files.changed));
        lines.extend(name_lines("older", &files.older));
        if !files.changed.is_empty() || !files.older.is_empty() {
            lines.push(format!(
                "Changed and older files are not brought back: `pm service shell {argument} {}` opens the copy.",
                copy.name
            ));
        } else if files.missing.is_empty() {
            lines.push("The live directory has all its files.".to_owned());
        }
    }

    let has_missing = reports.iter().filter_map(|report| report.files.as_ref()).any(|files| !files.missing.is_empty());
    if has_missing && !arguments.restore {
        lines.push(format!("`pm service losses {argument} --restore` brings back the missing files."));
    }
    if arguments.accept {
        lines.push("Accepted these losses.".to_owned());
    } else if reports.iter().any(|report| !report.loss.is_accepted) {
        lines.push(format!("`pm service losses {argument} --accept` removes this from the status."));
    }
    lines.join("\n")
}

fn name_lines(label: &str, names: &[String]) -> Vec<String> {
    let mut lines: Vec<String> =
        names.iter().take(NAMES_SHOWN).map(|name| format!("  {label:<9}{}", name.escape_debug())).collect();
    if names.len() > NAMES_SHOWN {
        lines.push(format!("  {label:<9}and {} more, which `--json` lists", names.len() - NAMES_SHOWN));
    }
    lines
}
