//! `pm cluster upgrade`: installs this program on every machine, one at a time, and checks the cluster after each.

mod health;

use std::time::Duration;

use agent::VERSION;
use common::api::network;
use common::id::NodeId;
use common::launch::quoted;
use common::node::Node;
use common::protocol::ProtocolVersion;
use serde_json::json;
use tokio::time::Instant;

use self::health::{ClusterHealth, HealthyInstances};
use super::POLL_INTERVAL;
use super::server::{Server, Uploader};
use crate::commands::cluster::UpgradeArguments;
use crate::commands::machine::Step;
use crate::commands::machine::service::PREVIOUS;
use crate::connection::Connection;
use crate::connection::credentials::Logins;
use crate::error::{CommandError, CommandResult, code};

const ACTION: &str = "upgrade the cluster";
/// How long the cluster must be healthy without interruption: longer than it takes to notice a silent node.
const STABLE_PERIOD: Duration = Duration::from_secs(4);

pub(crate) async fn run(connection: &Connection, arguments: &UpgradeArguments) -> CommandResult {
    let before = ClusterHealth::read(connection).await?;
    let expected = unfinished(connection)?.unwrap_or_else(|| before.instances());
    if let Some(reason) = before.regression_since(&expected) {
        let error = CommandError::new(
            code::PROBLEMS,
            ACTION,
            format!("{reason}; nothing was changed"),
        );
        return Err(error.next("`pm cluster status` says what to do"));
    }
    let uploader = Uploader::new(arguments.ssh_config.clone())?;
    let mut servers = connect_all(connection, &uploader, &before, arguments).await?;
    servers.retain(|(_, server)| !server.is_up_to_date());
    check_no_downgrade(&before, &servers)?;
    record_progress(connection, Some(&expected))?;

    let mut upgraded = Vec::new();
    while !servers.is_empty() {
        // The leader may have changed, so it is looked up each time.
        let leader = connection
            .client
            .cluster()
            .await
            .ok()
            .and_then(|view| view.leader);
        servers.sort_by_key(|(node, _)| (Some(*node) == leader, before.is_pacemaker(*node), *node));
        let (node, server) = servers.remove(0);
        let version = server.facts.program.version.as_deref().unwrap_or("unknown");
        connection.inform(&format!(
            "{server}: upgrading node {node} from {version} to {VERSION}"
        ));
        let mut result = server.run_step(&Step::Upgrade);
        upgraded.push((node, server));
        if result.is_ok() {
            result =
                wait_until_healthy(connection, &expected, arguments.timeout.0.duration()).await;
        }
        if let Err(error) = result {
            return Err(stopped(connection, error, &before, &upgraded).await);
        }
    }
    record_progress(connection, None)?;
    let mut problems = connection.get(&network::VIEW, (), ACTION).await?.problems;
    problems.extend(
        connection
            .get(&common::api::isolation::VIEW, (), ACTION)
            .await?
            .problems,
    );
    for problem in problems {
        connection.inform(&format!("notice: {problem}"));
    }
    let nodes: Vec<NodeId> = upgraded.iter().map(|(node, _)| *node).collect();
    connection.print(&json!({ "version": VERSION, "upgraded": nodes }), |_| {
        if nodes.is_empty() {
            format!("Every machine already runs this pm ({VERSION}).")
        } else {
            format!("Every machine runs pm {VERSION} now, and everything that was healthy is healthy again.")
        }
    })
}

/// The instances that were healthy before an earlier attempt with this program. Those that it broke must still count.
fn unfinished(connection: &Connection) -> CommandResult<Option<HealthyInstances>> {
    let upgrade = Logins::load()?
        .get(&connection.url)
        .and_then(|login| login.upgrade.clone());
    Ok(upgrade
        .filter(|(version, _)| version == VERSION)
        .map(|(_, instances)| instances))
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

/// Reaches every node before any is changed.
async fn connect_all<'a>(
    connection: &Connection,
    uploader: &'a Uploader,
    health: &ClusterHealth,
    arguments: &UpgradeArguments,
) -> CommandResult<Vec<(NodeId, Server<'a>)>> {
    let connect = async |destination| {
        let server = uploader.connect(destination, &connection.progress).await?;
        let node = server
            .facts
            .node
            .as_ref()
            .filter(|node| node.cluster == health.status.id);
        let reason = format!("{server} is not a node of this cluster");
        let node = node
            .ok_or_else(|| CommandError::new(code::OTHER_CLUSTER, ACTION, reason))?
            .id;
        Ok::<_, CommandError>((node, server))
    };
    let mut servers = Vec::new();
    for machine in &arguments.machines {
        servers.push(connect(Some(machine.clone())).await?);
    }
    let login = Logins::load()?.get(&connection.url).cloned();
    for node in &health.nodes {
        if servers.iter().all(|(reached, _)| *reached != node.id) {
            let known = login
                .as_ref()
                .and_then(|login| login.machines.get(&node.id.0).cloned());
            let advice = format!(
                "say how to reach node {}: `pm cluster upgrade USER@HOST`",
                node.id
            );
            let (reached, server) = connect(known.unwrap_or_else(|| default_destination(node)))
                .await
                .map_err(|error| error.next(&advice))?;
            if reached != node.id {
                return Err(
                    CommandError::failed(ACTION, format!("{server} is node {reached}"))
                        .next(advice),
                );
            }
            servers.push((reached, server));
        }
    }
    servers.sort_by_key(|(node, _)| *node);
    servers.dedup_by_key(|(node, _)| *node);
    Ok(servers)
}

