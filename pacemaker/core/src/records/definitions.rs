//! The definition of an application, and the records of the operations on it.

use std::collections::{BTreeMap, BTreeSet};

use common::api::definitions::Stopped;
use common::api::documents::DomainDocument;
use common::api::services::BackupPlan;
use common::application::keep::KeptPath;
use common::application::{CronKey, CronSpec, InstanceTypeSpec, ServiceSpec, VersionSpec};
use common::assignment::PackageReference;
use common::digest::Digest;
use common::id::{ApplicationId, ApplicationName, HostPattern, InstanceTypeName, JobId, ServiceName, WorkspaceId};
use common::manifest::overrides::Overrides;
use common::previews::PreviewOptions;
use common::revision::Revision;
use common::rules::Maintenance;
use common::settings::VariableName;
use common::time::{Span, Timestamp};
use common::toolchain::ToolSpec;
use serde::{Deserialize, Serialize};

use crate::records::notifications::Subscription;
use crate::records::repositories::Repository;
use crate::records::rules::AccessRules;
use crate::records::services::AccountIdentity;
use crate::records::settings::{Sealed, Value};

/// All that users have specified for an application. It is a view of other records: see `crate::definition`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Definition {
    /// The code of the current release.
    pub code: Option<Code>,
    /// The values of `pm set`.
    pub overrides: Overrides,
    /// The settings, by `NAME` or `TYPE/NAME`.
    pub variables: Variables,
    /// The number of instances of each type.
    pub quantities: BTreeMap<InstanceTypeName, u32>,
    /// The services that commands have added, oldest first.
    pub services: Vec<ServiceSpec>,
    /// The paths of `pm keep`.
    pub keep: Vec<KeptPath>,
    /// The domains that commands have added.
    pub domains: BTreeMap<HostPattern, DomainDocument>,
    /// The visitors that it accepts.
    pub access: AccessRules,
    /// The maintenance in progress, and the HTML of its page.
    pub maintenance: Option<(Maintenance, Option<String>)>,
    /// The HTML for each status of the router's errors.
    pub error_pages: BTreeMap<u16, String>,
    /// The crons that commands have added.
    pub crons: BTreeMap<CronKey, CronSpec>,
    /// The receiver and the URL of each log drain.
    pub drains: Vec<(String, Sealed)>,
    /// The shared channels that are limited to it. Their scope has no meaning here.
    pub channels: Vec<Subscription>,
    /// The application's repository, without the fetches.
    pub repository: Option<Repository>,
    /// The ways in which previews differ from the application.
    pub previews: Previews,
    /// The processes that do not run.
    pub stopped: Option<Stopped>,
}

impl Definition {
    /// The packages and toolchains of its code.
    pub(crate) fn packages(&self) -> impl Iterator<Item = &PackageReference> {
        let toolchains = self.code.iter().flat_map(|code| code.spec.toolchains()).map(|toolchain| &toolchain.package);

        self.code
            .iter()
            .flat_map(|code| code.package.iter().chain([&code.source]))
            .chain(toolchains)
            .filter(|package| !package.is_empty())
    }

    /// The instance types of its code.
    pub fn types(&self) -> impl Iterator<Item = &InstanceTypeSpec> {
        self.code.iter().flat_map(|code| &code.spec.instance_types)
    }

    /// The instance type with this name.
    pub fn instance_type(&self, name: &InstanceTypeName) -> Option<&InstanceTypeSpec> {
        self.types().find(|spec| spec.name == *name)
    }

    /// The services that the application's code uses.
    pub fn used_services(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.code.iter().flat_map(|code| &code.spec.services)
    }

    /// The paths that its release keeps.
    pub fn kept_paths(&self) -> &[KeptPath] {
        self.code.as_ref().map_or(&[], |code| &code.spec.keep)
    }
}

/// Settings by `NAME` or `TYPE/NAME`.
pub type Variables = BTreeMap<String, Value>;

/// The code of a release.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Code {
    /// The text of the manifest.
    pub manifest: String,
    /// The uploaded package.
    pub source: PackageReference,
    /// The built package. None if it must be built.
    pub package: Option<PackageReference>,
    /// The commit of the source.
    pub revision: Option<Revision>,
    /// False for code that was deployed before applications had sandboxes.
    pub has_sandbox: bool,
    /// The manifest with pinned images, and with what commands and the workspace add.
    pub spec: Box<VersionSpec>,
    /// The secrets that the release got from its workspace.
    pub workspace_secrets: BTreeMap<VariableName, Sealed>,
}

