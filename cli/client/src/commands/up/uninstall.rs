//! `pm cluster uninstall`: undoes `pm up` on servers that the rest of the cluster does not need.

use common::api::cluster::REMOVE_MEMBER;
use common::api::nodes;
use common::id::NodeId;
use common::node::{Node, NodeState};
use serde_json::json;

use super::server::{Server, Uploader};
use crate::commands::cluster::UninstallArguments;
use crate::commands::machine::{DataChoice, Step};
use crate::connection::access::GlobalArguments;
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::confirm;
use crate::terminal::output::Output;
use crate::terminal::progress::Progress;

const ACTION: &str = "uninstall the servers";

pub(crate) async fn run(arguments: &UninstallArguments, global: &GlobalArguments) -> CommandResult {
    let output = Output::new(global.format);
    let progress = &Progress::new(output);
    let uploader = Uploader::new(arguments.ssh_config.clone())?;
    let servers = uploader.connect_all(&arguments.machines, progress).await?;
    super::check_cluster(&servers, None).await?;

    let cluster = servers.iter().find_map(|server| Some(server.facts.node.as_ref()?.cluster.as_str()));
    let connection = login_at(cluster, global).await;
    let leaving = if arguments.force { Vec::new() } else { leaving_nodes(&servers, connection.as_ref()).await? };
    let choice = confirm(&servers, cluster, arguments)?;

    if let Some(connection) = &connection {
        for node in leaving {
            progress.line(&format!("removing node {node} from the cluster"));
            remove(connection, node).await?;
        }
    }

    let mut results = Vec::new();
    for server in &servers {
        progress.line(&format!("{server}: uninstalling"));
        let leftovers: Vec<String> = server.run_step(&Step::Uninstall(choice))?;
        results.push((server.to_string(), leftovers));
    }

    let machines: Vec<_> =
        results.iter().map(|(server, leftovers)| json!({ "machine": server, "left": leftovers })).collect();
    output.result(&json!({ "machines": machines }), |_| {
        let reports = results.iter().map(|(server, leftovers)| match &leftovers[..] {
            [] => format!("Uninstalled {server}. Nothing is left there."),
            _ => format!("Uninstalled {server}. This is left there:\n  {}", leftovers.join("\n  ")),
        });
        reports.collect::<Vec<_>>().join("\n")
    })
}

/// The user's login, if it is for this cluster and the cluster responds.
async fn login_at(cluster: Option<&str>, global: &GlobalArguments) -> Option<Connection> {
    let cluster = cluster?;
    let connection = Connection::open(global).ok()?;
    (connection.client.cluster().await.ok()?.id == cluster).then_some(connection)
}

/// The nodes to remove from a cluster that continues. Refuses nodes that the cluster still needs.
async fn leaving_nodes(servers: &[Server<'_>], connection: Option<&Connection>) -> CommandResult<Vec<NodeId>> {
    let installed = servers.iter().filter(|server| server.facts.program.has_unit);
    if installed.clone().all(|server| server.facts.node.is_none()) {
        return Ok(Vec::new());
    }

    let refuse = |reason: String| CommandError::new(code::IN_USE, ACTION, reason);
    let mut nodes: Option<Vec<Node>> = match connection {
        Some(connection) => Some(connection.nodes(ACTION).await?),
        None => None,
    };
    for server in installed {
        if nodes.is_none() {
            nodes = server.run_step(&Step::ListNodes)?;
        }
    }
    let nodes = nodes.ok_or_else(|| {
        refuse("their cluster does not respond, so it may still need them".to_owned())
            .next("log in to it; if it is broken, run the same command with --force")
    })?;

    let named_ids: Vec<NodeId> =
        servers.iter().filter_map(|server| server.facts.node.as_ref()).map(|facts| facts.id).collect();
    let (named, rest): (Vec<&Node>, Vec<&Node>) = nodes.iter().partition(|node| named_ids.contains(&node.id));
    if rest.is_empty() {
        return Ok(Vec::new());
    }

    for Node { id, state, .. } in &named {
        let refusal = || {
            let rest: Vec<String> = rest.iter().map(|node| format!("node {}", node.id)).collect();
            refuse(format!("the rest of the cluster ({}) still needs node {id}", rest.join(", ")))
        };
        let Some(connection) = connection else {
            return Err(refusal().next("log in to the cluster, so that the node can leave it, or name all servers"));
        };
        let view = connection.get(&nodes::VIEW, *id, ACTION).await?;
        let is_empty = view.instances == 0 && view.data.is_empty() && view.commands.is_empty();
        if *state != NodeState::Draining || !is_empty {
            return Err(refusal().next(format!("run `pm node drain {id}` first, or name all servers")));
        }
    }
    Ok(named.iter().map(|node| node.id).collect())
}

/// Takes an empty node out of the group of pacemakers, and out of the cluster.
async fn remove(connection: &Connection, node: NodeId) -> CommandResult {
    let action = format!("remove node {node}");
    let status = connection.cluster_status(&action).await?;
    if status.members.iter().any(|member| member.node == node) {
        connection.change(&REMOVE_MEMBER, node, &(), &action).await?;
    }
    connection.client.remove_node(node, false, &idempotency_key()?).await.map_err(connection.failed(action))
}

/// Asks for confirmation. Data is only deleted if `--delete-data` has the name of the cluster.
fn confirm(servers: &[Server<'_>], cluster: Option<&str>, arguments: &UninstallArguments) -> CommandResult<DataChoice> {
    match (&arguments.delete_data, cluster) {
        (Some(named_cluster), Some(cluster)) if named_cluster == cluster => return Ok(DataChoice::Delete),
        (Some(named_cluster), Some(cluster)) => {
            return Err(CommandError::new(
                code::NOT_CONFIRMED,
                ACTION,
                format!("they belong to cluster {cluster}, not to {named_cluster}"),
            ));
        }
        // Nothing shows whose data these servers have.
        (Some(_), None) => return Ok(DataChoice::Keep),
        (None, _) if arguments.yes => return Ok(DataChoice::Keep),
        (None, _) => {}
    }

    let names: Vec<String> = servers.iter().map(ToString::to_string).collect();
    let deletion = cluster.map(|cluster| format!(" Their data stays; `--delete-data {cluster}` would delete it."));
    let warning =
        format!("All applications and databases on {} will stop.{}", names.join(", "), deletion.unwrap_or_default());
    confirm::ask(&warning, "uninstall", ACTION, "run the same command with --yes")?;
    Ok(DataChoice::Keep)
}
