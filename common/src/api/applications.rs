//! Applications and their versions.

use std::collections::{BTreeMap, BTreeSet};

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::background::{FinishingWorker, KilledInstance, WarmRelease};
use super::backup_details::BackupReason;
use super::backups::TestRestore;
use super::data_copies::DataCopy;
use super::jobs::JobStarted;
use super::rehearsals::RehearsalOptions;
use super::runs::RunningCommand;
use super::services::{BackupPlan, BackupView, EndedOrder, FailingBackup, OrderView};
use super::settings::SettingChange;
use super::upgrades::UpgradeView;
use super::{CronRunView, Endpoint, FailingCron, Json, NoQuery};
use crate::application::keep::KeptPath;
use crate::application::written::SetAsideFiles;
use crate::assignment::Usage;
use crate::digest::Digest;
use crate::forge::held::HeldCommit;
use crate::id::{
    ApplicationId, ApplicationName, HostPattern, InstanceId, InstanceTypeName, JobId, NodeId, PluginName, ServiceName,
    VersionId, VersionNumber, WorkspaceStub,
};
use crate::instance::{Failure, GoneInstance, InstanceGoal, InstanceState};
use crate::manifest::service::{FILESYSTEM, REDIS};
use crate::origin::Origin;
use crate::plan::PlanItem;
use crate::revision::Revision;
use crate::rights::UserRole;
use crate::rules::is_default;
use crate::settings::VariableName;
use crate::time::Timestamp;

/// Deploy a source that was uploaded before.
pub const DEPLOY: Endpoint<(), NoQuery, Json<DeployRequest>, Json<JobStarted>> =
    Endpoint::post("/v1/deployments", "deploy", "Deploy a source that was uploaded before")
        .success_status(202)
        .role(UserRole::Developer)
        .in_any_scope()
        .with_dry_run();

/// List the applications of one workspace or of all.
pub const LIST: Endpoint<(), ApplicationFilter, (), Json<Vec<ApplicationView>>> =
    Endpoint::get("/v1/applications", "list the applications", "List the applications of one workspace or of all")
        .linearizable()
        .in_any_scope();

/// Show an application.
pub const VIEW: Endpoint<ApplicationId, NoQuery, (), Json<ApplicationView>> =
    Endpoint::get("/v1/applications/{application}", "read the application", "Show an application").linearizable();

/// Delete an application with all its versions.
pub const DELETE: Endpoint<ApplicationId, NoQuery, (), Json<JobStarted>> = Endpoint::delete(
    "/v1/applications/{application}",
    "delete the application",
    "Delete an application with all its releases, after a final backup of its services, which is kept for a week",
)
.success_status(202)
.role(UserRole::Operator);

/// Delete an application without a final backup.
pub const DELETE_WITHOUT_BACKUP: Endpoint<ApplicationId, NoQuery, (), Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/delete-without-backup",
    "delete the application without a backup",
    "Delete an application without making a final backup; the last backup of each service is kept for a week",
)
.success_status(202)
.role(UserRole::Operator);

/// Roll back to the previous version.
pub const ROLLBACK: Endpoint<ApplicationId, NoQuery, (), Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/rollback",
    "roll the application back",
    "Roll back to the previous release",
)
.success_status(202)
.role(UserRole::Developer)
.with_dry_run();

/// Stop serving the hashed files of earlier releases.
pub const PURGE_ASSETS: Endpoint<ApplicationId, NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/earlier-assets",
    "purge the files of earlier releases",
    "Stop serving the hashed scripts, styles, fonts and pictures of earlier releases",
)
.role(UserRole::Developer);

/// Replace the processes of the current version with new ones.
pub const RESTART: Endpoint<ApplicationId, NoQuery, (), Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/restart",
    "restart the application",
    "Replace the processes of the current release with new ones",
)
.success_status(202)
.role(UserRole::Developer)
.with_dry_run();

/// Deploy the current release to another workspace, without its data. It is built again if its variables differ there.
pub const COPY: Endpoint<ApplicationId, NoQuery, Json<CopyRequest>, Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/copies",
    "deploy the application to another workspace",
    "Deploy the current release to another workspace, without its data; it is built again if its variables differ",
)
.success_status(202)
.role(UserRole::Developer)
.with_dry_run();

