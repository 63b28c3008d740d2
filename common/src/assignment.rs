//! The two messages between pacemakers and nodes: what should run, and what is running.

mod changes;

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::air_gap::AirGapReport;
use crate::application::image::ImageSpec;
use crate::application::keep::{AssignedKeep, KeptPath, UnkeptFiles};
use crate::application::written::{RetainedData, WrittenData};
use crate::application::{HealthSpec, Limits, LogRetention, RuntimeSpec, ServiceSpec, ShellScript, StopSpec};
use crate::changes::Continuity;
use crate::fence::{AssignedFences, FenceReport};
use crate::grace::ShorteningReason;
use crate::id::{
    ApplicationId, ApplicationName, Generation, InstanceId, InstanceTypeName, JobId, LogDrainId, NodeId, ServiceName,
    VersionId, VersionNumber, WorkspaceStub,
};
use crate::instance::{Failure, InstanceGoal, InstanceState, RunEnd};
use crate::isolation::Boundary;
use crate::log_drain::{AssignedLogDrain, LogDrainStatus};
use crate::network::Network;
use crate::peers::AssignedNetwork;
use crate::protocol::ProtocolVersion;
use crate::public_url::RouterPorts;
use crate::secret::{Hidden, Secret};
use crate::server_copies::CopyAccess;
use crate::server_sleep::ServerSleep;
use crate::shared::Shared;
use crate::shared_directory::SharedDirectory;
use crate::time::{Span, Timestamp};
use crate::toolchain::{OpenTools, ToolSpec};

pub use self::changes::ReportChanges;
pub use crate::digest::PackageReference;

/// Everything that a node should run.
///
/// Instances, builds and commands that the heart has but the assignment lacks are stopped and removed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Assignment {
    /// The cluster's ID; empty if the pacemaker does not send it.
    #[serde(default)]
    pub cluster: String,
    /// The node that the assignment is for.
    pub node: NodeId,
    /// The time after which pacemakers consider a silent node down. Without contact to them, a heart runs exclusive
    /// instances no longer than this. Zero if the pacemaker does not send it.
    #[serde(default)]
    pub node_ttl: Span,
    /// The Raft term of the leader that created the assignment. Hearts refuse a term older than one that they have
    /// seen.
    pub term: u64,
    /// The log index of its last change.
    pub generation: Generation,
    /// The instances that are left out, because the node already has them.
    #[serde(default, skip_serializing_if = "crate::rules::is_default")]
    pub continuity: Continuity,
    /// The instances, sorted by ID.
    pub instances: Vec<Shared<AssignedInstance>>,
    /// The builds, sorted by job.
    pub builds: Vec<AssignedBuild>,
    /// The commands of crons, sorted by run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<AssignedCommand>,
    /// Recently deleted applications. The node deletes their logs too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted_applications: Vec<ApplicationId>,
    /// The directories of recently deleted services, named as in [`directory_name`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted_directories: Vec<(ApplicationId, String)>,
    /// The log drains of the applications that have, or had, instances on the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log_drains: Vec<AssignedLogDrain>,
    /// The only networks that may reach the ports of instances; empty if the ports are open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub admitted: Vec<Network>,
    /// The limits of confined networks; none until an administrator has decided on isolation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boundary: Option<Boundary>,
    /// The node's roles for data whose standby takes over by itself; none if it has no role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fences: Option<AssignedFences>,
    /// The workers that get only 30 more seconds to finish, including those that are no longer assigned.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shortened_grace: BTreeMap<InstanceId, ShorteningReason>,
}

impl Assignment {
    /// The instances, followed by the instances in which the commands of crons run.
    pub fn all_instances(&self) -> impl Iterator<Item = &AssignedInstance> {
        let instances = self.instances.iter().map(|instance| &**instance);
        instances.chain(self.commands.iter().map(|command| &command.instance))
    }

    /// The instance with this ID, unless it belongs to a command.
    pub fn instance(&self, id: InstanceId) -> Option<&AssignedInstance> {
        self.instances.iter().find(|instance| instance.id == id).map(|instance| &**instance)
    }

