//! The replicated state: what every pacemaker agrees on.
//!
//! It contains the records of all subjects, and what follows from them, such as the routing table. Only
//! [`State::apply`] changes it. All maps are ordered, so that two replicas that applied the same log are identical byte
//! for byte. The rules that always hold are in `invariants`.

mod fields;
mod lookups;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use common::digest::Digest;
use common::id::{
    ApplicationId, ApplicationName, Generation, InstanceId, JobId, NodeId, RunId, WorkspaceId, WorkspaceStub,
};
use common::job::Job;
use common::node::{Node, NodeState, Role};
use common::protocol::{Feature, ProtocolVersion};
use common::routing_table::Route;
use common::settings::VariableName;
use common::shared::Shared;
use common::workspace::Workspace;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::records::applications::{Application, PackageRecord, Version};
use crate::records::backups::{Buckets, FinalBackup};
use crate::records::certificates::Certificates;
use crate::records::cluster::{Cluster, ClusterBackups, ClusterSettings, Counters, TokenRole};
use crate::records::crons::CronRun;
use crate::records::crons::index::CronIndex;
use crate::records::crons::shortages::Shortages;
use crate::records::definitions::{DataTransfer, DeletedApplication};
use crate::records::instances::Instance;
use crate::records::jobs::{DataJob, JobRecord};
use crate::records::log_drains::LogDrains;
use crate::records::network::ClusterNetwork;
use crate::records::nodes::{JoinGrant, NodeRecord, NodeSummary};
use crate::records::notifications::Notifications;
use crate::records::outcome::Outcome;
use crate::records::procedures::Procedure;
use crate::records::protection::Approvals;
use crate::records::services::{Offers, RetainedBucket, ServiceReference};
use crate::records::settings::{Registry, Sealed};
use crate::records::shared_map::SharedMap;
use crate::records::usage::UsageLedger;
use crate::records::users::{AccessToken, Change, Users};
use crate::replay::ReplayRule;

/// The snapshot has a protocol version that this program does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the snapshot has protocol version {found}, but this program only supports versions 1 to {}: \
     install a newer program",
    ProtocolVersion::CURRENT
)]
pub struct FormatError {
    /// The protocol version of the snapshot.
    pub found: ProtocolVersion,
}

/// Reads the active protocol version, and refuses a later version, whose state could only be read in part.
fn known_protocol<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ProtocolVersion, D::Error> {
    let found = ProtocolVersion::deserialize(deserializer)?;
    if (ProtocolVersion::FIRST..=ProtocolVersion::CURRENT).contains(&found) {
        Ok(found)
    } else {
        Err(D::Error::custom(FormatError { found }))
    }
}