/// Build the source of the current version again, and deploy the result.
pub const REBUILD: Endpoint<ApplicationId, NoQuery, Json<RebuildRequest>, Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/builds",
    "build the application again",
    "Build the source of the current release again, with the current settings, and deploy the result",
)
.success_status(202)
.role(UserRole::Developer)
.with_dry_run();

/// Change how many instances of the current version run.
pub const SCALE: Endpoint<ApplicationId, NoQuery, Json<ScaleRequest>, Json<ApplicationView>> = Endpoint::put(
    "/v1/applications/{application}/scale",
    "scale the application",
    "Change how many instances of the current release run",
)
.role(UserRole::Developer)
.with_dry_run();

/// Start, stop, promote or deregister a version.
pub const ACT_ON_VERSION: Endpoint<(ApplicationId, VersionNumber, VersionAction), NoQuery, (), Json<JobStarted>> =
    Endpoint::post(
        "/v1/applications/{application}/versions/{version}/{action}",
        "change the release",
        "Start, stop, promote or deregister a release",
    )
    .success_status(202)
    .role(UserRole::Developer)
    .with_dry_run();

/// Filters for the list of applications.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ApplicationFilter {
    /// The stub of a workspace.
    pub workspace: Option<WorkspaceStub>,
    /// The name of an application; case does not matter.
    pub name: Option<String>,
}

/// An action on a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Display)]
#[serde(rename_all = "snake_case")]
#[display(rename_all = "snake_case")]
pub enum VersionAction {
    /// Start the version's instances, next to those of the current version.
    Start,
    /// Stop its processes.
    Stop,
    /// Send it the requests for the application's hostnames.
    Promote,
    /// Promote it without the backup that precedes its release commands.
    PromoteWithoutBackup,
    /// Remove its instances.
    Deregister,
    /// Roll back to it. This is refused if a rollback would now lead to another version.
    Rollback,
}

/// A request to deploy a source that was uploaded before.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeployRequest {
    /// The workspace to deploy to.
    pub workspace: WorkspaceStub,
    /// The text of the manifest.
    pub manifest: String,
    /// The digest of the source package.
    pub source: Digest,
    /// If false, start the version next to the current one without promoting it.
    pub promote: bool,
    /// The commit that the source was taken from.
    pub revision: Option<Revision>,
    /// Where the source comes from. Pacemakers of the first two releases refuse this field.
    pub origin: Option<Origin>,
    /// Paths to keep unless the application has a database, for a manifest that `pm` concluded from the project.
    /// Pacemakers of the first two releases refuse this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suggested_keep: Vec<KeptPath>,
    /// Databases that the project's files reference. The first deployment adds any that the application lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suggested_services: Vec<SuggestedService>,
    /// If true, the build begins with an empty cache.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub clean: bool,
    /// If true, the request is refused with the code `unchanged` if the current version has this source and manifest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unless_unchanged: bool,
    /// If true, the data is backed up first, and restored if the release fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backup: bool,
    /// If given, the release is built and then rehearsed, and does not start in production. `promote` and `backup` must
    /// be false.
    pub rehearsal: Option<RehearsalOptions>,
    /// The facts of the project that are not in its manifest.
    #[serde(default, skip_serializing_if = "is_default")]
    pub project: ProjectFacts,
    /// The `id` of a dry run. If the comparison has changed since, the request is refused with `comparison_stale`.
    pub confirms: Option<Digest>,
}

/// The fingerprints of the entries of mounted directories, by the directory's path and the entry's name.
pub type Seeds = BTreeMap<String, BTreeMap<String, u32>>;

