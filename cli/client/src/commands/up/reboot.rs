//! `pm cluster reboot`: reboots machines one at a time, and checks the cluster after each.
//!
//! The agent drains its node at every shutdown, so an interruption of this command leaves nothing to undo.

use common::api::moves::LOSS;
use common::api::outdated::OutdatedKind;
use common::node::Node;
use serde_json::json;
use tokio::time::Instant;

use super::health::ClusterHealth;
use super::rolling::RollingChange;
use super::server::{Server, Uploader};
use crate::commands::cluster::RebootArguments;
use crate::commands::keep::{UnkeptFiles, unkept_files_on_node};
use crate::commands::node::workers;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::confirm;

const ACTION: &str = "reboot the machines";
/// The file with a random ID that the kernel chooses at each boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

pub(crate) async fn run(connection: &Connection, arguments: &RebootArguments) -> CommandResult {
    let before = ClusterHealth::read(connection, ACTION).await?;
    let rolling = RollingChange {
        connection,
        action: ACTION,
        before: &before,
        timeout: arguments.timeout.0.duration(),
        machines_usage: "--ssh USER@HOST",
    };
    rolling.check_healthy(&before.instances())?;

    let nodes = select(connection, &before, arguments).await?;
    let mut rebooted = Vec::new();
    if nodes.is_empty() {
        let text = "No node reports that its reboot is due. Name nodes, or add `--all`.";
        return connection.print(&json!({ "rebooted": rebooted }), |_| text.to_owned());
    }

    let warning = describe_consequences(connection, &nodes).await?;
    if arguments.yes {
        connection.inform(&warning);
    } else {
        confirm::ask(&warning, "reboot", ACTION, "run it again with `--yes`")?;
    }

    let uploader = Uploader::new(arguments.ssh_config.clone())?;
    let mut servers = rolling.connect(&uploader, &nodes, &arguments.ssh).await?;
    for (_, server) in &servers {
        check_remote(server)?;
    }

    while !servers.is_empty() {
        let (node, server) = rolling.take_next(&mut servers).await;
        connection.inform(&format!("{server}: rebooting node {node}"));
        let result = tokio::select! {
            result = reboot(&rolling, &server) => result,
            never = workers::print_waits(connection, node) => match never {},
        };
        if let Err(error) = result {
            let mut advice = format!("check node {node} ({server}) and `pm cluster status`");
            let rest: Vec<_> = servers.iter().map(|(node, _)| node.to_string()).collect();
            if !rest.is_empty() {
                advice += &format!("; then run `pm cluster reboot {}`", rest.join(" "));
            }
            return Err(error.next(advice));
        }
        rebooted.push(node);
    }

    let text = "The reboots are complete, and everything that was healthy is healthy again.";
    connection.print(&json!({ "rebooted": rebooted }), |_| text.to_owned())
}

/// The named nodes, all nodes, or the nodes whose reboot is due.
async fn select(
    connection: &Connection,
    health: &ClusterHealth,
    arguments: &RebootArguments,
) -> CommandResult<Vec<Node>> {
    let mut wanted = Vec::new();
    for name in &arguments.nodes {
        let view = connection.client.node(connection.node(name).await?).await.map_err(connection.failed(ACTION))?;
        wanted.push(view.node.id);
    }

    if wanted.is_empty() {
        let due = health.status.outdated.iter().filter(|row| row.kind == OutdatedKind::Reboot);
        wanted.extend(due.filter_map(|row| row.node));
    }

    let is_wanted = |node: &&Node| arguments.all || wanted.contains(&node.id);
    Ok(health.nodes.iter().filter(is_wanted).cloned().collect())
}

/// Lists what is unavailable during the reboot of each node, and the files that its instances leave behind.
async fn describe_consequences(connection: &Connection, nodes: &[Node]) -> CommandResult<String> {
    let mut text = String::new();
    for node in nodes {
        let name = host::printable(&node.description.name);
        text += &format!("Node {} ({name}) will reboot.\n", node.id);
        for line in connection.get(&LOSS, node.id, ACTION).await?.stops {
            text += &format!("  {line}\n");
        }
        for UnkeptFiles { application, list, command } in unkept_files_on_node(connection, node.id, ACTION).await? {
            text += &format!("  `{application}` may lose its writes of {list}; run `{command}` first.\n");
        }
    }

    text += "Exclusive instances and databases with a standby pause while they move. \
         Without a load balancer, requests to a rebooting machine fail.";
    Ok(text)
}

/// Refuses to reboot the machine on which this command runs, even if `ssh` leads back to it.
fn check_remote(server: &Server<'_>) -> CommandResult {
    let local_boot_id = match std::fs::read_to_string(BOOT_ID) {
        Ok(text) => text,
        // Every server has this file, so a computer without it, such as a Mac, is not the server.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(CommandError::file(ACTION, &error)),
    };
    if server.destination().is_some() && boot_id(server)? != local_boot_id.trim() {
        return Ok(());
    }

    let reason = format!("this command runs on {server}, so it could not wait for that reboot");
    Err(CommandError::failed(ACTION, reason)
        .next("run it on another computer; or name only the other nodes, and then run `systemctl reboot` here"))
}

fn boot_id(server: &Server<'_>) -> CommandResult<String> {
    // The user's shell may print something first.
    let output = server.run_and_disconnect(&format!("echo; cat {BOOT_ID}"), ACTION)?;
    Ok(output.lines().last().unwrap_or_default().to_owned())
}

/// Reboots a server, and waits until the cluster is as healthy as `before`.
async fn reboot(rolling: &RollingChange<'_>, server: &Server<'_>) -> CommandResult {
    let started = Instant::now();
    let regression = |now: &ClusterHealth| now.regression_after_reboot(rolling.before);
    let wait = || rolling.wait_until_healthy(regression, started);
    let old_boot = boot_id(server)?;

    // Another machine may have failed while the user read the warning or typed a password.
    wait().await?;
    match server.run_and_disconnect("systemctl reboot", ACTION) {
        Err(error) if error.code != code::UNREACHABLE => return Err(error),
        // The shutdown may cut the connection. The boot ID tells whether the command arrived.
        Ok(_) | Err(_) => {}
    }

    loop {
        // Asking the cluster first avoids a failed `ssh` every few seconds. But the cluster is also healthy before the
        // shutdown begins, so only the check after the new boot ID counts.
        wait().await?;
        match boot_id(server) {
            Ok(boot) if boot != old_boot => return wait().await,
            _ if started.elapsed() < rolling.timeout => {}
            Ok(_) => return Err(CommandError::failed(ACTION, "the machine did not reboot")),
            Err(error) => return Err(error),
        }
    }
}
