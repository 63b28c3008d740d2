//! Installs the standard software on the servers of `pm up`, and what the cluster's other nodes have.

use std::thread;

use common::node::Node;
use common::software::{STANDARD, Software};

use super::ACTION;
use super::restore::Restore;
use super::server::Server;
use crate::commands::machine::Step;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::progress::{Progress, write_stderr};

/// Installs on all servers at once. A failure is only a warning: the cluster works without these packages.
pub(super) async fn install(
    servers: &[Server<'_>],
    cluster: Option<&Connection>,
    restore: Option<&Restore>,
    progress: &Progress,
) -> CommandResult {
    let names = &match cluster {
        Some(connection) => names(&connection.nodes(ACTION).await?),
        None => names(&restore.map(Restore::former_nodes).unwrap_or_default()),
    };

    thread::scope(|scope| {
        let mut running = Vec::new();
        for server in servers {
            let missing: Vec<String> = server.run_step(&Step::FindMissing { names: names.clone() })?;
            if !missing.is_empty() {
                progress.line(&format!("{server}: installing {}", missing.join(" ")));
                let thread =
                    scope.spawn(move || server.run_step::<Option<String>>(&Step::AddSoftware { names: names.clone() }));
                running.push((server, thread));
            }
        }

        progress.spin("installing packages, which takes a few minutes …");
        for (server, thread) in running {
            if let Some(reason) = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))? {
                write_stderr(&host::printable(&format!(
                    "warning: {server}: {reason}\n  Continuing without them. To try again, run `pm runtime add {}`.",
                    names.join(" ")
                )));
            }
        }
        progress.clear();
        Ok(())
    })
}

/// The standard set, and the software of these nodes: a new node must be able to take over their instances.
fn names(nodes: &[Node]) -> Vec<String> {
    let is_wanted = |software: &&Software| {
        STANDARD.contains(&software.name()) || nodes.iter().any(|node| software.is_offered_by(&node.description))
    };
    common::software::ALL.iter().filter(is_wanted).map(|software| software.name().to_owned()).collect()
}