/// The facts of a project that are not in its manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProjectFacts {
    /// The conclusions, notices and warnings to store with the job.
    pub plan: Vec<PlanItem>,
    /// Settings that the release gets, such as the answers to a recipe's questions.
    pub settings: Vec<SettingChange>,
    /// The values in `.env` files. Each becomes a setting, unless a command has already set or unset it.
    pub imports: Vec<SettingChange>,
    /// The directories that fill a volume once. The comparison warns if they change.
    pub seeds: Seeds,
    /// The kept paths that the project declares as uploads. Releases overlap if no others are kept.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub uploads: Vec<KeptPath>,
    /// If given, the job visits the first page. A manifest that `pm init` wrote is observed without it too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observation: Option<Observation>,
}

/// The facts of a project by which a deployment judges its start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Observation {
    /// True if no page is loaded, and only the kept paths are checked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_visit: bool,
    /// True if no user has written the manifest, so that a first start may correct its port.
    pub is_concluded: bool,
    /// True if the project has templates for pages, so that it should have a first one.
    pub has_pages: bool,
    /// False if a first start need not wait for a new SQLite database.
    pub may_create_database: bool,
    /// The kept paths that only patterns in the code suggest, without a slash at their ends.
    pub guessed_paths: BTreeSet<String>,
}

impl Default for Observation {
    fn default() -> Self {
        Self {
            skips_visit: false,
            is_concluded: false,
            has_pages: false,
            may_create_database: true,
            guessed_paths: BTreeSet::new(),
        }
    }
}

/// A service that an application uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsedService {
    /// The plugin that provides the service.
    pub plugin: String,
    /// The name of the service.
    pub name: String,
}

impl ApplicationView {
    /// The services that the application uses. A managed server counts as the shared one of its kind.
    pub fn used_services(&self) -> impl DoubleEndedIterator<Item = UsedService> {
        self.services.iter().filter(|service| service.is_used || self.current.is_none()).map(|service| {
            let plugin = service.kind.as_ref().unwrap_or(&service.plugin).as_str();
            let plugin = crate::manifest::service::server(plugin).map_or(plugin, |server| server.shared);
            UsedService { plugin: plugin.to_owned(), name: service.name.to_string() }
        })
    }
}

/// A database that the files of a project name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SuggestedService {
    /// The name of the service.
    pub name: ServiceName,
    /// The plugin, such as `paasmaker.service.postgres`.
    pub plugin: PluginName,
    /// Variables made from its credentials, as in a manifest.
    #[serde(default)]
    pub env: BTreeMap<VariableName, String>,
    /// The major version of PostgreSQL for a managed server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// The extensions of PostgreSQL, as in a manifest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<String>,
}

/// A request to build the current version again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RebuildRequest {
    /// If true, look for newer images with the same tags. If there are none, the response is the error `unchanged`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pull: bool,
    /// If true, all tools get the newest patch release of their series, or a current series if theirs has ended. Tools
    /// of the nodes are replaced by toolchains.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub update_tools: bool,
    /// If true, the data is backed up first, and restored if the release fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backup: bool,
    /// If true, the build begins with an empty cache.
    #[serde(default)]
    pub clean: bool,
    /// If false, start the version next to the current one without promoting it.
    pub promote: bool,
    /// The `id` of a dry run. If the comparison has changed since, the request is refused with `comparison_stale`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirms: Option<Digest>,
}

impl RebuildRequest {
    /// A build with the same tools and images, which becomes current.
    pub const PLAIN: Self =
        Self { pull: false, update_tools: false, backup: false, clean: false, promote: true, confirms: None };
}

/// A request to deploy the current version to another workspace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CopyRequest {
    /// The workspace to deploy to.
    pub workspace: WorkspaceStub,
    /// True to copy the settings that the application lacks there, including secrets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_settings: bool,
    /// The `id` of a dry run. If the comparison has changed since, the request is refused with `comparison_stale`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirms: Option<Digest>,
}

/// A request to change how many instances of the current version run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScaleRequest {
    /// The new number of instances, by instance type.
    pub quantities: BTreeMap<InstanceTypeName, u32>,
}