    /// Like [`all_instances`](Self::all_instances), for changing them.
    pub fn all_instances_mut(&mut self) -> impl Iterator<Item = &mut AssignedInstance> {
        let instances = self.instances.iter_mut().map(|instance| &mut **instance);
        instances.chain(self.commands.iter_mut().map(|command| &mut command.instance))
    }
}

/// Precedes the number of deletions in the name of a directory. Service names cannot contain it.
const DELETION_COUNT_SEPARATOR: char = '@';

/// The directory for files that restores replaced, next to the directories of the application's services. No service
/// can have this name.
pub const REPLACED_FILES: &str = "@replaced";

/// The number of a copy that is not a standby's. It is deleted after its only use.
pub const TEMPORARY_COPY: u64 = 0;

/// The directory in [`REPLACED_FILES`] for a copy of all directories: its files on the node that receives it, and its
/// index on the one that sends it. Each standby has its own number.
pub fn copy_directory(number: u64) -> String {
    format!("{DELETION_COUNT_SEPARATOR}copy-{number}")
}

/// The name of a service's directory on its node. It never repeats the name of a deleted one.
pub fn directory_name(service: &ServiceName, deletions: u32) -> String {
    match deletions {
        0 => service.to_string(),
        count => format!("{service}{DELETION_COUNT_SEPARATOR}{count}"),
    }
}

/// The service that a directory with this name belongs to.
pub fn service_of_directory(name: &str) -> &str {
    name.split_once(DELETION_COUNT_SEPARATOR).map_or(name, |(service, _)| service)
}

/// An instance that a node should have.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AssignedInstance {
    /// The ID of the instance.
    pub id: InstanceId,
    /// Whether it should be running.
    pub goal: InstanceGoal,
    /// The application, version and workspace that it belongs to.
    pub subject: Subject,
    /// The name of its instance type.
    pub instance_type: InstanceTypeName,
    /// The package with its code.
    pub package: PackageReference,
    /// How to run it.
    pub runtime: RuntimeSpec,
    /// Scripts that run in its directory before each start that the cluster orders, but not when it restarts in place
    /// after a crash.
    pub startup: Vec<ShellScript>,
    /// The directory of the package in which its process starts, if not at the top.
    pub directory: Option<String>,
    /// The directories to serve instead of running the program, by the beginning of a URL's path.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub static_files: BTreeMap<String, String>,
    /// The URL paths of the files that its site publishes on purpose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub public_files: Vec<String>,
    /// The time without requests after which the heart stops it, until a router asks for it.
    pub sleep: Option<Span>,
    /// The application's variables, overridden by those of the type, and then by settings.
    pub env: BTreeMap<String, String>,
    /// The variables that are secrets. The heart stores them so that others cannot read them, and masks them in the
    /// output.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub secrets: BTreeSet<String>,
    /// The content of `PM_SERVICES`: credentials by service name, each with its `provider`.
    pub services: ServiceCredentials,
    /// True if it has no port.
    pub standalone: bool,
    /// True for a managed server, which is killed last when memory runs out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_server: bool,
    /// True if it fails as soon as it is found on another port, so that its first start can be corrected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_observed: bool,
    /// True if it fails its start check if a debugger answers on its port.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refuses_debugger: bool,
    /// True if the heart must stop it when the node is disconnected for longer than its TTL.
    pub exclusive: bool,
    /// The directory in which it sees its package in its sandbox (`heart::sandbox`). None for a version that was
    /// deployed before there were sandboxes, and still runs without one.
    pub home: Option<String>,
    /// The directories of its services (`paasmaker.service.filesystem`), named as in [`directory_name`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub directories: Vec<String>,
    /// Its access to the copies of its managed server, if it is a one-off command that works on them.
    pub copies: Option<CopyAccess>,
    /// The instance's directories on shared storage.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_directories: Vec<SharedDirectory>,
    /// The paths of its package that persist across versions.
    pub keep: Option<AssignedKeep>,
    /// The resources that it may use.
    #[serde(default, skip_serializing_if = "Limits::is_empty")]
    pub limits: Limits,
    /// Its own network, if it has one.
    pub network: Option<AssignedNetwork>,
    /// True if its system calls are filtered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub filters_calls: bool,
    /// The limits for the application's logs, if they are not the default.
    pub logs: Option<LogRetention>,
    /// The health probes, in addition to listening on the port.
    #[serialize_always]
    pub health: Option<HealthSpec>,
    /// How to stop it.
    pub stop: StopSpec,
    /// The longer grace period that applies while one of its programs handles the stop signal.
    pub task_grace: Option<Span>,
    /// How long the instance may take until it listens on its port and its health path responds.
    pub start_timeout: Span,
    /// How long a standalone process must run until it is considered started.
    pub standalone_wait: Span,
    /// `PM_CRON_KEY`, the key that signs the requests of crons; only for versions with crons.
    pub cron_key: Option<Secret>,
    /// The `Host` header of the start check, the same as that of crons. None for a standalone type, or if the
    /// pacemaker does not send it.
    pub hostname: Option<String>,
}

