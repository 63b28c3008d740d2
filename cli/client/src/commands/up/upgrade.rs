//! `pm cluster upgrade`: installs this release on every machine, one at a time, and checks the cluster after each.

use common::api::{NodeEntry, ProblemCode, network, nodes};
use common::id::NodeId;
use common::launch::quoted;
use common::protocol::ProtocolVersion;
use serde_json::json;
use tokio::time::Instant;
use version::VERSION;

use super::health::{ClusterHealth, HealthyInstances};
use super::rolling::RollingChange;
use super::server::{Server, Uploader};
use crate::commands::cluster::UpgradeArguments;
use crate::commands::machine::{PREVIOUS, Step};
use crate::connection::Connection;
use crate::connection::credentials::Logins;
use crate::error::{CommandError, CommandResult, code};

const ACTION: &str = "upgrade the cluster";

pub(crate) async fn run(connection: &Connection, arguments: &UpgradeArguments) -> CommandResult {
    let entries = connection.get(&nodes::LIST, (), ACTION).await?;
    check_no_old_node(&entries)?;

    let before = ClusterHealth::read(connection, ACTION).await?;
    let rolling = RollingChange {
        connection,
        action: ACTION,
        before: &before,
        timeout: arguments.timeout.0.duration(),
        machines_usage: "pm cluster upgrade USER@HOST",
    };
    let expected = healthy_before_earlier_attempt(connection)?.unwrap_or_else(|| before.instances());
    rolling.check_healthy(&expected)?;
    check_all_have_reported(&entries)?;

    let uploader = Uploader::new(arguments.ssh_config.clone())?;
    let mut servers = rolling.connect(&uploader, &before.nodes, &arguments.machines).await?;
    let new_version = servers.first().map_or(VERSION, |(_, server)| server.version.as_str()).to_owned();
    servers.retain(|(_, server)| !server.is_up_to_date());
    check_no_downgrade(&before, &servers, &new_version)?;
    record_progress(connection, Some(&expected))?;

    let mut upgraded = Vec::new();
    while !servers.is_empty() {
        let (node, server) = rolling.take_next(&mut servers).await;
        let version = server.facts.program.version.as_deref().unwrap_or("unknown");
        connection.inform(&format!("{server}: upgrading node {node} from {version} to {new_version}"));
        let mut result = server.run_step(&Step::Upgrade);
        upgraded.push((node, server));
        if result.is_ok() {
            let regression = |now: &ClusterHealth| now.regression_since(&expected);
            result = rolling.wait_until_healthy(regression, Instant::now()).await;
        }
        if let Err(error) = result {
            return Err(with_rollback_advice(connection, error, &before, &upgraded).await);
        }
    }

    record_progress(connection, None)?;
    let mut problems = connection.get(&network::VIEW, (), ACTION).await?.problems;
    problems.extend(connection.get(&common::api::isolation::VIEW, (), ACTION).await?.problems);
    for problem in problems {
        connection.inform(&format!("notice: {problem}"));
    }

    let nodes: Vec<NodeId> = upgraded.iter().map(|(node, _)| *node).collect();
    connection.print(&json!({ "version": new_version, "upgraded": nodes }), |_| {
        if nodes.is_empty() {
            format!("Every machine already runs this pm ({new_version}).")
        } else {
            format!("Every machine runs pm {new_version} now, and everything that was healthy is healthy again.")
        }
    })
}

/// Refuses a cluster with nodes that upgraded pacemakers would refuse, and then take for dead.
fn check_no_old_node(entries: &[NodeEntry]) -> CommandResult {
    let mut old_nodes = Vec::new();
    for entry in entries {
        if let Some(protocol) = entry.protocol
            && protocol.is_too_old()
        {
            old_nodes.push(format!("{} has protocol version {protocol}", describe_node(entry)));
        }
    }
    if old_nodes.is_empty() {
        return Ok(());
    }

    let reason = format!(
        "{}, but this pm works only with version {} or later; nothing was changed",
        old_nodes.join(", "),
        ProtocolVersion::PREVIOUS
    );
    Err(CommandError::new(ProblemCode::ProtocolTooOld.as_str(), ACTION, reason)
        .next("install the new pm there by hand, run `systemctl restart paasmaker`, and then run this command again"))
}