/// An application with its versions and instances.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ApplicationView {
    /// The application's ID.
    pub id: ApplicationId,
    /// The application's name.
    pub name: String,
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The version that receives the requests.
    pub current: Option<VersionNumber>,
    /// The version that a rollback restores.
    pub previous: Option<VersionNumber>,
    /// The release that has a share of the visitors. A rollback then only stops that release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<super::rules::Weight>,
    /// Sentences about TCP ports, maintenance, weights, and paths that lead nowhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routing: Vec<String>,
    /// True while maintenance is on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_in_maintenance: bool,
    /// The versions, newest first.
    pub versions: Vec<VersionView>,
    /// The job in progress.
    pub job: Option<JobId>,
    /// The URLs of the current version.
    pub urls: Vec<String>,
    /// Crons that have failed at least three times in a row.
    #[serde(default)]
    pub failing_crons: Vec<FailingCron>,
    /// Services whose last backup failed or is overdue.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing_backups: Vec<FailingBackup>,
    /// The services that were created for the application, including those that only removed versions used.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<ServiceView>,
    /// The last instances that were removed from their nodes, newest last. Their logs can still be read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<GoneInstance>,
    /// The sources that versions were deployed from, newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<Origin>,
    /// The paths that the current version keeps. Before the first version, the paths that `pm keep` has added.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep: Vec<KeptPath>,
    /// When the application will be deleted, unless it gets a new release before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<Timestamp>,
    /// Set while it is stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<super::definitions::Stopped>,
    /// True from the loss of some of its data until it can run with the restored data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_held_for_restore: bool,
    /// True while its workers and crons are stopped because a restored queue is older than a database. Starting the
    /// application starts them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_older_queue: bool,
    /// The application's state, as visitors experience it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<super::conditions::ConditionView>,
    /// True if it, or the original of a preview, is built with the programs of the nodes instead of toolchains.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uses_installed_tools: bool,
    /// True if it is the managed server of another application's service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_server: bool,
    /// True for the preview of a pull request, whose data the backups of the cluster leave out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_disposable: bool,
    /// Why the newest commit of its branch is not live. Viewers do not get the repository's address or errors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_commit: Option<HeldCommit>,
    /// The previous release, while it keeps running for an instant rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm: Option<WarmRelease>,
    /// The workers that are being stopped, and may still finish their work.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub finishing: Vec<FinishingWorker>,
    /// The instances that were recently killed at the end of their grace period, oldest first. Only set when a single
    /// application is requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub killed: Vec<KilledInstance>,
    /// The data that replaced instances have left on their nodes. Only set when a single application is requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_aside: Vec<SetAsideFiles>,
    /// The one-off commands and the commands of crons that are running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<RunningCommand>,
    /// The runs of crons whose command is running, and the last few that have ended, oldest first. Their instances have
    /// logs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cron_commands: Vec<CronRunView>,
    /// True while a live router has not confirmed the application's latest routes. Only set when a single application
    /// is requested.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_routing_pending: bool,
}

/// A service of an application.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceView {
    /// The service's name, as in `PM_SERVICES`.
    pub name: ServiceName,
    /// The plugin or offer that provides it.
    pub plugin: PluginName,
    /// The type of service, whichever offer provides it: `paasmaker.service.redis` for every Redis. Omitted if the
    /// offer is gone.
    pub kind: Option<PluginName>,
    /// False if the current version does not use the service. Its data is kept.
    pub is_used: bool,
    /// Why the data is missing, and which commands help. Set if the node that stored it was removed.
    pub missing: Option<String>,
    /// The application that runs the database server, if it is a managed server.
    pub server: Option<ApplicationName>,
    /// The version of its managed server, if that runs a toolchain.
    pub version: Option<String>,
    /// The extensions of PostgreSQL that the application requests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<String>,
    /// The settings that the current release gives its managed server.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// Why the server does not run with the settings that it was last given.
    pub settings_failure: Option<String>,
    /// The application that owns the service, if it is a different application.
    #[serde(rename = "of")]
    pub belongs_to: Option<ApplicationName>,
    /// True if the application has only the read-only account of that application's service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_read_only: bool,
    /// The backups, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<BackupView>,
    /// The files that its managed server had before takeovers, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_files: Vec<super::services::EarlierFiles>,
    /// The backup schedule.
    pub plan: Option<BackupPlan>,
    /// The operation on its data that is in progress.
    pub under_way: Option<OrderView>,
    /// The result of the last operation on its data.
    pub ended: Option<EndedOrder>,
    /// The last test restore, preceded by the last successful full test restore if the two differ.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tests: Vec<TestRestore>,
    /// The last upgrade of its managed server, as long as the old data is kept.
    pub upgraded: Option<UpgradeView>,
    /// The standby of the service's data, if one is wanted or is being removed.
    pub standby: Option<super::standby::StandbyView>,
    /// The copies of the service's data: the current ones, and then the others in the order in which a recovery prefers
    /// them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<DataCopy>,
    /// The cost of losing its machine, and the commands that help.
    pub risk: Option<String>,
    /// The end of `risk` that says how to reduce it.
    pub risk_advice: Option<String>,
    /// The job that is working on its data.
    pub job: Option<JobId>,
    /// The numbers of the replaced data that the next restore deletes, because the service has reached its limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub displaced: Vec<u64>,
    /// When the release commands of the current code first ran; omitted if it has none, or does not use the service.
    pub migrated_at: Option<Timestamp>,
}