impl AssignedInstance {
    /// The longest time that it may take to stop.
    pub fn longest_grace(&self) -> Span {
        self.task_grace.unwrap_or(self.stop.grace)
    }
}

/// The owner of an instance or a build: the content of `PM_METADATA` without the node's tags.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Subject {
    /// `application_id`.
    pub application_id: ApplicationId,
    /// `name`.
    pub application: ApplicationName,
    /// `version`.
    pub version: VersionNumber,
    /// `version_id`.
    pub version_id: VersionId,
    /// `workspace`, the display name.
    pub workspace: String,
    /// `workspace_stub`.
    pub workspace_stub: WorkspaceStub,
    /// The workspace's tags.
    pub workspace_tags: BTreeMap<String, Value>,
    /// The public URL of each type with a port.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub urls: BTreeMap<InstanceTypeName, String>,
    /// When the version was deployed. Files without a time get this one. None if the pacemaker does not send it.
    pub deployed: Option<Timestamp>,
    /// The version whose files these are, if this one only repeats it, for example with other settings.
    pub files_of: Option<VersionId>,
    /// If the package is a source with parts: for each part, the time that its files get instead of `deployed`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub part_times: Vec<Timestamp>,
    /// For a preview, a template or a rehearsal of a template: their original. They may copy each other's parts.
    pub preview_of: Option<ApplicationId>,
}

impl Subject {
    /// The value of `PM_METADATA` on a node with these tags (manifest.md, "What a process sees").
    pub fn metadata(&self, node_tags: &BTreeMap<String, Value>) -> Value {
        serde_json::json!({
            "application": {
                "application_id": self.application_id,
                "name": self.application,
                "version": self.version,
                "version_id": self.version_id,
                "workspace": self.workspace,
                "workspace_stub": self.workspace_stub,
            },
            "node": node_tags,
            "workspace": self.workspace_tags,
        })
    }
}

/// The value of `PM_SERVICES`: the credentials of each service by name.
pub type ServiceCredentials = BTreeMap<String, Hidden<Value>>;

/// The credentials of a service that consist of its parameters.
pub fn service_credentials(services: &[ServiceSpec]) -> ServiceCredentials {
    services
        .iter()
        .map(|service| {
            let parameters = service.parameters.reveal().clone();
            with_provider(service, parameters.into_iter().collect())
        })
        .collect()
}

/// Adds a service's credentials under its name, with `provider`.
pub fn with_provider(
    service: &ServiceSpec,
    mut credentials: serde_json::Map<String, Value>,
) -> (String, Hidden<Value>) {
    credentials.insert("provider".to_owned(), service.plugin.to_string().into());
    let credentials = Hidden::new(Value::Object(credentials));
    (service.name.to_string(), credentials)
}

