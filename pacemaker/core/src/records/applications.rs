//! The records of an application and its versions.

pub mod queries;

use std::collections::{BTreeMap, BTreeSet};

use common::api::VersionState;
use common::api::applications::Seeds;
use common::api::conditions::ConditionView;
use common::api::definitions::Stopped;
use common::api::protection::ReturnPoint;
use common::api::rehearsals::Rehearsal;
use common::application::keep::KeptPath;
use common::application::{CronKey, CronSpec, HOME, InstanceTypeSpec, ServiceSpec, VersionSpec};
use common::assignment::{PackageReference, ServiceCredentials};
use common::digest::Digest;
use common::id::{
    ApplicationId, ApplicationName, Generation, HostPattern, InstanceId, InstanceTypeName, JobId, NodeId, ServiceName,
    VersionId, VersionNumber, WorkspaceId,
};
use common::instance::GoneInstance;
use common::manifest::overrides::Overrides;
use common::origin::Origin;
use common::replication::fails_over;
use common::revision::Revision;
use common::rules::is_default;
use common::secret::Secret;
use common::settings::{Settings, VariableName};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::records::backups::orders::BackupOrder;
use crate::records::backups::{Backups, LastSet, ProofSchedule};
use crate::records::cluster::Counters;
use crate::records::crons::CronRecord;
use crate::records::definitions::{Definition, Previews};
use crate::records::health::{InstallerCheck, PageCheck, ReleaseWatch, Symptom};
use crate::records::previews::PreviewRecords;
use crate::records::protection::Protection;
use crate::records::rehearsals::SealedLogin;
use crate::records::replication::{FileStandby, Replication};
use crate::records::repositories::Repository;
use crate::records::rules::ApplicationRules;
use crate::records::rules::EarlierAssets;
use crate::records::server_settings::SettingsChange;
use crate::records::services::{Lenders, Rotation, ServiceReference};
use crate::records::settings::{Imported, Sealed, Value};
use crate::records::updates::Update;
use crate::records::upgrades::{OldServerData, Upgrade};

/// The number of origins that are kept per application: enough for the forks, mirrors and checkouts of a company.
const ORIGINS_MAX: usize = 16;