impl ServiceView {
    /// The newest backup of its own data. An upload may have been rejected, and the others have earlier data.
    pub fn last_backup(&self) -> Option<&BackupView> {
        let is_of_live_data = |backup: &&BackupView| {
            let is_foreign = matches!(backup.occasion, Some(BackupReason::Upload | BackupReason::Recovery));
            !is_foreign && !backup.is_replaced_data() && backup.copy.is_none()
        };
        self.backups.iter().filter(is_of_live_data).max_by_key(|backup| backup.number)
    }

    /// The backup that a restore without a number takes. It is never replaced data or a copy.
    pub fn latest_backup(&self) -> Option<&BackupView> {
        self.backups.iter().find(|backup| !backup.is_replaced_data() && backup.copy.is_none())
    }

    /// The warning about the replaced data that a restore deletes. `source` is set if the restore reads one of this
    /// service's own backups.
    pub fn displacement_warning(&self, source: Option<&BackupView>) -> Option<String> {
        // Replaced data that becomes live again leaves its own place free. Only a Redis keeps it as a stored backup.
        let is_redis = self.kind.as_ref().is_some_and(|kind| kind.as_str() == REDIS);
        if source.is_some_and(BackupView::is_replaced_data) && !is_redis {
            return None;
        }

        let displaced: Vec<String> = self
            .backups
            .iter()
            .filter(|backup| self.displaced.contains(&backup.number))
            .map(|backup| format!("backup {} (replaced at {})", backup.number, backup.at))
            .collect();
        if displaced.is_empty() {
            return None;
        }
        Some(format!(
            "`{}` has reached its limit of replaced data, so this deletes {}",
            self.name,
            displaced.join(", ")
        ))
    }

    /// The warning that data from this time may lack the migrations of the current release.
    pub fn migration_warning(&self, data_time: Timestamp) -> Option<String> {
        let migrated_at = self.migrated_at.filter(|migrated_at| data_time < *migrated_at)?;
        Some(format!(
            "this data of `{}` is older than the release commands of the current release ({migrated_at}), so it may \
             lack their migrations: deploy again to run them, or roll back to the release of that time",
            self.name
        ))
    }

    /// The copies that can be restored, best first.
    pub fn sources(&self) -> impl Iterator<Item = &DataCopy> {
        self.copies.iter().filter(|copy| copy.is_stored())
    }

    /// The best copy of each kind in each location.
    pub fn best_copies(&self) -> Vec<&DataCopy> {
        let mut best: Vec<&DataCopy> = Vec::new();
        for copy in &self.copies {
            if best.iter().all(|other| (other.kind, &other.nodes) != (copy.kind, &copy.nodes)) {
                best.push(copy);
            }
        }
        best
    }

    /// True for a directory on storage that all nodes mount.
    pub fn is_shared_directory(&self) -> bool {
        self.kind.as_ref().is_some_and(|kind| kind.as_str() == FILESYSTEM && *kind != self.plugin)
    }
}