/// The replicated state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct State {
    /// The active protocol version: commands, fields and rules of later versions have no effect yet. It is also the
    /// format of a snapshot, so programs that do not support this version refuse to read the snapshot.
    #[serde(rename = "format", deserialize_with = "known_protocol")]
    pub(crate) protocol: ProtocolVersion,
    /// The log index of the last accepted command.
    pub(crate) applied: Generation,
    /// None until the cluster is initialized.
    pub(crate) cluster: Option<Cluster>,
    /// The last assigned ID of each kind.
    pub(crate) counters: Counters,
    /// By id.
    pub(crate) workspaces: BTreeMap<WorkspaceId, Workspace>,
    /// By id.
    pub(crate) nodes: BTreeMap<NodeId, NodeRecord>,
    /// Nodes that were removed with the only copy of some data, and may be readmitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) removed_nodes: BTreeMap<NodeId, NodeRecord>,
    /// Packages that are stored and verified, by digest.
    pub(crate) packages: Shared<BTreeMap<Digest, PackageRecord>>,
    /// By id.
    pub(crate) applications: SharedMap<ApplicationId, Application>,
    /// By id.
    pub(crate) instances: SharedMap<InstanceId, Instance>,
    /// By id.
    pub(crate) jobs: SharedMap<JobId, JobRecord>,
    /// The owner of each hostname and wildcard, for every name of every kept version.
    pub(crate) claims: BTreeMap<String, ApplicationId>,
    /// The routing table, by application, so that a change recomputes only one part.
    pub(crate) table: SharedMap<ApplicationId, BTreeMap<String, Route>>,
    /// The log index of the last change to `table`.
    pub(crate) routes_generation: Generation,
    /// The log index of the last change to each application's part of `table`.
    #[serde(default)]
    pub(crate) route_changes: BTreeMap<ApplicationId, Generation>,
    /// The entries of `route_changes`, in the order of the changes.
    #[serde(default)]
    pub(crate) changed_routes: BTreeSet<(Generation, ApplicationId)>,
    /// Applications in the order of their last changes, for planners.
    #[serde(default)]
    pub(crate) changed_applications: BTreeSet<(Generation, ApplicationId)>,
    /// The properties of nodes that are needed most often. If a node is missing here, `nodes` has it.
    #[serde(rename = "briefs", default)]
    pub(crate) node_summaries: BTreeMap<NodeId, NodeSummary>,
    /// Nodes in the order of their last changes, for planners.
    #[serde(default)]
    pub(crate) changed_nodes: BTreeSet<(Generation, NodeId)>,
    /// Runs of crons by number.
    #[serde(default)]
    pub(crate) cron_runs: Shared<BTreeMap<RunId, CronRun>>,
    /// The index of due runs.
    #[serde(default)]
    pub(crate) cron_index: CronIndex,
    /// Applications whose crons have had to wait for capacity.
    #[serde(default)]
    pub(crate) cron_shortages: Shortages,
    /// The log index of the last change to crons or their runs.
    #[serde(default)]
    pub(crate) crons_generation: Generation,
    /// The tokens of users and programs, by the SHA-256 of the secret.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) tokens: BTreeMap<String, AccessToken>,
    /// Everyone who can log in.
    #[serde(default, skip_serializing_if = "Users::is_empty")]
    pub(crate) people: Users,
    /// The services that administrators offer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) offers: Offers,
    /// Applications that use services of other applications.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) borrowers: BTreeSet<ApplicationId>,
    /// Where backups are kept.
    #[serde(default, skip_serializing_if = "Buckets::is_empty")]
    pub(crate) buckets: Buckets,
    /// The backups of the cluster itself.
    #[serde(default, skip_serializing_if = "ClusterBackups::is_empty")]
    pub(crate) cluster_backups: ClusterBackups,
    /// The backups of deleted services, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) final_backups: Vec<FinalBackup>,
    /// The certificates of hostnames.
    #[serde(default, skip_serializing_if = "Certificates::is_empty")]
    pub(crate) certificates: Shared<Certificates>,
    /// Channels for notifications, and their messages.
    #[serde(default, skip_serializing_if = "Notifications::is_empty")]
    pub(crate) notifications: Notifications,
    /// The log drains of applications.
    #[serde(default, skip_serializing_if = "LogDrains::is_empty")]
    pub(crate) log_drains: LogDrains,
    /// The registries of each workspace that has any, by their hosts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) registries: BTreeMap<WorkspaceId, BTreeMap<String, Registry>>,
    /// The resources that applications have used.
    #[serde(default, skip_serializing_if = "UsageLedger::is_empty")]
    pub(crate) usage: Shared<UsageLedger>,
    /// The audit log, newest last.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub(crate) changes: VecDeque<Shared<Change>>,
    /// The outcomes of commands with an idempotency key.
    pub(crate) once: BTreeMap<String, OnceRecord>,
    /// The idempotency keys in the order of their arrival, by log index.
    pub(crate) once_order: BTreeMap<Generation, String>,
    /// The backups, restores and moves that are in progress.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) data_jobs: BTreeMap<JobId, DataJob>,
    /// The firewall and the address records.
    #[serde(default, skip_serializing_if = "ClusterNetwork::is_empty")]
    pub(crate) network: ClusterNetwork,
    /// The secrets of each workspace that has any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) workspace_secrets: BTreeMap<WorkspaceId, BTreeMap<VariableName, Sealed>>,
    /// The applications that can be undeleted, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) deleted: Vec<DeletedApplication>,
    /// The S3 buckets of deleted applications, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) retained_buckets: Vec<RetainedBucket>,
    /// The deployments in progress that end with a copy of data, by their targets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) transfers: BTreeMap<ApplicationId, DataTransfer>,
    /// The running jobs that consist of other jobs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) procedures: BTreeMap<JobId, Procedure>,
    /// The deployments that wait for a restore of their data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) waiting_deployments: BTreeSet<JobId>,
    /// The approvers of protected applications, and the requests that wait for them.
    #[serde(default, skip_serializing_if = "common::rules::is_default")]
    pub(crate) approvals: Approvals,
    /// True if a node was removed while the cluster had enough pacemakers to survive the loss of one of them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_redundant: bool,
}