impl Code {
    /// A short name for the source and the manifest.
    pub fn id(&self) -> String {
        // A document lists the images separately, so applying a new image must not change the ID of the code.
        let images = self.spec.instance_types.iter().filter_map(InstanceTypeSpec::image_reference);
        let manifest = images.fold(self.manifest.clone(), |text, image| text.replace(image, ""));
        let digest = Digest::of(format!("{} {manifest}", self.source.digest).as_bytes());
        format!("{:.16}", digest.as_str())
    }
}

/// The ways in which previews differ from their original.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Previews {
    /// The variables that replace the original's.
    pub variables: Variables,
    /// The shell command that scrubs a copy of the data. Without one, previews get none of it.
    pub scrub: Option<String>,
    /// The other choices.
    #[serde(default, skip_serializing_if = "common::rules::is_default")]
    pub options: PreviewOptions,
}

/// A deleted application that can be brought back.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeletedApplication {
    /// The ID that it had. None if it was deleted before format 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<ApplicationId>,
    /// The account of each service that is on a server. Kept files may contain its name and its password.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub accounts: BTreeMap<ServiceName, AccountIdentity>,
    /// The service and the time of each of its own backups. The final backups of all applications of a name are listed
    /// together. None if it was deleted before format 8, or had no services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups: Option<BTreeSet<(ServiceName, Timestamp)>>,
    /// The deleted application's workspace.
    pub workspace: WorkspaceId,
    /// The deleted application's name.
    pub name: ApplicationName,
    /// The deleted application's last definition.
    pub definition: Definition,
    /// The time at which it is forgotten.
    pub expires: Timestamp,
    /// The toolchain of each service's managed server, or none if it ran the node's program. After an upgrade, the
    /// definition names another version, which could not load the final backup.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub servers: BTreeMap<ServiceName, Option<ToolSpec>>,
    /// The deleted application's schedules.
    #[serde(default, skip_serializing_if = "Schedules::is_default")]
    pub schedules: Schedules,
}

/// The users' choices for an application's crons, backups and proofs. They are not part of the definition, because
/// no copy of the application gets it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Schedules {
    /// The crons that are suspended.
    pub suspended_crons: BTreeSet<CronKey>,
    /// The schedule of each service that does not follow the default, or none if its backups are turned off.
    pub backups: BTreeMap<ServiceName, Option<BackupPlan>>,
    /// The time between two proofs of recovery.
    pub proof_interval: Option<Span>,
}

impl Schedules {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl DeletedApplication {
    /// The packages of its last release, and the toolchains of its servers.
    pub fn packages(&self) -> impl Iterator<Item = &PackageReference> {
        let toolchains = self.servers.values().flatten().filter_map(|tool| tool.toolchain.as_ref());
        self.definition.packages().chain(toolchains.map(|toolchain| &toolchain.package))
    }
}

/// The source of the data that a deployment ends with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataSource {
    /// The application that is being published.
    Published(ApplicationId),
    /// The original of previews. The data is scrubbed after it has been copied.
    Previewed(ApplicationId),
    /// The copy in which the data was scrubbed. It comes as a dump, which has no dead rows and no statistics.
    Scrubbed(ApplicationId),
    /// The template of previews.
    Template(ApplicationId),
    /// The final backups of a deleted application.
    FinalBackups,
}

impl DataSource {
    pub(crate) const fn application(self) -> Option<ApplicationId> {
        match self {
            Self::Published(id) | Self::Previewed(id) | Self::Scrubbed(id) | Self::Template(id) => Some(id),
            Self::FinalBackups => None,
        }
    }
}

/// The progress of a deployment that ends with a copy of data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataTransfer {
    /// The job of the deployment.
    pub job: JobId,
    /// The source of the data.
    pub source: DataSource,
    /// The current stage.
    pub stage: TransferStage,
    /// The services that are left, the present one last.
    pub services: Vec<ServiceName>,
    /// The state of the target after a success.
    pub on_success: Option<Stopped>,
    /// The state of the target after a failure.
    pub(crate) on_failure: Option<Stopped>,
    /// The state of a published application before it was stopped.
    pub(crate) source_before: Option<Stopped>,
}

/// The stages of a transfer. The last three repeat for each service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferStage {
    /// The published code is being built again. The workers and crons of the target are still running.
    Building,
    /// The release is not current yet.
    Deploying,
    /// The transfer waits until the source can be backed up.
    Waiting,
    /// The source's service is being backed up.
    BackingUp,
    /// The backup is being restored into the application's service.
    Restoring,
}

/// The parts of a definition that go back if its release fails, so that repeating the change tries again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DefinitionUndo {
    pub(crate) services: Vec<ServiceSpec>,
    pub(crate) keep: Vec<KeptPath>,
    pub(crate) followed: Option<Box<Definition>>,
}