/// `root` at the node's address; none if that belongs to this machine.
fn default_destination(node: &Node) -> Option<String> {
    let address = node.description.address;
    let is_local = std::net::UdpSocket::bind((address, 0)).is_ok();
    (!is_local).then(|| format!("root@{}", node.public_addresses.first().unwrap_or(&address)))
}

/// Refuses to install an older program by mistake.
fn check_no_downgrade(health: &ClusterHealth, servers: &[(NodeId, Server<'_>)]) -> CommandResult {
    let mut versions = servers
        .iter()
        .filter_map(|(_, server)| server.facts.program.version.as_deref());
    let reason = match versions.find(|version| is_newer(version, VERSION)) {
        Some(version) => {
            format!("a machine has pm {version}, which is newer than this one ({VERSION})")
        }
        None if health.status.protocol > ProtocolVersion::CURRENT => {
            format!(
                "it uses protocol version {}, which this pm does not know",
                health.status.protocol
            )
        }
        None => return Ok(()),
    };
    Err(CommandError::failed(ACTION, reason).next("install the newest pm here first"))
}

/// Compares versions by the time of their commits. One without a time is neither newer nor older.
fn is_newer(one: &str, other: &str) -> bool {
    let time = |version| {
        str::split_once(version, '+')?
            .1
            .rsplit_once('.')
            .map(|(time, _)| time)
    };
    time(one)
        .zip(time(other))
        .is_some_and(|(one, other)| one > other)
}

async fn wait_until_healthy(
    connection: &Connection,
    before: &HealthyInstances,
    timeout: Duration,
) -> CommandResult {
    let (started, mut stable_since) = (Instant::now(), Instant::now());
    while stable_since.elapsed() < STABLE_PERIOD {
        let regression = match ClusterHealth::read(connection).await {
            Ok(now) => now.regression_since(before),
            Err(error) => Some(error.reason.clone()),
        };
        match regression {
            Some(reason) if started.elapsed() >= timeout => {
                return Err(CommandError::new(code::PROBLEMS, ACTION, reason));
            }
            Some(_) => stable_since = Instant::now() + POLL_INTERVAL,
            None => {}
        }
        host::delay(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Adds to an error how to go back, if that is still possible.
async fn stopped(
    connection: &Connection,
    mut error: CommandError,
    before: &ClusterHealth,
    upgraded: &[(NodeId, Server<'_>)],
) -> CommandError {
    let status = connection.client.cluster_status().await;
    let advice = if status.is_ok_and(|now| now.protocol > before.status.protocol) {
        "The cluster has adopted a new protocol version, so its pacemakers cannot go back."
            .to_owned()
    } else {
        // A restart would leave the ports with systemd, where an older pm cannot take them.
        // The version is compared, because the last machine may have failed before its program was replaced.
        let commands = upgraded.iter().rev().map(|(_, server)| {
            let path = server.facts.program.path.display();
            let script = format!("{path} --version | grep -qF {VERSION} && install {PREVIOUS} {path} && systemctl stop paasmaker && systemctl start paasmaker");
            format!("\n  on {server}, as root: sh -c {}", quoted(&script))
        });
        format!("To go back, run:{}", commands.collect::<String>())
    };
    error.reason = format!(
        "{}\nThe upgrade has stopped, and no other machine was changed. {advice}",
        error.reason
    );
    error.next.get_or_insert_with(|| {
        "to continue, fix the cause and run `pm cluster upgrade` again".to_owned()
    });
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_by_the_time_of_their_commits() {
        let (early, late) = (
            "0.1.0+20261226.0603.ffffffff",
            "0.1.0+20261226.1015.00000000",
        );

        assert!(is_newer(late, early));
        for (one, other) in [
            (early, late),
            (late, late),
            ("0.1.0", early),
            (late, "0.1.0+dev"),
        ] {
            assert!(!is_newer(one, other), "{one} {other}");
        }
    }
}
