//! Read access to the state's fields for other crates. The fields are not public, so only the core can change them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use common::digest::Digest;
use common::id::{ApplicationId, Generation, JobId, NodeId, RunId, WorkspaceId};
use common::routing_table::Route;
use common::shared::Shared;
use common::workspace::Workspace;

use crate::records::applications::PackageRecord;
use crate::records::backups::{Buckets, FinalBackup};
use crate::records::certificates::Certificates;
use crate::records::cluster::{ClusterBackups, Counters};
use crate::records::crons::CronRun;
use crate::records::crons::index::CronIndex;
use crate::records::crons::shortages::Shortages;
use crate::records::definitions::{DataTransfer, DeletedApplication};
use crate::records::jobs::{DataJob, JobRecord};
use crate::records::log_drains::LogDrains;
use crate::records::network::ClusterNetwork;
use crate::records::nodes::NodeRecord;
use crate::records::notifications::Notifications;
use crate::records::procedures::Procedure;
use crate::records::protection::Approvals;
use crate::records::services::Offers;
use crate::records::settings::Registry;
use crate::records::shared_map::SharedMap;
use crate::records::usage::UsageLedger;
use crate::records::users::{AccessToken, Change, Users};
use crate::state::State;

impl State {
    /// The last assigned ID of each kind.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The workspaces by ID.
    pub fn workspace_records(&self) -> &BTreeMap<WorkspaceId, Workspace> {
        &self.workspaces
    }

    /// The nodes by ID.
    pub fn node_records(&self) -> &BTreeMap<NodeId, NodeRecord> {
        &self.nodes
    }

    /// Packages that are stored and verified, by digest.
    pub fn packages(&self) -> &BTreeMap<Digest, PackageRecord> {
        &self.packages
    }

    /// The jobs by ID.
    pub fn job_records(&self) -> &SharedMap<JobId, JobRecord> {
        &self.jobs
    }

    /// The owner of each hostname and wildcard, for every name of every kept version.
    pub fn claims(&self) -> &BTreeMap<String, ApplicationId> {
        &self.claims
    }

    /// The routing table, by application, so that a change recomputes only one part.
    pub fn route_table(&self) -> &SharedMap<ApplicationId, BTreeMap<String, Route>> {
        &self.table
    }

    /// The log index of the last change to each application's part of `table`.
    pub fn route_changes(&self) -> &BTreeMap<ApplicationId, Generation> {
        &self.route_changes
    }

    /// Applications in the order of their last changes, for planners.
    pub fn changed_applications(&self) -> &BTreeSet<(Generation, ApplicationId)> {
        &self.changed_applications
    }

    /// Nodes in the order of their last changes, for planners.
    pub fn changed_nodes(&self) -> &BTreeSet<(Generation, NodeId)> {
        &self.changed_nodes
    }

    /// Runs of crons by number.
    pub fn cron_runs(&self) -> &BTreeMap<RunId, CronRun> {
        &self.cron_runs
    }

    /// The index of due runs.
    pub fn cron_index(&self) -> &CronIndex {
        &self.cron_index
    }

    /// Applications whose crons have had to wait for capacity.
    pub fn cron_shortages(&self) -> &Shortages {
        &self.cron_shortages
    }

    /// The tokens of users and programs, by the SHA-256 of the secret.
    pub fn tokens(&self) -> &BTreeMap<String, AccessToken> {
        &self.tokens
    }

    /// Everyone who can log in.
    pub fn users(&self) -> &Users {
        &self.people
    }

    /// The services that administrators offer.
    pub fn offers(&self) -> &Offers {
        &self.offers
    }

    /// Where backups are kept.
    pub fn buckets(&self) -> &Buckets {
        &self.buckets
    }

    /// The backups of the cluster itself.
    pub fn cluster_backups(&self) -> &ClusterBackups {
        &self.cluster_backups
    }

    /// The backups of deleted services, oldest first.
    pub fn final_backups(&self) -> &[FinalBackup] {
        &self.final_backups
    }

    /// The certificates of hostnames.
    pub fn certificates(&self) -> &Certificates {
        &self.certificates
    }

    /// Channels for notifications, and their messages.
    pub fn notifications(&self) -> &Notifications {
        &self.notifications
    }

    /// The log drains of applications.
    pub fn log_drain_records(&self) -> &LogDrains {
        &self.log_drains
    }

    /// The registries of each workspace that has any, by their hosts.
    pub fn registries(&self) -> &BTreeMap<WorkspaceId, BTreeMap<String, Registry>> {
        &self.registries
    }

    /// The resources that applications have used.
    pub fn usage(&self) -> &UsageLedger {
        &self.usage
    }

    /// The audit log, newest last.
    pub fn audit_log(&self) -> &VecDeque<Shared<Change>> {
        &self.changes
    }

    /// The backups, restores and moves that are in progress.
    pub fn data_jobs(&self) -> &BTreeMap<JobId, DataJob> {
        &self.data_jobs
    }

    /// The firewall and the address records.
    pub fn network(&self) -> &ClusterNetwork {
        &self.network
    }

    /// The applications that can be undeleted, oldest first.
    pub fn deleted_applications(&self) -> &[DeletedApplication] {
        &self.deleted
    }

    /// The deployments in progress that end with a copy of data, by their targets.
    pub fn transfers(&self) -> &BTreeMap<ApplicationId, DataTransfer> {
        &self.transfers
    }

    /// The running jobs that consist of other jobs.
    pub fn procedures(&self) -> &BTreeMap<JobId, Procedure> {
        &self.procedures
    }

    /// The approvers of protected applications, and the requests that wait for them.
    pub fn approvals(&self) -> &Approvals {
        &self.approvals
    }

    /// True if a node was removed while the cluster had enough pacemakers to survive the loss of one of them.
    pub fn was_redundant(&self) -> bool {
        self.was_redundant
    }
}
