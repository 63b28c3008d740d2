//! `pm cluster isolate`: turns isolation on or off, changes its exceptions, and follows the restarts.

use std::net::SocketAddr;
use std::time::Duration;

use clap::{Args, Subcommand};
use common::api::isolation::{ApplicationIsolation, CHANGE, IsolationChange, IsolationView, VIEW};
use common::id::ApplicationName;
use common::isolation::Confinement;
use common::network::list;

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Arguments of `pm cluster isolate`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct IsolateArguments {
    #[command(subcommand)]
    verb: Option<IsolateVerb>,
    /// Stop isolating, because all applications trust each other.
    #[arg(long)]
    off: bool,
    /// Only show what would be restarted.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Subcommand)]
enum IsolateVerb {
    /// Show the setting and its exceptions.
    Show,
    /// Let all applications reach an address on the nodes, or the metadata service.
    Open {
        /// An address with its port. 127.0.0.1 is the node that the application runs on.
        #[arg(value_parser = parse_address)]
        address: SocketAddr,
    },
    /// Close an address again.
    Close {
        /// An address that was opened.
        #[arg(value_parser = parse_address)]
        address: SocketAddr,
    },
    /// Exempt an application, and restart it. Without a flag, from both parts.
    Exempt {
        /// The application.
        application: ApplicationName,
        /// Let it use the machine's network, where it reaches all other applications.
        #[arg(long)]
        network: bool,
        /// Let it make all system calls.
        #[arg(long)]
        system_calls: bool,
    },
    /// End the exemption of an application, and restart it.
    Include {
        /// The application.
        application: ApplicationName,
    },
}

fn parse_address(text: &str) -> Result<SocketAddr, &'static str> {
    let text = text.trim().to_ascii_lowercase().replace("localhost:", "127.0.0.1:");
    text.parse().map_err(|_| "write an IP address with its port, such as 127.0.0.1:25 or [2001:db8::7]:25")
}

pub(super) async fn run(connection: &Connection, arguments: &IsolateArguments) -> CommandResult {
    let exempt = async |name: &ApplicationName, from| -> CommandResult<_> {
        let application = connection.application(name).await?.id;
        Ok(IsolationChange::Exempt { application, from })
    };

    let change = match &arguments.verb {
        None => return switch_isolation(connection, arguments).await,
        Some(IsolateVerb::Show) => return connection.print(&fetch_isolation(connection).await?, describe),
        Some(IsolateVerb::Open { address }) => IsolationChange::Open { address: *address },
        Some(IsolateVerb::Close { address }) => IsolationChange::Close { address: *address },
        Some(IsolateVerb::Exempt { application, network, system_calls }) => {
            let from = Confinement { network: *network || !system_calls, system_calls: *system_calls || !network };
            exempt(application, from).await?
        }
        Some(IsolateVerb::Include { application }) => exempt(application, Confinement::NONE).await?,
    };

    connection.print(&apply(connection, change).await?, describe)
}

async fn fetch_isolation(connection: &Connection) -> CommandResult<IsolationView> {
    connection.get(&VIEW, (), VIEW.action).await
}

/// Shows the restarts, asks for confirmation, and changes the setting.
async fn switch_isolation(connection: &Connection, arguments: &IsolateArguments) -> CommandResult {
    let is_on = !arguments.off;
    let restarts = applications_to_restart(&fetch_isolation(connection).await?, is_on);
    let plan = match restarts.as_slice() {
        [] => "No application needs a restart.".to_owned(),
        names => format!("This restarts {}, one at a time.", list(names)),
    };

    if arguments.dry_run {
        return connection.print(&serde_json::json!({ "restarts": restarts }), |_| plan);
    }

    if arguments.yes || restarts.is_empty() {
        connection.inform(&plan);
    } else if is_on {
        let warning =
            format!("{plan} Afterwards, applications reach programs on the nodes only at addresses that you open.");
        confirm::ask(&warning, "yes", CHANGE.action, "pm cluster isolate --yes")?;
    } else {
        let warning =
            format!("{plan} Afterwards, applications can reach each other past the passwords at the routers.");
        confirm::ask(&warning, "yes", CHANGE.action, "pm cluster isolate --off --yes")?;
    }

    let view = apply(connection, IsolationChange::Switch { is_on }).await?;
    connection.print(&view, describe)?;
    if applications_to_restart(&view, is_on).is_empty() { Ok(()) } else { Err(CommandError::problems_found()) }
}

/// Makes a change, and waits until the cluster has restarted the affected applications.
async fn apply(connection: &Connection, change: IsolationChange) -> CommandResult<IsolationView> {
    connection.change(&CHANGE, (), &change, CHANGE.action).await?;

    let mut ticker = host::ticker(POLL_INTERVAL);
    loop {
        ticker.tick().await;
        let view = fetch_isolation(connection).await?;
        if !view.is_restarting {
            connection.progress.clear();
            return Ok(view);
        }
        let remaining = applications_to_restart(&view, view.is_on).len();
        connection
            .progress
            .spin(&format!("restarting applications, {remaining} left; this continues if you stop pm …"));
    }
}

/// The names of the applications whose instances must restart for isolation to be on, or off.
fn applications_to_restart(view: &IsolationView, is_on: bool) -> Vec<String> {
    view.applications
        .iter()
        .filter(|application| if is_on { application.restarts_if_on } else { application.restarts_if_off })
        .map(full_name)
        .collect()
}

fn full_name(application: &ApplicationIsolation) -> String {
    format!("{}/{}", application.workspace, application.name)
}

fn describe(view: &IsolationView) -> String {
    let state = if view.is_on { "isolated" } else { "not isolated" };
    let mut lines = vec![format!("Applications are {state} from each other.")];
    if !view.opened.is_empty() {
        lines.push(format!("Open to all: {}", list(&view.opened)));
    }

    for application in &view.applications {
        let parts = match (application.exempt.network, application.exempt.system_calls) {
            (true, true) => "network and system calls",
            (true, false) => "network",
            (false, true) => "system calls",
            (false, false) => continue,
        };
        lines.push(format!("Exempt: {} ({parts})", full_name(application)));
    }

    if view.is_restarting {
        lines.push(format!("Still to restart: {}", list(&applications_to_restart(view, view.is_on))));
    }
    lines.extend(view.problems.iter().map(|problem| format!("problem: {problem}")));
    lines.join("\n")
}
