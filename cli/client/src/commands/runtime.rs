//! `pm cluster runtime`: lists and installs the runtimes that applications can use.

use std::time::Duration;

use clap::Subcommand;
use common::api::runtimes::{INSTALL, InstallRequest, Installation, LIST, RuntimeView};
use common::id::NodeId;
use common::node::Role;
use common::software::Software;
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::table;

#[derive(Debug, Subcommand)]
pub(crate) enum RuntimeVerb {
    /// List the runtimes and versions that nodes offer.
    List,
    /// Install languages or database servers on all nodes, with apt or dnf.
    Add {
        /// python, node, php, ruby, go, java, postgres, mariadb, redis, compiler, tools or network.
        #[arg(required = true, value_name = "NAME", value_delimiter = ',', value_parser = Software::find)]
        software: Vec<&'static Software>,
    },
}

/// The longest wait until a node offers what was installed. The node looks for new programs every two seconds.
const OFFER_TIMEOUT: Duration = Duration::from_secs(30);
/// The shortest time between two requests about a node.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) async fn run(connection: &Connection, verb: &RuntimeVerb) -> CommandResult {
    match verb {
        RuntimeVerb::List => list(connection).await,
        RuntimeVerb::Add { software } => add(connection, software).await,
    }
}

/// Installs on all nodes with a heart at once. A failure on one node does not stop the others.
async fn add(connection: &Connection, software: &[&Software]) -> CommandResult {
    let request = InstallRequest { names: software.iter().map(|program| program.name().to_owned()).collect() };
    let names = request.names.join(" ");
    let mut nodes = connection.nodes(INSTALL.action).await?;
    nodes.retain(|node| node.description.roles.contains(&Role::Heart));

    connection.progress.spin(&format!("installing {names} …"));
    let results = join_all(nodes.iter().map(|node| add_to(connection, node.id, &request, software))).await;
    connection.progress.clear();

    let failures: Vec<String> = nodes
        .iter()
        .zip(&results)
        .filter_map(|(node, result)| Some(format!("node {}: {}", node.id, result.as_ref().err()?.reason)))
        .collect();
    if let Some(Err(first)) = results.iter().find(|result| result.is_err()) {
        return Err(CommandError::new(&first.code, format!("install {names} on all nodes"), failures.join("\n"))
            .next("fix that, and run this command again"));
    }

    connection.print(&request, |_| format!("All nodes have {names}."))
}

async fn add_to(
    connection: &Connection,
    node: NodeId,
    request: &InstallRequest,
    software: &[&Software],
) -> CommandResult {
    let mut ticker = host::ticker(POLL_INTERVAL);
    let mut installation = Installation::default();
    while !installation.is_finished {
        ticker.tick().await;
        installation = connection.change(&INSTALL, node, request, INSTALL.action).await?;
    }
    if let Some(reason) = installation.failure {
        return Err(CommandError::failed(INSTALL.action, reason));
    }

    if !installation.packages.is_empty() {
        connection.inform(&format!("node {node}: installed {}", installation.packages.join(" ")));
    }

    let deadline = Instant::now() + OFFER_TIMEOUT;
    while ticker.tick().await < deadline {
        let view = connection.client.node(node).await.map_err(connection.failed(INSTALL.action))?;
        if software.iter().all(|program| program.is_ready_on(&view.node.description)) {
            return Ok(());
        }
    }
    Err(CommandError::failed(
        INSTALL.action,
        format!("the programs are there, but its agent cannot use them: see `pm node show {node}`"),
    ))
}

async fn list(connection: &Connection) -> CommandResult {
    let runtimes = connection.get(&LIST, (), LIST.action).await?;
    connection.print(&runtimes, |runtimes| {
        if runtimes.is_empty() {
            return "No node can take instances: `pm node list` shows why.".to_owned();
        }
        let rows = runtimes.iter().filter(|runtime| is_shown(runtime, runtimes)).map(row);
        table(&["RUNTIME", "VERSION", "NODES"], rows)
    })
}

/// An abbreviation such as `3.12` is only useful if more nodes support it than any version that it stands for.
fn is_shown(runtime: &RuntimeView, runtimes: &[RuntimeView]) -> bool {
    let prefix = format!("{}.", runtime.version);
    !runtimes.iter().any(|other| {
        other.plugin == runtime.plugin && other.nodes == runtime.nodes && other.version.starts_with(&prefix)
    })
}

fn row(runtime: &RuntimeView) -> Vec<String> {
    vec![runtime.plugin.clone(), runtime.version.clone(), runtime.nodes.to_string()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_prefix_is_listed_only_if_more_nodes_offer_it() {
        let runtime = |version: &str, nodes| RuntimeView {
            plugin: "paasmaker.runtime.python".to_owned(),
            version: version.to_owned(),
            nodes,
        };
        let runtimes = [
            runtime("3", 3),
            runtime("3.11", 1),
            runtime("3.11.7", 1),
            runtime("3.12", 3),
            runtime("3.12.1", 1),
            runtime("3.12.4", 2),
        ];

        let shown: Vec<&str> = runtimes
            .iter()
            .filter(|runtime| is_shown(runtime, &runtimes))
            .map(|runtime| runtime.version.as_str())
            .collect();

        assert_eq!(shown, ["3.11.7", "3.12", "3.12.1", "3.12.4"]);
    }
}