/// Refuses a cluster with nodes whose protocol version is unknown, because they may be too old.
fn check_all_have_reported(entries: &[NodeEntry]) -> CommandResult {
    let silent_nodes: Vec<String> =
        entries.iter().filter(|entry| entry.protocol.is_none()).map(describe_node).collect();
    if silent_nodes.is_empty() {
        return Ok(());
    }

    let reason = format!("the leader has no report from {}; nothing was changed", silent_nodes.join(", "));
    Err(CommandError::new(code::PROBLEMS, ACTION, reason)
        .next("start the agent there, or remove the node with `pm node remove`, and then run this command again"))
}

fn describe_node(entry: &NodeEntry) -> String {
    format!("node {} ({})", entry.node.id, entry.node.description.name)
}

/// The instances that were healthy before an unfinished attempt with this program. Instances that the attempt broke
/// must still be expected to become healthy.
fn healthy_before_earlier_attempt(connection: &Connection) -> CommandResult<Option<HealthyInstances>> {
    let upgrade = Logins::load()?.get(&connection.url).and_then(|login| login.upgrade.clone());
    Ok(upgrade.filter(|(version, _)| version == VERSION).map(|(_, instances)| instances))
}

/// Records in the login that an upgrade has begun, or that it is complete.
fn record_progress(connection: &Connection, expected: Option<&HealthyInstances>) -> CommandResult {
    let mut logins = Logins::load()?;
    if let Some(login) = logins.get_mut(&connection.url) {
        login.upgrade = expected.map(|instances| (VERSION.to_owned(), instances.clone()));
        logins.save()?;
    }
    Ok(())
}

/// Refuses to install an older program by mistake.
fn check_no_downgrade(health: &ClusterHealth, servers: &[(NodeId, Server<'_>)], new_version: &str) -> CommandResult {
    let mut versions = servers.iter().filter_map(|(_, server)| server.facts.program.version.as_deref());
    let reason = match versions.find(|version| is_newer(version, new_version)) {
        Some(version) => {
            format!("a machine has pm {version}, which is newer than this one ({new_version})")
        }
        None if health.status.protocol > ProtocolVersion::CURRENT => {
            format!("it uses protocol version {}, which this pm does not know", health.status.protocol)
        }
        None => return Ok(()),
    };
    Err(CommandError::failed(ACTION, reason).next("install the newest pm here first"))
}

/// Compares versions by the time of their commits. A version without a time is neither newer nor older.
fn is_newer(version: &str, other: &str) -> bool {
    let time = |version| str::split_once(version, '+')?.1.rsplit_once('.').map(|(time, _)| time);
    time(version).zip(time(other)).is_some_and(|(time, other_time)| time > other_time)
}

/// Adds to an error how to go back, if that is still possible.
async fn with_rollback_advice(
    connection: &Connection,
    mut error: CommandError,
    before: &ClusterHealth,
    upgraded: &[(NodeId, Server<'_>)],
) -> CommandError {
    let status = connection.client.cluster_status().await;
    let advice = if status.is_ok_and(|now| now.protocol > before.status.protocol) {
        "The cluster has adopted a new protocol version, so its pacemakers cannot go back.".to_owned()
    } else {
        // The version is compared, because the last machine may have failed before its program was replaced.
        let commands = upgraded.iter().rev().map(|(_, server)| {
            let path = server.facts.program.path.display();
            let version = &server.version;
            let script = format!(
                "{path} --version | grep -qF {version} && install {PREVIOUS} {path} && systemctl restart paasmaker"
            );
            format!("\n  on {server}, as root: sh -c {}", quoted(&script))
        });
        format!("To go back, run:{}", commands.collect::<String>())
    };

    error.reason = format!("{}\nThe upgrade has stopped, and no other machine was changed. {advice}", error.reason);
    error.next.get_or_insert_with(|| "to continue, fix the cause and run `pm cluster upgrade` again".to_owned());
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_by_the_time_of_their_commits() {
        let early = "0.1.0+20261226.0603.ffffffff";
        let late = "0.1.0+20261226.1015.00000000";

        assert!(is_newer(late, early));
        for (version, other) in [(early, late), (late, late), ("0.1.0", early), (late, "0.1.0+dev")] {
            assert!(!is_newer(version, other), "{version} {other}");
        }
    }
}