/// An application, its versions, and its present job.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Application {
    /// The ID.
    pub id: ApplicationId,
    /// The workspace.
    pub workspace: WorkspaceId,
    /// The name as the application's first manifest writes it.
    pub name: ApplicationName,
    /// The number of the last version.
    pub last_version: u64,
    /// All kept versions by number.
    pub versions: BTreeMap<VersionNumber, Version>,
    /// The version that hostnames lead to.
    #[serialize_always]
    pub current: Option<VersionNumber>,
    /// The target of a rollback.
    #[serialize_always]
    pub previous: Option<VersionNumber>,
    /// The version whose exclusive types may run; the current one except during a handover.
    #[serialize_always]
    pub exclusive_owner: Option<VersionNumber>,
    /// True during a handover of exclusive types, while their routes hold requests.
    pub handover: bool,
    /// The running job. There is at most one.
    #[serialize_always]
    pub job: Option<JobId>,
    /// The running job that consists of other jobs, if nothing else may change the application meanwhile.
    pub procedure: Option<JobId>,
    /// The running one-off commands, whose jobs run next to the job in `job`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub runs: BTreeSet<JobId>,
    /// The present switchover.
    #[serialize_always]
    pub switch: Option<Switch>,
    /// The previous version, which keeps running for an instant rollback.
    #[serialize_always]
    pub warm: Option<Warm>,
    /// Set if the previous version was stopped instead of being kept warm: until then, it is started again if the
    /// current version crashes, fails or hangs. If `warm` is set too, it runs for a comparison.
    pub fallback_until: Option<Timestamp>,
    /// The last log entry that changed the application or one of its instances.
    #[serde(default)]
    pub changed: Generation,
    /// The application's crons. A cron is kept as long as any kept version defines it.
    #[serde(default)]
    pub crons: BTreeMap<CronKey, CronRecord>,
    /// Crons in addition to the crons of the application's manifest. Each overrides the manifest's cron with the same
    /// key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub added_crons: BTreeMap<CronKey, CronSpec>,
    /// The version whose crons fire: the one that was current last.
    #[serde(default)]
    #[serialize_always]
    pub crons_version: Option<VersionNumber>,
    /// The last log entry that changed which crons fire. Runs do not count as changes.
    #[serde(default)]
    pub crons_changed: Generation,
    /// The key that signs requests of its crons.
    #[serde(default)]
    #[serialize_always]
    pub cron_key: Option<Secret>,
    /// The last instances that have left their nodes, newest last. They show where their logs are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<GoneInstance>,
    /// Every service whose creation was begun for any version. They are deleted with the application.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<ServiceSpec>,
    /// The node with the directories that its versions write to. None until one was placed.
    pub data_node: Option<NodeId>,
    /// True while these directories move to another node or are upgraded, and nothing of the application runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_held: bool,
    /// True once a version that writes to them has run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_files: bool,
    /// Directories whose only copy was on a node that has been removed, each with that node. Nothing that uses them
    /// runs until each has been restored or given up.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lost: BTreeMap<ServiceName, LostDirectory>,
    /// The settings for the first version. After that, each version has its own, and the current one's are valid.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub settings: Settings<Value>,
    /// The secrets that were once stored as plain values, with their names. Older logs contain them unmasked.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub once_plain_secrets: BTreeSet<(String, Sealed)>,
    /// The repository that it is deployed from after each push.
    pub repository: Option<Box<Repository>>,
    /// The node of its last successful build, which has the newest cache.
    pub last_builder: Option<NodeId>,
    /// The service whose managed server this application is. None for other applications.
    pub serves: Option<ServiceReference>,
    /// The upgrade of this managed server that is in progress.
    pub upgrade: Option<Box<Upgrade>>,
    /// The data that upgrades of this managed server have replaced, newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_data: Vec<OldServerData>,
    /// The standby of this managed server.
    pub replication: Option<Box<Replication>>,
    /// The asynchronous standby of its directories.
    #[serde(default, skip_serializing_if = "is_default")]
    pub file_standby: Box<FileStandby>,
    /// The managed servers of its services.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub servers: BTreeMap<ServiceName, ApplicationId>,
    /// The backups of its services.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub backups: BTreeMap<ServiceName, Backups>,
    /// The schedule of the proofs that it starts from these backups.
    pub proof_schedule: Option<ProofSchedule>,
    /// The valid password of each service, unless it is the first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rotations: BTreeMap<ServiceName, Rotation>,
    /// The services whose accounts it has taken over in an undelete, each with the application that first had it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub account_owners: BTreeMap<ServiceName, ApplicationId>,
    /// The databases that have a read-only account, each with the number of its valid password.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub read_only_passwords: BTreeMap<ServiceName, Generation>,
    /// Services in addition to those of the application's manifest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attached: Vec<ServiceSpec>,
    /// Services that were detached, each with the version that detached it, because that version may fail.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub detached: BTreeMap<ServiceName, VersionNumber>,
    /// Services of other applications that it uses, by their names in this application.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub borrowed: Lenders,
    /// Services that are being removed.
    #[serde(rename = "going", default, skip_serializing_if = "Vec::is_empty")]
    pub services_being_removed: Vec<ServiceSpec>,
    /// Services that stay on the server of an offer, although it excludes their workspace now.
    #[serde(rename = "staying", default, skip_serializing_if = "BTreeSet::is_empty")]
    pub exempt_services: BTreeSet<ServiceName>,
    /// Hostnames in addition to the hostnames of the application's manifest, and the type that answers each.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub domains: BTreeMap<HostPattern, InstanceTypeName>,
    /// The origins of its versions, newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<Origin>,
    /// The paths that new versions keep in addition to those of their manifests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep: Vec<KeptPath>,
    /// The paths that it last began to keep.
    #[serde(default, skip_serializing_if = "CarryOver::is_none")]
    pub carry_over: CarryOver,
    /// The last automatic change of each type's quantity.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub scalings: BTreeMap<InstanceTypeName, Scaling>,
    /// The quantity to which each type was last scaled, by hand or automatically. A manifest may have replaced it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub scaled_quantities: BTreeMap<InstanceTypeName, u32>,
    /// The announced time of its deletion, which the policy of its workspace demands.
    pub expires: Option<Timestamp>,
    /// The rules that commands have set at the routers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rules: Box<ApplicationRules>,
    /// True from when a restore or a move stops the application until it runs again. Routers hold its requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_resuming: bool,
    /// True if a lost database was replaced by one that lacks its account, or may lack migrations.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_release: bool,
    /// Set from the loss of some of its data until it can run with the restored data.
    pub restore_hold: Option<Box<RestoreHold>>,
    /// True while its workers and crons are stopped because a restored queue is older than a database.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_older_queue: bool,
    /// True if its processes reach nothing but each other and its managed servers. It never changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_air_gapped: bool,
    /// Set for the temporary application of a rehearsal: the application in production that it is a copy of.
    pub copy_of: Option<ApplicationId>,
    /// The results of its last rehearsals, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rehearsals: Vec<Rehearsal>,
    /// The header with which its rehearsals log in.
    pub rehearsal_login: Option<SealedLogin>,
    /// The application's last set of backups.
    pub last_set: Option<LastSet>,
    /// The values of `pm set` for the first version.
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub overrides: Overrides,
    /// Set while it is stopped.
    pub stopped: Option<Stopped>,
    /// The ways in which previews differ from the application.
    #[serde(default, skip_serializing_if = "is_default")]
    pub previews: Previews,
    /// Its pull requests and templates, or the hostnames of a preview.
    #[serde(default, skip_serializing_if = "is_default")]
    pub preview_records: Box<PreviewRecords>,
    /// The definition that a preview last got from its original. Any difference is the preview's own change.
    pub followed: Option<Box<Definition>>,
    /// The releases that were replaced recently, and whose hashed files routers still serve. The oldest comes first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_assets: Vec<EarlierAssets>,
    /// The comparison of pages that its job includes.
    pub page_check: Option<PageCheck>,
    /// Set if its first page leads to an installer, or may do so.
    pub installer: Option<InstallerCheck>,
    /// Set if the current release is rolled back for failing requests during the watch window.
    pub watch: Option<ReleaseWatch>,
    /// When the stopped baseline of `watch` was started for a comparison, for each symptom.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub baseline_starts: BTreeMap<Symptom, Timestamp>,
    /// Set while its requests fail or are slow.
    pub trouble: Option<ConditionView>,
    /// The major version of a managed server's live data, if the server has ever had a toolchain.
    pub server_major: Option<u32>,
    /// The last change of a managed server's settings.
    pub server_settings: Option<Box<SettingsChange>>,
    /// The safe update that is in progress.
    pub update: Option<Update>,
    /// The set of backups from before each of the last safe updates, by the release that it brought.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub update_sets: BTreeMap<VersionNumber, u64>,
    /// Set while it is protected.
    pub protection: Option<Box<Protection>>,
}