/// The largest source in bytes, compressed. Larger applications should be split up.
pub const SOURCE_MAX_BYTES: u64 = 1 << 30;

/// The most bytes of a release's images from registries, compressed. Images with CUDA and a model have about 10 GB.
pub const IMAGES_MAX_BYTES: u64 = 16 << 30;

/// The largest package in bytes: the images, and room for a source and what its commands add.
pub const PACKAGE_MAX_BYTES: u64 = IMAGES_MAX_BYTES + (4 << 30);

/// A build: fetches a source, runs the prepare commands in it, and uploads the result as a package.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AssignedBuild {
    /// The deployment that this build is a step of. The output is added to this job's log.
    pub job: JobId,
    /// The application and version to build.
    pub subject: Subject,
    /// The source package.
    pub source: PackageReference,
    /// The runtime whose environment the commands use.
    #[serialize_always]
    pub runtime: Option<RuntimeSpec>,
    /// The scripts to run, in order.
    pub scripts: Vec<ShellScript>,
    /// The application's variables, overridden by settings.
    pub env: BTreeMap<String, String>,
    /// The variables that are secrets, as for an instance.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub secrets: BTreeSet<String>,
    /// The content of `PM_SERVICES`.
    pub services: ServiceCredentials,
    /// The directory in which the commands see the package, as for an instance.
    pub home: Option<String>,
    /// How long all scripts together may take.
    pub timeout: Span,
    /// The images to pull or build.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<ImageSpec>,
    /// The tools to choose versions for.
    #[serde(default, skip_serializing_if = "OpenTools::is_empty")]
    pub tools: OpenTools,
    /// The Debian packages to install before the scripts run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apt: Vec<String>,
    /// Its own network, if it has one.
    pub network: Option<AssignedNetwork>,
    /// True if its system calls are filtered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub filters_calls: bool,
    /// True if the build begins with an empty cache.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_clean: bool,
    /// Set for the build of a preview, which gives way to other builds.
    pub preview: Option<PreviewBuild>,
    /// True for release commands. They run once in a finished package, and do not create one.
    #[serde(rename = "is_release", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_release_command: bool,
    /// The service directories for release commands, as for an instance.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub directories: Vec<String>,
    /// The directories on shared storage, as for an instance.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_directories: Vec<SharedDirectory>,
    /// The paths of its package that persist across versions.
    pub keep: Option<AssignedKeep>,
    /// A one-off command, which runs after the scripts and does not create a package either.
    pub run: Option<AssignedRun>,
}

/// The build of a preview or of a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewBuild {
    /// The application whose cache is copied if the preview has none on this node.
    pub first_cache: Option<ApplicationId>,
}

impl PreviewBuild {
    /// The number of such builds that may run at once on a node with this many places. One place stays free for others.
    pub fn places(all: usize) -> usize {
        all.saturating_sub(1).max(1)
    }
}

/// A one-off command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AssignedRun {
    /// The instance type to run as.
    pub instance_type: InstanceTypeName,
    /// The program and its arguments, as a list in JSON. None if the client that waits for the command sends them.
    pub command: Option<Secret>,
    /// The directory of the package in which it starts, as for an instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// The resources that it may use, as for an instance.
    pub limits: Limits,
}

/// The command of a cron. It runs at most once, and continues while the agent restarts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AssignedCommand {
    /// The instance that exists only for this command. Its log has the output.
    pub instance: AssignedInstance,
    /// The program and its arguments.
    pub arguments: Vec<String>,
    /// The time after which the heart stops the command, including the preparation of its instance.
    pub timeout: Span,
}

/// The outcome of an [`AssignedCommand`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CommandEnd {
    /// It exited, could not start, or was interrupted.
    Ended(RunEnd),
    /// The heart stopped it after its timeout.
    TimedOut,
}