/// A version.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VersionView {
    /// The version's ID, unique across applications.
    pub id: VersionId,
    /// The version's number within its application.
    pub number: VersionNumber,
    /// How far its deployment has got.
    pub state: VersionState,
    /// The recipe that it was installed from.
    pub recipe: Option<crate::recipe::RecipeVersion>,
    /// True for the version that receives the requests.
    pub is_current: bool,
    /// Its URLs while it runs. Unless it is current, they need the login.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub urls: Vec<String>,
    /// When it was deployed.
    pub created: Timestamp,
    /// The user or token that deployed it.
    pub by: Option<String>,
    /// The version whose code this one runs again, after a restart or a change of settings.
    pub repeats: Option<VersionNumber>,
    /// What changed in the settings.
    pub change: Option<String>,
    /// The variables that this change has set (`true`) or unset (`false`).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub changed_variables: BTreeMap<VariableName, bool>,
    /// The commit that it was built from.
    pub revision: Option<Revision>,
    /// Why the cluster went back to the previous version automatically.
    #[serde(rename = "retreat")]
    pub auto_rollback_reason: Option<String>,
    /// True if the version has never been current: it failed, was aborted, or was deployed without being promoted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_untried: bool,
    /// The languages and package managers that it is built and run with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tools: Vec<crate::toolchain::ToolView>,
    /// The instance types.
    pub instance_types: Vec<InstanceTypeView>,
}

impl VersionView {
    /// True for the job that has created this version, and not for one that has started or promoted it later.
    pub fn is_made_by(&self, job: &crate::job::Job) -> bool {
        job.version == self.id && job.created == self.created
    }
}

/// How far the deployment of a version has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum VersionState {
    /// The package is not ready yet.
    New,
    /// The package is stored.
    Prepared,
    /// The instances have been assigned to nodes.
    Ready,
    /// The instances are running.
    Running,
}

/// An instance type of a version.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceTypeView {
    /// The name of the instance type.
    pub name: InstanceTypeName,
    /// The type's image with the digest, or its Dockerfile.
    pub image: Option<String>,
    /// True if the type's variables refer to settings, as those of a compose file do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interpolates: bool,
    /// True if the type has the parameter `environment`, and so only its own variables.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_environment: bool,
    /// The paths of its image's volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
    /// True if it has hostnames.
    pub is_public: Option<bool>,
    /// True if newer images are deployed automatically.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_update: bool,
    /// The port on which the type listens in its own network.
    pub port: Option<u16>,
    /// The intended number of instances.
    pub quantity: u32,
    /// True for a type without a port, unless it only exists for crons or for the release command.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_worker: bool,
    /// True for a worker that has no instances until somebody scales it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unscaled_worker: bool,
    /// The hostnames from the manifest.
    pub hostnames: Vec<HostPattern>,
    /// The instances that exist.
    pub instances: Vec<InstanceView>,
}

/// An instance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceView {
    /// The instance's ID.
    pub id: InstanceId,
    /// The node that it is assigned to.
    pub node: NodeId,
    /// The state that the cluster wants.
    pub goal: InstanceGoal,
    /// The state that its heart reported last.
    pub state: InstanceState,
    /// The port that it listens on.
    pub port: Option<u16>,
    /// The process ID.
    pub pid: Option<u32>,
    /// Restarts since it last ran properly.
    pub restarts: u32,
    /// Why it is not running.
    pub failure: Option<Failure>,
    /// When the state last changed.
    pub since: Timestamp,
    /// Nodes whose routers cannot connect to the instance, although it is running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable_from: Vec<NodeId>,
    /// The failing response of its health path. Its requests go to other instances, if any are healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unready: Option<String>,
    /// True while connections arrive faster than the instance accepts them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_overloaded: bool,
    /// True while its replacement starts on another node, for a better spread.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_moving: bool,
    /// True while the instance has no process, because it has had no requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_asleep: bool,
    /// True if the instance's program has done its work and exited. It still counts as running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_completed: bool,
    /// The resources that the instance uses, if its node has reported them. Only set when a single application is
    /// requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
}