/// The record of an application that waits for its data (`definition::restore_hold`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreHold {
    /// The progress of the restore.
    pub stage: HoldStage,
    /// The release that was current while the data was missing. It may have the addresses of lost servers.
    pub release: VersionNumber,
    /// True if the data was lost with the whole cluster, so no user has chosen the backups that replace it.
    pub is_cluster_restore: bool,
    /// The services whose data was lost, even if it is back.
    pub lost: BTreeSet<ServiceName>,
    /// The time of the data of each service that has been restored.
    pub restored: BTreeMap<ServiceName, Timestamp>,
}

/// The stages of a [`RestoreHold`], in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HoldStage {
    /// Some data is missing.
    #[default]
    AwaitingData,
    /// All data is back. Its servers start, and the application gets their addresses.
    Renewing,
    /// The instances start. Only the crons still wait.
    Starting,
}

/// An automatic change of a type's quantity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scaling {
    /// The time of the decision.
    pub at: Timestamp,
    /// The new quantity.
    pub quantity: u32,
    /// The measurement that caused it, in words.
    pub reason: String,
    /// A description of the limit that prevented further growth.
    pub limit: Option<String>,
}

/// Paths that an application has begun to keep, and the instances that had used them before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CarryOver {
    /// The paths.
    pub paths: Vec<KeptPath>,
    /// The instances of the version that was current, whose files are carried over.
    pub writers: Vec<InstanceId>,
    /// Instances of any version that have not stopped since.
    pub stopping: BTreeSet<InstanceId>,
    /// A version with new paths, and the instance whose files it uses if several have written the same file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preferred: Option<(VersionNumber, InstanceId)>,
}

