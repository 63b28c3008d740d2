//! `pm app log-drain`: receivers outside the cluster that get an application's output.

use clap::Subcommand;
use common::api::log_drains::{ADD, LIST, LogDrainView, NewLogDrain, REMOVE};
use common::id::{ApplicationName, LogDrainId};
use common::secret::Secret;
use common::size::ByteSize;
use host::printable;
use serde_json::json;

use super::login::Secrets;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::{ago, table};
use crate::terminal::suggestion::application_argument;

#[derive(Debug, Subcommand)]
pub(crate) enum LogDrainVerb {
    /// Send everything that an application prints from now on to a receiver.
    #[command(after_long_help = "\
  pm app log-drain add shop syslog+tls://logs.example.com:6514
  pm app log-drain add shop                 asks for the URL
  pm app log-drain add shop < url.txt")]
    Add {
        /// The application.
        application: ApplicationName,
        /// `syslog+tls://HOST[:PORT]` or `https://HOST[:PORT]`. Leave out a URL with a password, path or query: it is
        /// asked for, or read from standard input.
        #[arg(value_name = "URL")]
        receiver: Option<String>,
    },
    /// List an application's drains, with what is waiting or lost, and the last error.
    List {
        /// The application.
        application: ApplicationName,
    },
    /// Remove a drain. Lines that wait for it are not sent.
    Remove {
        /// The application.
        application: ApplicationName,
        /// The drain's number.
        drain: u64,
    },
}

pub(crate) async fn run(connection: &Connection, verb: &LogDrainVerb) -> CommandResult {
    let output = connection.output;
    let (LogDrainVerb::Add { application, .. }
    | LogDrainVerb::List { application }
    | LogDrainVerb::Remove { application, .. }) = verb;
    let view = connection.application(application).await?;
    let application_argument = application_argument(&view);

    match verb {
        LogDrainVerb::Add { receiver, .. } => {
            let url = read_url(receiver.as_deref())?;
            let request = NewLogDrain { url };
            let id = connection.change(&ADD, view.id, &request, ADD.action).await?;
            output.result(&json!({ "id": id }), |_| {
                format!("Added drain {id}. `pm app log-drain list {application_argument}` shows whether lines arrive.")
            })
        }
        LogDrainVerb::List { .. } => {
            let drains = connection.get(&LIST, view.id, LIST.action).await?;
            output.result(&drains, |drains| human(drains, &application_argument))
        }
        LogDrainVerb::Remove { drain, .. } => {
            let target = (view.id, LogDrainId(*drain));
            connection.change(&REMOVE, target, &(), REMOVE.action).await?;
            output.result(&json!({ "removed": drain }), |_| format!("Removed drain {drain}."))
        }
    }
}

/// Takes the URL from the argument, or asks for it. An argument that could contain a credential is refused.
fn read_url(argument: Option<&str>) -> CommandResult<Secret> {
    let Some(url) = argument else {
        return Secrets::new(ADD.action).ask("URL");
    };

    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    if rest.trim_end_matches('/').contains(['@', '/', '?', '#']) {
        let reason = "a URL with a password, path or query may be a secret, and other users can see arguments: \
             leave it out, and paste it when asked";
        return Err(CommandError::usage(ADD.action, reason));
    }
    Ok(Secret::new(url.to_owned()))
}

fn human(drains: &[LogDrainView], application: &str) -> String {
    if drains.is_empty() {
        return format!("There are no log drains: `pm app log-drain add {application}` adds one.");
    }

    let rows = drains.iter().map(|drain| {
        vec![
            drain.id.to_string(),
            drain.receiver.clone(),
            drain.by.clone().unwrap_or_default(),
            drain.status.sent_lines.to_string(),
            ByteSize(drain.status.waiting_bytes).to_string(),
            ByteSize(drain.status.lost_bytes).to_string(),
        ]
    });
    let header = ["DRAIN", "RECEIVER", "ADDED BY", "LINES SENT", "WAITING", "LOST"];
    table(&header, rows) + &drains.iter().flat_map(warnings).collect::<String>()
}

fn warnings(drain: &LogDrainView) -> impl Iterator<Item = String> {
    let id = drain.id;
    let status = &drain.status;
    let error = status.last_error.as_ref().zip(drain.error_node).map(|(error, node)| {
        let state = if status.failures > 0 { "is failing" } else { "works again" };
        let when = ago(error.at);
        let reason = printable(&error.message);
        format!("drain {id} {state}; last error, on node {node}, {when}: {reason}\n")
    });

    let silent = drain
        .silent_nodes
        .iter()
        .map(move |node| format!("drain {id} has no current figures from node {node}, which may be down\n"));
    error.into_iter().chain(silent)
}