/// The ID and hostname of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct ClusterNames<'a> {
    /// The cluster's ID.
    pub id: &'a str,
    /// The cluster's hostname.
    pub hostname: &'a str,
}

impl State {
    /// True once [`InitializeCluster`](crate::command::InitializeCluster) has been applied.
    pub fn is_initialized(&self) -> bool {
        self.cluster.is_some()
    }

    /// The active protocol version: the newest that every pacemaker is known to support.
    pub fn protocol(&self) -> ProtocolVersion {
        self.protocol
    }

    /// True if every pacemaker is known to support a feature.
    pub fn supports(&self, feature: Feature) -> bool {
        self.protocol.supports(feature)
    }

    /// True if an entry of the log is applied with this rule. It is false only while an old log is replayed.
    pub(crate) fn follows(&self, rule: ReplayRule) -> bool {
        rule.applies_in(self.protocol)
    }

    /// The ID and hostname of the cluster.
    pub fn cluster(&self) -> Option<ClusterNames<'_>> {
        let cluster = self.cluster.as_ref()?;
        Some(ClusterNames { id: &cluster.id, hostname: &cluster.hostname })
    }

    /// The cluster's time limits.
    pub fn settings(&self) -> ClusterSettings {
        self.cluster.as_ref().map(|cluster| cluster.settings).unwrap_or_default()
    }

    /// The role of the token with this SHA-256 in hexadecimal.
    pub fn token_role(&self, hash: &str) -> Option<TokenRole> {
        self.cluster.as_ref()?.tokens.get(hash).copied()
    }

    /// The log index of the last accepted command.
    ///
    /// A refused command changes nothing, not even this index. The shell itself keeps the last applied entry for Raft.
    pub fn applied(&self) -> Generation {
        self.applied
    }

    /// The last change to the routing table.
    pub fn routes_generation(&self) -> Generation {
        self.routes_generation
    }

    /// The last change to crons or their runs. Until it changes, a leader that had no decisions about crons has none
    /// before the deadline of its `CronPlanner`.
    pub fn crons_generation(&self) -> Generation {
        self.crons_generation
    }

    /// The last change to a node's assignment; `None` for an unknown node.
    pub fn assignment_generation(&self, node: NodeId) -> Option<Generation> {
        Some(self.nodes.get(&node)?.assignment_generation)
    }

    /// The last change to a job.
    pub fn job_generation(&self, job: JobId) -> Option<Generation> {
        Some(self.jobs.get(&job)?.generation)
    }

    /// All nodes by ID.
    pub fn nodes(&self) -> Vec<Node> {
        self.nodes.values().map(|node| node.node.clone()).collect()
    }

    /// One node.
    pub fn node(&self, node: NodeId) -> Option<&Node> {
        Some(&self.nodes.get(&node)?.node)
    }

    /// True for a node that has joined and was not removed, so its certificate is valid.
    pub fn is_node(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    /// True for the ID of a removed node, whose certificate is refused.
    pub fn was_removed(&self, node: NodeId) -> bool {
        !self.is_node(node) && node.0 <= self.counters.node
    }

    /// The node that registered or joined with this key.
    pub fn node_by_key(&self, key: &str) -> Option<NodeId> {
        self.nodes.values().find(|node| node.node.description.key == key).map(|node| node.node.id)
    }

    /// The number of instances on a node, including those that are leaving it.
    pub fn instances_on(&self, node: NodeId) -> usize {
        self.nodes.get(&node).map_or(0, |node| node.instances.len())
    }

    /// Join tokens by the SHA-256 of their secret. Used and expired tokens are included for a while.
    pub fn join_tokens(&self) -> Option<&BTreeMap<String, JoinGrant>> {
        Some(&self.cluster.as_ref()?.join_tokens)
    }

    /// All workspaces by ID.
    pub fn workspaces(&self) -> Vec<Workspace> {
        self.workspaces.values().cloned().collect()
    }

    /// All applications by ID.
    pub fn applications(&self) -> &SharedMap<ApplicationId, Application> {
        &self.applications
    }

    /// All instances by ID.
    pub fn instances(&self) -> &SharedMap<InstanceId, Instance> {
        &self.instances
    }

    /// One job.
    pub fn job(&self, job: JobId) -> Option<&Job> {
        Some(&self.jobs.get(&job)?.job)
    }

    /// The node that has the log of an instance, even if the instance was removed. The node may have been removed too.
    pub fn log_node(&self, instance: InstanceId) -> Option<NodeId> {
        if let Some(placed) = self.instances.get(&instance) {
            return Some(placed.node);
        }

        let gone =
            self.applications.values().flat_map(|application| &application.gone).find(|gone| gone.id == instance);
        match gone {
            Some(gone) => Some(gone.node),
            None => Some(self.cron_run_in(instance)?.command.as_ref()?.node),
        }
    }

    /// The run whose last command has, or had, this instance.
    pub fn cron_run_in(&self, instance: InstanceId) -> Option<&CronRun> {
        self.cron_runs.values().rfind(|run| run.command.as_ref().is_some_and(|command| command.instance == instance))
    }

    /// The reporting roles of a node that have been silent for longer than the TTL.
    pub fn silent_roles(&self, node: NodeId) -> Option<&BTreeSet<Role>> {
        Some(&self.nodes.get(&node)?.silent)
    }

    /// The workspace with this stub.
    pub fn workspace_by_stub(&self, stub: &WorkspaceStub) -> Option<&Workspace> {
        self.workspaces.values().find(|workspace| workspace.stub == *stub)
    }

    /// The application with this name, ignoring case.
    pub fn application_by_name(&self, workspace: WorkspaceId, name: &ApplicationName) -> Option<&Application> {
        self.applications
            .values()
            .find(|application| application.workspace == workspace && application.name.is_same(name.as_str()))
    }

    /// Routers that must acknowledge a table before a change continues.
    pub fn live_routers(&self) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.values().filter(|node| node.is_reporting(Role::Router) && node.node.state != NodeState::Stopped)
    }

    /// The properties of a node that are needed for each of its instances.
    pub fn node_summary(&self, node: NodeId) -> Option<NodeSummary> {
        self.node_summaries.get(&node).copied().or_else(|| self.nodes.get(&node).map(NodeSummary::from))
    }

    /// True while an administrator drains a node, even if it is silent.
    pub fn is_draining(&self, node: NodeId) -> bool {
        self.node_summary(node).is_some_and(|summary| summary.is_draining)
    }

    /// The number of a node's instances that should run but do not yet.
    pub fn starting_on(&self, node: &NodeRecord) -> u64 {
        node.starting.unwrap_or_else(|| self.count_starting_on(node))
    }

    pub(crate) fn count_starting_on(&self, node: &NodeRecord) -> u64 {
        let count = self.instances_of_node(node).filter(|instance| instance.is_starting()).count();
        u64::try_from(count).unwrap_or(u64::MAX)
    }

    /// The current version of an application.
    pub fn current_version_of(&self, id: ApplicationId) -> Option<&Version> {
        self.applications.get(&id)?.current_version()
    }

    /// The versions of an application; none if it does not exist.
    pub fn versions_of(&self, id: ApplicationId) -> impl DoubleEndedIterator<Item = &Version> {
        self.applications.get(&id).into_iter().flat_map(|application| application.versions.values())
    }

    /// The service whose managed server this application is.
    pub(crate) fn served_by(&self, id: ApplicationId) -> Option<&ServiceReference> {
        self.applications.get(&id)?.serves.as_ref()
    }

    /// The owner of a managed server. Any other application stands for itself.
    pub fn owner_or_self(&self, id: ApplicationId) -> ApplicationId {
        self.served_by(id).map_or(id, |served| served.application)
    }

    /// The versions of all applications.
    pub fn all_versions(&self) -> impl Iterator<Item = &Version> {
        self.applications.values().flat_map(|application| application.versions.values())
    }

    /// The nodes that have a role, including the silent ones.
    pub fn nodes_with_role(&self, role: Role) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.values().filter(move |node| node.has_role(role))
    }

    /// The instances that are placed on a node.
    pub fn instances_of_node(&self, node: &NodeRecord) -> impl Iterator<Item = &Instance> {
        node.instances.iter().filter_map(|id| self.instances.get(id))
    }
}

/// The outcome of a command with an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnceRecord {
    /// The fingerprint of the command, which prevents the use of one key for two commands.
    pub fingerprint: Digest,
    /// The outcome of the first request.
    pub outcome: Outcome,
}