impl CarryOver {
    fn is_none(&self) -> bool {
        self.paths.is_empty() && self.preferred.is_none()
    }
}

/// The goal of a version's instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum VersionGoal {
    /// There are no instances.
    Absent,
    /// The version's instances are installed on nodes, but not running.
    Registered,
    /// The version's instances are running. Exclusive types only run if the version owns them.
    Running,
}

/// A version of an application.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Version {
    /// The ID, which is unique across applications.
    pub id: VersionId,
    /// The number that users see.
    pub number: VersionNumber,
    /// The deployed version that this one repeats with other settings or processes.
    #[serde(default)]
    #[serialize_always]
    pub repeats: Option<VersionNumber>,
    /// The cluster's hostname when it was created, if that has changed since. The code may accept no other `Host`.
    pub former_hostname: Option<String>,
    /// The primary domain of each type when the version was last started.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub primary_domains: BTreeMap<InstanceTypeName, HostPattern>,
    /// The primary domains when its package was built.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub built_domains: BTreeSet<HostPattern>,
    /// The checked manifest.
    pub spec: Box<VersionSpec>,
    /// The text of the manifest.
    pub manifest: String,
    /// The uploaded package.
    pub source: PackageReference,
    /// For each part of the source, the time of the deployment since which it is unchanged. Its files get this time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub part_times: Vec<Timestamp>,
    /// The built package. None until it is built.
    #[serialize_always]
    pub package: Option<PackageReference>,
    /// When it was deployed.
    pub created: Timestamp,
    /// Who deployed the version.
    #[serde(rename = "by")]
    pub deployed_by: Option<String>,
    /// The desired number of instances of each type.
    pub quantities: BTreeMap<InstanceTypeName, u32>,
    /// The goal of its instances.
    pub goal: VersionGoal,
    /// The state that it has reached.
    pub state: VersionState,
    /// Every instance that has a record.
    pub instances: BTreeSet<InstanceId>,
    /// The credentials of the version's services, once they exist.
    pub credentials: Option<ServiceCredentials>,
    /// False for a version that was deployed before applications had sandboxes (`heart::sandbox`). It still runs
    /// without one.
    #[serde(rename = "has_house", default, skip_serializing_if = "std::ops::Not::not")]
    pub has_sandbox: bool,
    /// The variables that were set by command, which override those of the manifest.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub settings: Settings<Value>,
    /// True once its release commands have run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_released: bool,
    /// When its release commands first ran. A version that repeats another may have that version's time.
    pub migrated_at: Option<Timestamp>,
    /// How the version differs from the version that it repeats, in words.
    pub change: Option<String>,
    /// The variables that this change has set (`true`) or unset (`false`).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub changed_variables: BTreeMap<VariableName, bool>,
    /// The commit that it was built from.
    pub revision: Option<Revision>,
    /// Why the platform rolled the version back, if it did.
    #[serde(rename = "retreat")]
    pub auto_rollback_reason: Option<String>,
    /// Why the platform would have rolled the version back, if that had not needed a user's consent.
    pub held_rollback_reason: Option<String>,
    /// The last output of the crash that caused that rollback. Its instances forget it when they are stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crash_output: Option<String>,
    /// True until it has been current. It may have failed, been aborted, or only been deployed for a test.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_untried: bool,
    /// The values of `pm set`, which `spec` includes.
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub overrides: Overrides,
    /// The secrets that the version's workspace had when it was created.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub workspace_secrets: BTreeMap<VariableName, Sealed>,
    /// Types for which this version has no instances, because it would take over the current version's instances.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub untouched: BTreeSet<InstanceTypeName>,
    /// The instances that it has taken over, each with the version that started it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub adopted: BTreeMap<InstanceId, VersionNumber>,
    /// The settings that came from the project's files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub imported: Imported,
    /// The contents of the source's directories that fill a volume once.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub seeds: Seeds,
    /// The types that ran without crashing when another version last began to replace this version.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stable_types: BTreeSet<InstanceTypeName>,
}

