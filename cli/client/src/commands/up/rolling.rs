//! Changes the machines of a cluster one at a time: the steps that upgrades and reboots share.

use std::time::Duration;

use common::id::NodeId;
use common::node::Node;
use tokio::time::Instant;

use super::POLL_INTERVAL;
use super::health::{ClusterHealth, HealthyInstances};
use super::server::{Server, Uploader};
use crate::connection::Connection;
use crate::connection::credentials::Logins;
use crate::error::{CommandError, CommandResult, code};

/// The time for which the cluster must stay healthy. It is longer than it takes to notice a silent node.
const STABLE_PERIOD: Duration = Duration::from_secs(4);

/// A node and the server that it runs on.
type NodeServer<'a> = (NodeId, Server<'a>);

/// A command that changes one machine after another.
pub(super) struct RollingChange<'a> {
    pub(super) connection: &'a Connection,
    pub(super) action: &'static str,
    /// The cluster before the first change.
    pub(super) before: &'a ClusterHealth,
    /// The longest wait for each machine.
    pub(super) timeout: Duration,
    /// The command line that names a destination.
    pub(super) machines_usage: &'static str,
}

impl RollingChange<'_> {
    /// Refuses to begin in a cluster that already lacks a machine or instances.
    pub(super) fn check_healthy(&self, expected: &HealthyInstances) -> CommandResult {
        let Some(reason) = self.before.regression_since(expected) else {
            return Ok(());
        };
        let reason = format!("{reason}; nothing was changed");
        Err(CommandError::new(code::PROBLEMS, self.action, reason).next("`pm cluster status` says what to do"))
    }

    /// Reaches all of these nodes before any is changed. `machines` are the destinations that the user has named.
    pub(super) async fn connect<'a>(
        &self,
        uploader: &'a Uploader,
        nodes: &[Node],
        machines: &[String],
    ) -> CommandResult<Vec<NodeServer<'a>>> {
        let progress = &self.connection.progress;
        let connect = async |destination| {
            let server = uploader.connect(destination, progress).await?;
            let Some(node) = server.facts.node.as_ref().filter(|node| node.cluster == self.before.status.id) else {
                let reason = format!("{server} is not a node of this cluster");
                return Err(CommandError::new(code::OTHER_CLUSTER, self.action, reason));
            };
            Ok::<_, CommandError>((node.id, server))
        };

        let mut servers = Vec::new();
        for machine in machines {
            servers.push(connect(Some(machine.clone())).await?);
        }

        let remembered =
            Logins::load()?.get(&self.connection.url).map(|login| login.machines.clone()).unwrap_or_default();
        for node in nodes {
            if servers.iter().any(|(reached, _)| *reached == node.id) {
                continue;
            }

            let advice = format!("say how to reach node {}: `{}`", node.id, self.machines_usage);
            let destination = remembered.get(&node.id.0).cloned().unwrap_or_else(|| default_destination(node));
            let (reached, server) = match connect(destination).await {
                // Another destination does not help if the files of the release are missing or wrong.
                Err(error) if error.code == code::FILE => return Err(error),
                connected => connected.map_err(|error| error.next(&advice))?,
            };
            if reached != node.id {
                let reason = format!("{server} is node {reached}");
                return Err(CommandError::failed(self.action, reason).next(advice));
            }
            servers.push((reached, server));
        }

        servers.retain(|(reached, _)| nodes.iter().any(|node| node.id == *reached));
        servers.sort_by_key(|(node, _)| *node);
        servers.dedup_by_key(|(node, _)| *node);
        Ok(servers)
    }

    /// Takes the next server from a list that is not empty. Pacemakers come after other nodes, and the leader last.
    pub(super) async fn take_next<'a>(&self, servers: &mut Vec<NodeServer<'a>>) -> NodeServer<'a> {
        // The leader may have changed, so it is looked up each time. It only affects the order, so an error is ignored.
        let leader = self.connection.client.cluster().await.ok().and_then(|view| view.leader);
        servers.sort_by_key(|&(id, _)| (Some(id) == leader, self.before.is_pacemaker(id), id));
        servers.remove(0)
    }

    /// Waits until the cluster has had no regression for [`STABLE_PERIOD`]. The timeout counts from `started`.
    pub(super) async fn wait_until_healthy(
        &self,
        find_regression: impl Fn(&ClusterHealth) -> Option<String>,
        started: Instant,
    ) -> CommandResult {
        let mut stable_since = Instant::now();
        while stable_since.elapsed() < STABLE_PERIOD {
            let regression = match ClusterHealth::read(self.connection, self.action).await {
                Ok(now) => find_regression(&now),
                Err(error) => Some(error.reason.clone()),
            };
            match regression {
                Some(reason) if started.elapsed() >= self.timeout => {
                    return Err(CommandError::new(code::PROBLEMS, self.action, reason));
                }
                Some(_) => stable_since = Instant::now() + POLL_INTERVAL,
                None => {}
            }
            host::delay(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// `root` at the node's address; none if the address belongs to this machine.
fn default_destination(node: &Node) -> Option<String> {
    let address = node.description.address;
    let is_local = std::net::UdpSocket::bind((address, 0)).is_ok();
    (!is_local).then(|| format!("root@{}", node.public_addresses.first().unwrap_or(&address)))
}