/// What a node is running: heartbeat, acknowledgment and observation in one message.
///
/// Each role of the node posts its own report, every [`REPORT_INTERVAL`] and immediately after any change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Report {
    /// The ID of the node's cluster; empty if the node does not know it yet.
    #[serde(default)]
    pub cluster: String,
    /// The node that reports.
    pub node: NodeId,
    /// The heart's part, if the sender is a heart.
    #[serde(default)]
    pub heart: Option<HeartReport>,
    /// The router's part, if the sender is a router.
    #[serde(default)]
    pub router: Option<RouterReport>,
}

/// The time between reports if nothing changes.
pub const REPORT_INTERVAL: Span = Span(500);

/// The state of a heart.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HeartReport {
    /// A random number for each start of the heart. A change means that it restarted.
    pub incarnation: u64,
    /// The number of this report since the start. Reports older than the newest one received are ignored.
    pub sequence: u64,
    /// The assignment that the heart is carrying out.
    pub assignment: Generation,
    /// Every instance of which the heart still has anything, even if it is no longer assigned.
    pub instances: Vec<InstanceReport>,
    /// Set if `instances` has only those that have changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changes: Option<ReportChanges>,
    /// Every build that the heart has, running or finished.
    pub builds: Vec<BuildReport>,
    /// The assigned commands that have ended, by instance.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub commands: BTreeMap<InstanceId, CommandEnd>,
    /// The free resources of the machine.
    pub load: Load,
    /// How applications are isolated; none if the heart does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<Isolation>,
    /// The programs that its managed servers need, but that are no longer installed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_programs: Vec<MissingProgram>,
    /// The newer patch releases of its instances' toolchains.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub newer_tools: Vec<NewerTool>,
    /// The updates that its system needs; none if the heart does not look for them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system: Option<SystemUpdates>,
    /// The instances whose queue of connections was full in the last seconds.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub overloaded: BTreeSet<InstanceId>,
    /// The end of the grace period of each instance that has been told to stop, by the node's clock.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stop_deadlines: BTreeMap<InstanceId, Timestamp>,
    /// The instances that were recently killed at the end of their grace period, including removed instances.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub deadline_kills: BTreeMap<InstanceId, DeadlineKill>,
    /// The instances whose supervisor has an older protocol version than the heart, because they have run since before
    /// an upgrade.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub older_supervisors: BTreeSet<InstanceId>,
    /// The status of each log drain on this node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub log_drains: BTreeMap<LogDrainId, LogDrainStatus>,
    /// The state of its roles for data whose standby takes over by itself; none if it has no role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fences: Option<FenceReport>,
    /// The data of removed instances that was not kept, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retained: Vec<RetainedData>,
    /// The node's observations of each air-gapped application.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub air_gaps: BTreeMap<ApplicationId, AirGapReport>,
    /// The resource that the whole machine lacks, or has lacked in the last half minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shortage: Option<Shortage>,
    /// The instances whose last mail could not be sent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub mail_failures: BTreeMap<InstanceId, MailFailure>,
    /// The status of each running managed server that can sleep.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub server_sleep: BTreeMap<InstanceId, ServerSleep>,
    /// The node's clock, by which the times in `server_sleep` are given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<Timestamp>,
    /// The heart's protocol version.
    #[serde(rename = "release", default)]
    pub protocol: ProtocolVersion,
}

/// The variable with the server through which an application's `sendmail` sends.
pub const SMTP_VARIABLE: &str = "SMTP_URL";

/// The reason why `sendmail` has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MailFailure {
    /// The application names no mail server.
    NoServer,
    /// The server could not be reached, or has refused the mail.
    NotAccepted,
}

/// The resource that an overloaded machine lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Shortage {
    /// Processes spend most of their time waiting for a processor.
    Processor,
    /// The kernel kills processes, or keeps dropping pages that they need again at once.
    Memory,
}

/// The kill of an instance that was still running at the end of its grace period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeadlineKill {
    /// When it was killed, by the node's clock.
    pub at: Timestamp,
    /// The grace period that it had.
    pub grace: Span,
    /// Why that was less than its type allows, if it was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shortened: Option<ShorteningReason>,
}