impl Application {
    /// The orders of its services that are in progress.
    pub fn orders(&self) -> impl Iterator<Item = &BackupOrder> {
        self.backups.values().filter_map(|backups| backups.wanted.as_ref())
    }

    /// The primary domain of each type that has one.
    pub fn primary_domains(&self) -> BTreeMap<InstanceTypeName, HostPattern> {
        let primary = self.rules.primary_domains.iter();
        primary.filter_map(|name| Some((self.domains.get(name)?.clone(), name.clone()))).collect()
    }

    /// The job that other changes must wait for.
    pub fn busy_with(&self) -> Option<JobId> {
        self.procedure.or(self.job)
    }

    /// The last rehearsal that has proven that the application starts from its backups.
    pub fn last_recovery(&self) -> Option<&Rehearsal> {
        self.rehearsals.iter().rfind(|rehearsal| rehearsal.recovery_time.is_some())
    }

    /// One of the application's points to return to.
    pub fn point(&self, number: u64) -> Option<&ReturnPoint> {
        self.protection.as_ref()?.points.iter().find(|point| point.number == number)
    }

    /// The definition that one of the application's points owns.
    pub fn definition_of_point(&self, point: &ReturnPoint) -> Option<&Definition> {
        let protection = self.protection.as_ref()?;
        let stored = protection.definition_at(point.number)?;
        point.has_definition.then_some(&stored.definition)
    }

