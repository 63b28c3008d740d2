//! `pm cluster encrypt`: turns the encryption between machines on or off, and waits for the nodes.

use std::time::{Duration, Instant};

use common::api::network::{CHANGE, NetworkChange, VIEW};

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};

/// The longest wait for the nodes. A live node needs less than a second.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The time in which routers and standbys replace their connections. Only problems that outlast it are reported.
const SETTLING_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
pub(crate) struct EncryptArguments {
    /// Stop encrypting, because the machines share a network that you trust.
    #[arg(long)]
    off: bool,
}

pub(super) async fn run(connection: &Connection, arguments: &EncryptArguments) -> CommandResult {
    let change = NetworkChange { is_encrypted: Some(!arguments.off), ..NetworkChange::default() };
    connection.change(&CHANGE, (), &change, "change the encryption").await?;

    let started = Instant::now();
    let mut ticker = host::ticker(POLL_INTERVAL);
    let view = loop {
        ticker.tick().await;
        let view = connection.get(&VIEW, (), VIEW.action).await?;
        let is_settled = view.problems.is_empty() || started.elapsed() > SETTLING_TIME;
        if view.pending_nodes.is_empty() && is_settled {
            break view;
        }
        if started.elapsed() > TIMEOUT {
            let action = format!("change the encryption on {}", view.pending_nodes.join(", "));
            return Err(CommandError::failed(
                action,
                "the setting is saved, and each node follows it as soon as it can",
            )
            .next("`pm cluster status` says what is wrong"));
        }
    };

    connection.print(&view, |view| {
        let state = if view.is_encrypted { "encrypted" } else { "not encrypted" };
        let mut lines = vec![format!("The traffic of applications between the machines is {state}.")];
        lines.extend(view.problems.iter().map(|problem| format!("problem: {problem}")));
        lines.join("\n")
    })
}