impl DeadlineKill {
    /// Says why the grace period was shortened, or else how to get a longer one. `application` is the argument for
    /// `pm`, with `--workspace` if necessary.
    pub fn advice(&self, application: &str, instance_type: &str) -> String {
        /// The grace periods to suggest. The last is the longest that a manifest may have.
        const SUGGESTIONS: [Span; 3] = [Span::seconds(5 * 60), Span::seconds(15 * 60), Span::seconds(60 * 60)];

        if let Some(reason) = self.shortened {
            return format!("the grace period was shortened, because {reason}");
        }

        match SUGGESTIONS.into_iter().find(|longer| *longer > self.grace) {
            Some(longer) => {
                format!("`pm set {application} --type {instance_type} stop.grace={longer}` gives it more time")
            }
            None => "no longer grace period is possible, so split its work into shorter tasks".to_owned(),
        }
    }
}

/// A newer patch release of a toolchain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewerTool {
    /// The name of the tool.
    pub name: String,
    /// The request that allows both versions.
    pub wanted: String,
    /// The version in use.
    pub version: String,
    /// The newer version.
    pub newer: String,
}

/// The updates that a node's system needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SystemUpdates {
    /// The number of packages with a security update; none if the package manager could not tell.
    pub packages: Option<usize>,
    /// True if the package manager is dnf, and not apt.
    pub uses_dnf: bool,
    /// The reason why a reboot is due.
    pub reboot: Option<String>,
}

/// The program of a managed server, if it is missing on the server's node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingProgram {
    /// The application that represents the server.
    pub server: ApplicationId,
    /// The major version that its data needs; omitted if any will do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub major: Option<u32>,
}

/// The state of an instance, as reported by its heart.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceReport {
    /// The ID of the instance.
    pub id: InstanceId,
    /// The instance's state on this node.
    pub state: InstanceState,
    /// The instance's port, once it has one.
    #[serde(default)]
    pub port: Option<u16>,
    /// The process ID, while it is running.
    #[serde(default)]
    pub pid: Option<u32>,
    /// How many times the heart has restarted the instance since it last ran properly.
    #[serde(default)]
    pub restarts: u32,
    /// Why it failed, if the state is [`InstanceState::Failed`]. For an instance that is starting or running again,
    /// why it was restarted.
    #[serde(default)]
    pub failure: Option<Failure>,
    /// The failing response of its health path. It is running, but requests should go to other instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unready: Option<String>,
    /// The resources that the instance uses, if it is running and its node can measure them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
}

/// The resources that an instance uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Usage {
    /// Memory that the kernel cannot reclaim, in bytes.
    pub memory: u64,
    /// Recent processor time, in thousandths of a core.
    pub cpu_milli: u64,
    /// What the instance has written in addition to its package, in bytes.
    pub disk: u64,
    /// How many processes of this run were killed for exceeding the memory limit.
    #[serde(default)]
    pub killed: u64,
    /// The paths to which it has written files that do not persist: those with data first, and then the largest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unkept: Vec<UnkeptFiles>,
    /// The paths that would keep the SQLite databases that it has created at its start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new_databases: Vec<String>,
    /// The paths that would keep all its SQLite databases and generated keys; omitted until they have been searched
    /// for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_paths: Option<Vec<KeptPath>>,
    /// The paths with the settings, uploads and records that it has written.
    #[serde(default, skip_serializing_if = "crate::rules::is_default")]
    pub written: WrittenData,
    /// The kept paths that are still empty, each with a path of the same name that it has created at its start instead.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub misplaced: BTreeMap<String, String>,
}

/// How a node isolates applications.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Isolation {
    /// How an application's files get into its sandbox.
    pub files: Files,
    /// True if each application has its own user ID.
    pub has_users: bool,
    /// The version of the control groups that enforce limits; none if limits are not enforced.
    pub control_groups: Option<u32>,
    /// True if the file system enforces the limit on written data. Otherwise it is only measured.
    #[serde(default)]
    pub has_quotas: bool,
    /// What is missing and why, one sentence each.
    pub lacks: Vec<String>,
    /// The reason why the ports of instances could not be closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub firewall_failure: Option<String>,
}