    /// True if no one-off command, cron or work on the application's data is in progress.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.runs.is_empty() && self.orders().next().is_none() && self.crons.values().all(|cron| cron.live.is_empty())
    }

    /// The order that is copying its files to another node.
    pub fn outgoing_move(&self) -> Option<&BackupOrder> {
        self.orders().find(|order| order.moves().is_some_and(|moves| !moves.has_arrived))
    }

    /// Creates an application without any version.
    #[expect(clippy::too_many_lines, reason = "one line for each field")]
    pub fn new(counters: &Counters, workspace: WorkspaceId, name: ApplicationName) -> Self {
        Self {
            id: ApplicationId(counters.application.saturating_add(1)),
            workspace,
            name,
            last_version: 0,
            versions: BTreeMap::new(),
            current: None,
            previous: None,
            exclusive_owner: None,
            handover: false,
            job: None,
            procedure: None,
            runs: BTreeSet::new(),
            switch: None,
            warm: None,
            fallback_until: None,
            changed: Generation(0),
            crons: BTreeMap::new(),
            added_crons: BTreeMap::new(),
            crons_version: None,
            crons_changed: Generation(0),
            cron_key: None,
            gone: Vec::new(),
            services: Vec::new(),
            data_node: None,
            is_held: false,
            last_set: None,
            protection: None,
            is_resuming: false,
            needs_release: false,
            restore_hold: None,
            has_older_queue: false,
            is_air_gapped: false,
            copy_of: None,
            preview_records: Box::default(),
            rehearsals: Vec::new(),
            rehearsal_login: None,
            has_files: false,
            lost: BTreeMap::new(),
            settings: Settings::default(),
            repository: None,
            once_plain_secrets: BTreeSet::new(),
            last_builder: None,
            proof_schedule: None,
            serves: None,
            upgrade: None,
            server_major: None,
            server_settings: None,
            old_data: Vec::new(),
            replication: None,
            file_standby: Box::default(),
            servers: BTreeMap::new(),
            backups: BTreeMap::new(),
            rotations: BTreeMap::new(),
            account_owners: BTreeMap::new(),
            read_only_passwords: BTreeMap::new(),
            attached: Vec::new(),
            detached: BTreeMap::new(),
            borrowed: BTreeMap::new(),
            services_being_removed: Vec::new(),
            exempt_services: BTreeSet::new(),
            domains: BTreeMap::new(),
            origins: Vec::new(),
            keep: Vec::new(),
            carry_over: CarryOver::default(),
            scalings: BTreeMap::new(),
            scaled_quantities: BTreeMap::new(),
            expires: None,
            rules: Box::default(),
            overrides: Overrides::new(),
            stopped: None,
            previews: Previews::default(),
            followed: None,
            earlier_assets: Vec::new(),
            page_check: None,
            installer: None,
            watch: None,
            baseline_starts: BTreeMap::new(),
            trouble: None,
            update: None,
            update_sets: BTreeMap::new(),
        }
    }

    /// The ID from which the account of a service is derived. It is the application's own, except after an undelete.
    pub fn account_owner(&self, service: &ServiceName) -> ApplicationId {
        self.account_owners.get(service).copied().unwrap_or(self.id)
    }

    /// Adds an origin, or marks it as the newest.
    pub(crate) fn record_origin(&mut self, origin: &Origin) {
        self.origins.retain(|recorded| recorded != origin);
        self.origins.push(origin.clone());
        let surplus = self.origins.len().saturating_sub(ORIGINS_MAX);
        self.origins.drain(..surplus);
    }

    /// The contents of its backups and archived logs.
    pub fn backup_contents(&self) -> impl Iterator<Item = &PackageReference> {
        self.backups
            .values()
            .flat_map(|backups| backups.kept.iter().chain(backups.archive.files()))
            .flat_map(|backup| backup.objects().map(|(content, _)| content))
    }

    /// The version that hostnames lead to.
    pub fn current_version(&self) -> Option<&Version> {
        self.versions.get(&self.current?)
    }

    /// The services that the current version uses.
    pub fn current_services(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.current_version().into_iter().flat_map(|version| &version.spec.services)
    }

    /// The instance types of the current version.
    pub fn current_types(&self) -> impl Iterator<Item = &InstanceTypeSpec> {
        self.current_version().into_iter().flat_map(Version::types)
    }

    /// True for a version that another has replaced, and that runs only for an instant rollback.
    pub fn is_standing_by(&self, version: VersionNumber) -> bool {
        let is_warm = self.warm.is_some_and(|warm| warm.version == version);
        let is_replaced =
            self.switch.is_some_and(|switch| switch.from == Some(version) && switch.phase >= SwitchPhase::OnlyNew);
        is_warm || is_replaced
    }

    /// True if a switch targets a version with the same code, settings and services: a restart, or its rollback.
    pub fn is_restart(&self, switch: Switch) -> bool {
        let content = |number: VersionNumber| {
            let version = self.versions.get(&number)?;
            let services = &version.spec.services;
            Some((version.repeats.unwrap_or(number), &version.settings, services, &version.overrides))
        };

        let to = content(switch.to);
        to.is_some() && switch.from.and_then(content) == to
    }
}

impl Version {
    /// The definition of a type in the manifest.
    pub fn instance_type(&self, name: &InstanceTypeName) -> Option<&InstanceTypeSpec> {
        self.types().find(|instance_type| instance_type.name == *name)
    }

    /// The deployed version whose code this version has, which may be itself.
    pub fn original(&self) -> VersionNumber {
        self.repeats.unwrap_or(self.number)
    }

    /// True if another version has the same source and the same images.
    pub fn has_same_code(&self, other: &Self) -> bool {
        self.source == other.source && self.spec.image_sources() == other.spec.image_sources()
    }

    /// True for a new release that only replaces the processes.
    pub fn is_restart(&self) -> bool {
        self.is_untried && self.repeats.is_some() && self.change.is_none()
    }

