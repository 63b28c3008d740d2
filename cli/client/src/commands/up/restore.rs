//! `pm up --restore`: recreates a cluster on new machines.
//!
//! The first one gets the state, and becomes a new node. Once the others have joined, the old nodes are removed, and
//! the services whose data they had are restored from their newest copies.

mod services;

use std::collections::BTreeSet;
use std::io::Seek as _;
use std::path::Path;
use std::time::Duration;

use common::api::buckets::{BucketRequest, SET_BUCKET};
use common::api::cluster_backups::{CREATE, ClusterBackupRequest};
use common::id::NodeId;
use common::node::{NodeState, Role};
use tokio::time::Instant;

use super::server::Server;
use super::{POLL_INTERVAL, UpArguments};
use crate::commands::cluster::backup;
use crate::commands::machine::{NodeFacts, Step, find_pacemaker};
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::program::{self, BackupOpener, RestorableBackup};
use crate::terminal::confirm;
use crate::terminal::output::ago;
use crate::terminal::progress::Progress;

const ACTION: &str = "restore the cluster";
/// How long the cluster may take to notice that an old node is gone.
const DOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// A backup that was checked.
pub(super) struct Restore {
    source: BackupOpener,
    checked: RestorableBackup,
}

impl Restore {
    /// Checks the whole backup before any server is touched.
    pub(super) async fn open(path: &Path) -> CommandResult<Self> {
        let instead = "install pm on the new server or on another Linux machine, and run `pm up --restore` there";
        let source = (program::server(ACTION, instead)?.backup_source)(path)?;
        Ok(Self { checked: source(None).await?, source })
    }

    /// Changes to the backup with which an interrupted run began, if the bucket has a newer one by now.
    pub(super) async fn resume(&mut self, servers: &[Server<'_>]) -> CommandResult {
        let begun = servers.iter().find_map(|server| server.facts.node.as_ref()?.restoring);
        if self.checked.bucket.is_some() && begun.is_some_and(|at| at != self.checked.created_at) {
            self.checked = (self.source)(begun).await?;
        }
        Ok(())
    }

    /// The nodes in the backup.
    pub(super) fn former_nodes(&self) -> Vec<common::node::Node> {
        self.checked.nodes.clone()
    }

    /// The numbers of the nodes in the backup.
    pub(super) fn nodes(&self) -> BTreeSet<u64> {
        self.checked.nodes.iter().map(|node| node.id.0).collect()
    }

    /// Refuses servers that are in use and a cluster that is still alive, and asks for confirmation.
    pub(super) async fn check(
        &self,
        servers: &[Server<'_>],
        arguments: &UpArguments,
        progress: &Progress,
    ) -> CommandResult {
        let used = || servers.iter().filter_map(|server| Some((server, server.facts.node.as_ref()?)));
        let has_started = used().any(|(_, node)| self.has_started_on(node));
        let is_foreign = |node: &NodeFacts| node.cluster != self.checked.cluster || self.nodes().contains(&node.id.0);
        if let Some((server, node)) = used().find(|(_, node)| !has_started || is_foreign(node)) {
            let reason = format!("{server} is node {} of cluster {}, and may have newer data", node.id, node.cluster);
            return Err(CommandError::new(code::IN_USE, ACTION, reason)
                .next("restore on empty machines, or leave out --restore"));
        }
        // After an interruption, a new machine may respond at the address of an old one.
        if !has_started {
            self.check_old_cluster_down(&servers[0]).await?;
        }
        let skipped = self.checked.skipped.iter().map(|reason| format!("notice: {reason}"));
        for notice in skipped.chain(backup::missing_packages(self.checked.missing_packages)) {
            progress.line(&notice);
        }
        if arguments.yes {
            return Ok(());
        }
        let warning = format!(
            "The cluster will be as it was {}. Those of its {} machines that do not respond will be removed, and their data restored from the newest copies.",
            ago(self.checked.created_at),
            self.nodes().len()
        );
        confirm::ask(&warning, "restore", ACTION, "run the same command with --yes")
    }

    fn has_started_on(&self, node: &NodeFacts) -> bool {
        node.restoring == Some(self.checked.created_at)
    }

    /// Refuses if an old pacemaker responds. A private address may only be reachable from the server.
    async fn check_old_cluster_down(&self, server: &Server<'_>) -> CommandResult {
        let mut nodes = self.checked.nodes.clone();
        nodes.retain(|node| node.description.roles.contains(&Role::Pacemaker));
        let apis: Vec<String> = nodes.into_iter().map(|node| node.description.api).collect();
        let fingerprint = self.checked.fingerprint.clone();
        let from_client = find_pacemaker(&apis, &fingerprint).await;
        let from_server: Option<String> = server.run_step(&Step::FindPacemaker { apis, fingerprint })?;
        let Some(api) = from_client.or(from_server) else {
            return Ok(());
        };
        let reason = format!("the cluster is still running at {api}, and two copies of it would damage each other");
        Err(CommandError::new(code::IN_USE, ACTION, reason)
            .next("if its majority is lost, run `pm cluster recover` there; otherwise, stop its agents first"))
    }

    /// Makes a server the first node.
    pub(super) fn send_to(&self, server: &Server<'_>) -> CommandResult {
        let mut file = &self.checked.file;
        file.rewind().map_err(|error| CommandError::file(ACTION, &error))?;
        let (backup_time, passphrase) = (self.checked.created_at, self.checked.passphrase.clone());
        server.run_step_with(&Step::Restore { made: backup_time, passphrase }, file)
    }

    /// Removes the old nodes, and restores every service whose data is missing then. Returns false if one could not be
    /// restored. Otherwise, the restore is over, and cannot be continued by mistake.
    pub(super) async fn recover_data(&self, connection: &Connection) -> CommandResult<bool> {
        // The bucket may have got another key since the backup.
        let request = BucketRequest { bucket: self.checked.bucket.clone() };
        if request.bucket.is_some()
            && let Err(error) = connection.change(&SET_BUCKET, (), &request, ACTION).await
        {
            connection.warn(format!("the cluster keeps its own key for the bucket: {}", error.reason));
        }
        for node in self.lost_nodes(connection).await? {
            connection.inform(&format!("removing the lost node {node}"));
            let removed = connection.client.remove_node(node, true, &idempotency_key()?).await;
            removed.map_err(connection.failed(format!("remove node {node}")))?;
        }
        let is_complete = services::restore_missing(connection, self.checked.created_at).await;

        // Also if a service is missing, or after an error: the others are in use, and the cluster's backups would pause for an hour.
        if let Err(error) = resume_backups(connection).await {
            connection.warn(format!("could not back up the restored cluster: {}", error.reason));
        }
        is_complete
    }

    /// The old nodes that are down. One that has found the new pacemakers stays, with its data.
    async fn lost_nodes(&self, connection: &Connection) -> CommandResult<Vec<NodeId>> {
        let deadline = Instant::now() + DOWN_TIMEOUT;
        loop {
            let mut old = connection.nodes(ACTION).await?;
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
            host::delay(POLL_INTERVAL).await;
        }
    }
}

/// Makes the first backup of the restored cluster, if it has a schedule. Its state does not list the one it came from.
async fn resume_backups(connection: &Connection) -> CommandResult {
    if backup::view(connection).await?.every.is_none() {
        return Ok(());
    }
    let request = ClusterBackupRequest { passphrase: None, every: None, with_services: false };
    connection.change(&CREATE, (), &request, ACTION).await?;
    backup::follow(connection).await
}