/// How an application's files get into its sandbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Files {
    /// There is no sandbox: applications see the files of the node.
    #[default]
    Shared,
    /// Each instance has its own copy.
    Copied,
    /// Instances share one copy, each with its own writable layer on top.
    Layered,
}

/// The state of a build, as reported by its heart.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BuildReport {
    /// The deployment that the build belongs to.
    pub job: JobId,
    /// True for its release commands.
    #[serde(rename = "is_release", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_release_command: bool,
    /// How far the build has got.
    pub state: BuildState,
    /// The tools that the build has chosen so far. For a tool without a toolchain, the build uses the node's program.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tools: Vec<ToolSpec>,
}

/// How far a build has got.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum BuildState {
    /// Commands are running.
    Running,
    /// The package is stored in the cluster.
    Succeeded {
        /// The package that was built.
        package: PackageReference,
    },
    /// The build failed, and its files have been removed.
    Failed {
        /// Why it failed.
        failure: Failure,
    },
}

/// Disk space that packages leave free, in bytes. A pacemaker needs most of it to accept new data.
pub const DISK_RESERVE_BYTES: u64 = 33_000_000;

/// The resources of a machine, and how much of them is free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Load {
    /// Physical memory in bytes.
    pub memory_total: u64,
    /// Memory available to a new process, in bytes.
    pub memory_available: u64,
    /// The number of processor cores.
    pub cpus: u32,
    /// The one-minute load average times 1000.
    pub load_milli: u64,
    /// Free space on the disk that holds the instances, in bytes.
    pub disk_available: u64,
}

impl Load {
    /// True if the disk has room for `count` instances of a package of this size, or if that is unknown. A package is
    /// unpacked next to its archive, and each instance needs a copy.
    pub fn has_space_for(&self, package_bytes: u64, count: u64) -> bool {
        let has_reported = self.memory_total > 0;
        let needed = package_bytes.saturating_mul(2).saturating_mul(count);
        !has_reported || self.disk_available >= needed.saturating_add(DISK_RESERVE_BYTES)
    }
}

/// The routing table that a router has applied, and its requests in flight.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RouterReport {
    /// A random number for each start of the router.
    pub incarnation: u64,
    /// The number of this report since the start.
    pub sequence: u64,
    /// The routing table that every core of the router uses for new requests.
    pub routes: Generation,
    /// Requests in flight to instances that the table no longer contains; missing entries mean none.
    pub in_flight: BTreeMap<InstanceId, u64>,
    /// The results of connection checks: false for instances that cannot be reached, and true for reachable ones that
    /// a pacemaker has asked about. Other instances are omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reached: BTreeMap<InstanceId, bool>,
    /// The router's listening ports; none if the router does not report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<RouterPorts>,
    /// The TCP ports of applications on which it cannot listen.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed_ports: Vec<u16>,
    /// The TCP ports of applications on which it listens.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tcp_ports: Vec<u16>,
    /// The router's protocol version.
    #[serde(rename = "release", default)]
    pub protocol: ProtocolVersion,
    /// The instances whose requests have recently failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<InstanceTrouble>,
    /// The number of streamed uploads that have recently kept each instance waiting for their visitors.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub slow_uploads: BTreeMap<InstanceId, u64>,
    /// The proxies whose `X-Forwarded` headers it trusts; none if the router does not report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trusted_clients: Option<Vec<Network>>,
}

/// A router's report about an instance whose requests have recently failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceTrouble {
    /// The instance.
    pub instance: InstanceId,
    /// The time for which it has had requests, but answered none.
    pub silent_for: Span,
    /// The requests in that time that timed out, were given up, or still wait.
    pub unanswered: u64,
    /// The paths of its last `GET` requests that failed, without their queries.
    pub failed_paths: Vec<String>,
}