    /// The version's own packages, and its toolchains.
    pub fn packages(&self) -> impl Iterator<Item = &PackageReference> {
        let toolchains = self.spec.toolchains().map(|toolchain| &toolchain.package);
        self.own_packages().chain(toolchains)
    }

    /// The version's source and its built package, which may be the same.
    pub fn own_packages(&self) -> impl Iterator<Item = &PackageReference> {
        std::iter::once(&self.source).chain(&self.package).filter(|package| !package.is_empty())
    }

    /// True if the version uses a database whose server can change at any time, so its processes must reach it by name.
    pub fn has_failover(&self) -> bool {
        self.credentials.iter().flat_map(BTreeMap::values).any(|credentials| fails_over(credentials.reveal()))
    }

    /// The path at which the version's processes see its package, if the version has a sandbox.
    pub fn home(&self) -> Option<String> {
        let home = self.spec.home.as_deref().unwrap_or(HOME);
        self.has_sandbox.then(|| home.to_owned())
    }

    /// The desired number of instances of a type, while the version has instances at all.
    pub fn quantity(&self, name: &InstanceTypeName) -> u32 {
        self.quantities.get(name).copied().unwrap_or_default()
    }

    /// The version's instance types.
    pub fn types(&self) -> std::slice::Iter<'_, InstanceTypeSpec> {
        self.spec.instance_types.iter()
    }
}

/// A version of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionTarget {
    /// The application.
    pub application: ApplicationId,
    /// The version.
    pub version: VersionNumber,
}

impl VersionTarget {
    /// Refers to a version of an application.
    pub const fn new(application: ApplicationId, version: VersionNumber) -> Self {
        Self { application, version }
    }
}

/// The last location of a lost directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostDirectory {
    /// The removed node.
    pub node: NodeId,
    /// The number in the directory's name on that node. A replacement directory has another number, so it never finds
    /// old files.
    pub number: u32,
    /// False for a loss from before protocol version 7. An application that has been running without this data must not
    /// stop because of an upgrade.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holds_applications: bool,
}

/// A package in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackageRecord {
    /// In bytes.
    pub size: u64,
    /// When it was committed.
    pub committed: Timestamp,
    /// The users and tokens that have uploaded the whole package, and may therefore deploy it, the latest last. Users
    /// whose role allows it anyway are not listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uploaders: Vec<String>,
    /// True if a version or a backup has used the package since it was committed. So no deployment is waiting for it,
    /// and it can be deleted as soon as nothing needs it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_used: bool,
    /// The archives that it consists of, in order; empty if it is an archive itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Digest>,
}

/// A switchover from one version to another.
///
/// ```text
/// Both ──acknowledged──► Handover ──exclusive types run──► OnlyNew ──acknowledged──► Draining
/// ```
/// Without exclusive types, `Handover` ends immediately. The version becomes current when `OnlyNew` begins. Until
/// then, a failure or an abort undoes everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switch {
    /// The previous version, if there was one.
    pub from: Option<VersionNumber>,
    /// The version that becomes current.
    pub to: VersionNumber,
    /// The current phase.
    pub phase: SwitchPhase,
    /// The log index at which the phase began.
    pub generation: Generation,
    /// When the phase began.
    pub since: Timestamp,
}

/// The phases of a switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SwitchPhase {
    /// The hostnames are routed to both versions.
    Both,
    /// Exclusive types of the old version stop, and exclusive types of the new version start.
    Handover,
    /// The new version is current, and alone in the table.
    OnlyNew,
    /// Requests in flight to the old version finish.
    Draining,
}

/// A version that keeps running for a while after another became current.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warm {
    /// The version.
    pub version: VersionNumber,
    /// When it is stopped.
    pub until: Timestamp,
}

/// An instance type with its release and application.
#[derive(Clone, Copy, Debug)]
pub struct TypeRef<'a> {
    /// The application.
    pub application: &'a Application,
    /// The release.
    pub version: &'a Version,
    /// The instance type.
    pub spec: &'a InstanceTypeSpec,
}