impl ApplicationView {
    /// The instances of the current release.
    pub fn current_instances(&self) -> impl Iterator<Item = &InstanceView> {
        self.versions
            .iter()
            .filter(|version| version.is_current)
            .flat_map(|version| &version.instance_types)
            .flat_map(|instance_type| &instance_type.instances)
    }

    /// The bytes that the current instances, on one node or on all, have written to each path that is not kept.
    pub fn unkept_sizes(&self, node: Option<NodeId>) -> BTreeMap<&str, u64> {
        let instances = self.current_instances().filter(|instance| node.is_none_or(|node| node == instance.node));
        let mut sizes: BTreeMap<&str, u64> = BTreeMap::new();
        for files in instances.filter_map(|instance| instance.usage.as_ref()).flat_map(|usage| &usage.unkept) {
            let path = std::path::Path::new(&files.path);
            if !self.keep.iter().any(|kept| path.starts_with(kept.path())) {
                let size = sizes.entry(&files.path).or_default();
                *size = size.saturating_add(files.bytes);
            }
        }
        sizes
    }

    /// True for the current version, and for newer ones that are being deployed or failed to start. Without a current
    /// version, true for the newest. These are the versions whose logs people look for first.
    pub fn is_shown(&self, version: &VersionView) -> bool {
        let number = version.number;
        match self.current {
            None => self.versions.first().map(|newest| newest.number) == Some(number),
            Some(current) => {
                // After a rollback, the previous version has a higher number.
                let is_previous = self.previous == Some(number);
                let is_new = number > current && version.state != VersionState::Running;
                number == current || (is_new && !is_previous)
            }
        }
    }

    /// True for an instance whose log is shown by default: it belongs to a version that is [shown](Self::is_shown), is
    /// a finishing worker, or keeps running in the warm release.
    pub fn shows_log_of(&self, version: &VersionView, instance: &InstanceView) -> bool {
        let is_warm = self.warm.is_some_and(|warm| warm.version == version.number) && instance.pid.is_some();
        self.is_shown(version) || is_warm || self.is_finishing(instance.id)
    }

    /// True for a worker that is being stopped, and whose process has not ended yet.
    pub fn is_finishing(&self, instance: InstanceId) -> bool {
        self.finishing.iter().any(|worker| worker.instance == instance)
    }

    /// The last removed instances of each type that have no successor: the type was stopped or scaled to 0, or their
    /// version failed to start. Returns at most `per_type` for each type, newest last.
    pub fn last_gone(&self, per_type: usize) -> Vec<&GoneInstance> {
        let shown_versions = || self.versions.iter().filter(|version| self.is_shown(version));
        let has_instance = |name: &InstanceTypeName| {
            shown_versions()
                .flat_map(|version| &version.instance_types)
                .any(|instance_type| instance_type.name == *name && !instance_type.instances.is_empty())
        };
        let has_failed = |gone: &GoneInstance| {
            self.current != Some(gone.version) && shown_versions().any(|version| version.number == gone.version)
        };

        let mut selected: Vec<&GoneInstance> = Vec::new();
        for gone in self.gone.iter().rev() {
            let selected_versions: Vec<VersionNumber> = selected
                .iter()
                .filter(|newer| newer.instance_type == gone.instance_type)
                .map(|newer| newer.version)
                .collect();
            let is_recent = selected_versions.iter().all(|version| *version == gone.version);
            let has_no_successor = has_failed(gone) || !has_instance(&gone.instance_type);
            if selected_versions.len() < per_type && is_recent && has_no_successor {
                selected.push(gone);
            }
        }

        selected.reverse();
        selected
    }
}

impl From<&crate::application::ServiceSpec> for SuggestedService {
    fn from(spec: &crate::application::ServiceSpec) -> Self {
        let env = spec.env.iter().filter_map(|(name, template)| Some((name.parse().ok()?, template.clone())));
        Self {
            name: spec.name.clone(),
            plugin: spec.plugin.clone(),
            env: env.collect(),
            version: spec.version,
            extensions: spec.extensions.clone(),
        }
    }
}
