//! `pm up --restore`: recreates a cluster on new machines.
//!
//! The first one gets the state, and becomes a new node. Once the others have joined, the old nodes are removed, and
//! the services whose data they had are restored from their newest copies.

mod services;

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::id::NodeId;
use common::node::{NodeState, Role};
use common::secret::Secret;
use pacemaker::ClusterBackup;
use tokio::time::Instant;

use super::server::Server;
use super::{POLL_INTERVAL, UpArguments};
use crate::commands::cluster::backup;
use crate::commands::login::Secrets;
use crate::commands::machine::{NodeFacts, Step, find_pacemaker};
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::confirm;
use crate::terminal::output::ago;
use crate::terminal::progress::Progress;

const ACTION: &str = "restore the cluster";
/// How long the cluster may take to notice that an old node is gone.
const DOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// A backup that was checked, with its passphrase.
pub(super) struct Restore {
    path: PathBuf,
    backup: ClusterBackup,
    passphrase: Option<Secret>,
    fingerprint: common::digest::Digest,
}

impl Restore {
    /// Checks the whole file before any server is touched.
    pub(super) fn open(path: &Path) -> CommandResult<Self> {
        let action = format!("read the backup {}", path.display());
        let backup = backup::read(path, &action)?;
        let passphrase = backup
            .is_locked()
            .then(|| Secrets::new(&action).ask("Passphrase"));
        let passphrase = passphrase.transpose()?;
        let failed = |error: &dyn std::error::Error| {
            CommandError::new(code::FILE, &action, host::error_chain(error))
        };
        let authority = backup
            .authority(passphrase.as_ref())
            .map_err(|error| failed(&error))?;
        Ok(Self {
            path: path.to_owned(),
            fingerprint: authority.fingerprint().map_err(|error| failed(&error))?,
            backup,
            passphrase,
        })
    }

    /// The nodes in the backup.
    pub(super) fn former_nodes(&self) -> Vec<common::node::Node> {
        self.backup.nodes()
    }

    /// The numbers of the nodes in the backup.
    pub(super) fn nodes(&self) -> BTreeSet<u64> {
        self.backup.nodes().iter().map(|node| node.id.0).collect()
    }

    /// Refuses servers that are in use and a cluster that is still alive, and asks for confirmation.
    pub(super) async fn check(
        &self,
        servers: &[Server<'_>],
        arguments: &UpArguments,
        progress: &Progress,
    ) -> CommandResult {
        let used = || {
            servers
                .iter()
                .filter_map(|server| Some((server, server.facts.node.as_ref()?)))
        };
        let has_started = used().any(|(_, node)| self.has_started_on(node));
        let is_foreign = |node: &NodeFacts| {
            node.cluster != self.backup.cluster() || self.nodes().contains(&node.id.0)
        };
        if let Some((server, node)) = used().find(|(_, node)| !has_started || is_foreign(node)) {
            let reason = format!(
                "{server} is node {} of cluster {}, and may have newer data",
                node.id, node.cluster
            );
            return Err(CommandError::new(code::IN_USE, ACTION, reason)
                .next("restore on empty machines, or leave out --restore"));
        }
        // After an interruption, a new machine may respond at the address of an old one.
        if !has_started {
            self.check_old_cluster_down(&servers[0]).await?;
        }
        if let Some(notice) = backup::missing_packages(&self.backup) {
            progress.line(&notice);
        }
        if arguments.yes {
            return Ok(());
        }
        let warning = format!(
            "The cluster will be as it was {}. Those of its {} machines that do not respond will be removed, and their data restored from the newest copies.",
            ago(self.backup.created_at()),
            self.nodes().len()
        );
        confirm::ask(
            &warning,
            "restore",
            ACTION,
            "run the same command with --yes",
        )
    }

    fn has_started_on(&self, node: &NodeFacts) -> bool {
        node.restoring == Some(self.backup.created_at())
    }

    /// Refuses if an old pacemaker responds. A private address may only be reachable from the server.
    async fn check_old_cluster_down(&self, server: &Server<'_>) -> CommandResult {
        let mut nodes = self.backup.nodes();
        nodes.retain(|node| node.description.roles.contains(&Role::Pacemaker));
        let apis: Vec<String> = nodes.into_iter().map(|node| node.description.api).collect();
        let fingerprint = self.fingerprint.clone();
        let from_client = find_pacemaker(&apis, &fingerprint).await;
        let from_server: Option<String> =
            server.run_step(&Step::FindPacemaker { apis, fingerprint })?;
        let Some(api) = from_client.or(from_server) else {
            return Ok(());
        };
        let reason = format!(
            "the cluster is still running at {api}, and two copies of it would damage each other"
        );
        Err(CommandError::new(code::IN_USE, ACTION, reason)
            .next("if its majority is lost, run `pm cluster recover` there; otherwise, stop its agents first"))
    }

    /// Makes a server the first node.
    pub(super) fn send_to(&self, server: &Server<'_>) -> CommandResult {
        let file = File::open(&self.path).map_err(|error| CommandError::file(ACTION, &error))?;
        let (backup_time, passphrase) = (self.backup.created_at(), self.passphrase.clone());
        server.run_step_with(
            &Step::Restore {
                made: backup_time,
                passphrase,
            },
            file,
        )
    }

    /// Removes the old nodes, and restores every service whose data is missing then. Returns false if one could not be
    /// restored. Otherwise, the restore is over, and cannot be continued by mistake.
    pub(super) async fn recover_data(
        &self,
        connection: &Connection,
        servers: &[Server<'_>],
    ) -> CommandResult<bool> {
        for node in self.lost_nodes(connection).await? {
            connection.inform(&format!("removing the lost node {node}"));
            let removed = connection
                .client
                .remove_node(node, true, &idempotency_key()?)
                .await;
            removed.map_err(connection.failed(format!("remove node {node}")))?;
        }
        let is_complete = services::restore_missing(connection, self.backup.created_at()).await?;
        for server in servers.iter().filter(|_| is_complete) {
            server.run_step::<()>(&Step::EndRestore)?;
        }
        Ok(is_complete)
    }

    /// The old nodes that are down. One that has found the new pacemakers stays, with its data.
    async fn lost_nodes(&self, connection: &Connection) -> CommandResult<Vec<NodeId>> {
        let deadline = Instant::now() + DOWN_TIMEOUT;
        loop {
            let mut old = connection
                .client
                .nodes()
                .await
                .map_err(connection.failed(ACTION))?;
            old.retain(|node| self.nodes().contains(&node.id.0));
            // A node with only a pacemaker never reports, and its pacemaker has left the group.
            let is_lost = |node: &&common::node::Node| {
                matches!(node.state, NodeState::Down | NodeState::Stopped)
                    || node.description.roles == [Role::Pacemaker].into()
            };
            let lost: Vec<NodeId> = old.iter().filter(is_lost).map(|node| node.id).collect();
            if lost.len() == old.len() || Instant::now() >= deadline {
                return Ok(lost);
            }
            tokio::time::sleep_until(Instant::now() + POLL_INTERVAL).await;
        }
    }
}
