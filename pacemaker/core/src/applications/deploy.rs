//! Deploying: a new version, and the job that brings it up.

use std::collections::{BTreeMap, BTreeSet};

use common::api::VersionState;
use common::application::keep::KeptPath;
use common::application::{InstanceTypeSpec, ServiceSpec, VersionSpec};
use common::assignment::PackageReference;
use common::digest::Digest;
use common::id::{ApplicationId, VersionId, VersionNumber, WorkspaceStub};
use common::job::{JobKind, StepName};
use common::manifest::MANIFEST_MAX_BYTES;
use common::origin::Origin;
use common::protocol::Feature;
use common::revision::Revision;
use common::secret::Secret;
use common::settings::VariableName;
use common::toolchain::ToolSpec;
use common::version_checks::{check_spec, crons_of};
use serde::{Deserialize, Serialize};

use super::checks::{check_cron_key, check_idle, check_version_limit, instances_of};
use super::claims::check_claims;
use super::features::version_feature;
use super::packages::no_package;
use crate::cluster::VersionPlacement;
use crate::jobs::steps_of_deployment;
use crate::limits::{APPLICATIONS_MAX, VERSIONS_PER_APPLICATION_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::check_offered;
use crate::records::applications::{Application, Version, VersionGoal, VersionTarget};
use crate::records::jobs::add_backup_step;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::settings::Sealed;
use crate::records::updates::{Update, UpdateStage};
use crate::records::users::Scope;
use crate::state::State;
use crate::transition::Transition;

/// Deploys a source: creates a version, a job, and the application if necessary.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Deploy {
    /// The workspace.
    pub workspace: WorkspaceStub,
    /// The checked manifest.
    pub spec: Box<VersionSpec>,
    /// The text of the manifest, for display.
    pub manifest: String,
    /// A committed package.
    pub source: Digest,
    /// Whether the version becomes current. If not, the job stops after `Healthy`.
    pub promote: bool,
    /// 32 random bytes in hexadecimal, which sign requests of the application's crons. An application keeps its first
    /// key.
    #[serde(default)]
    #[serialize_always]
    pub cron_key: Option<Secret>,
    /// The commit of the source.
    pub revision: Option<Revision>,
    /// The package, if it was already built elsewhere.
    pub package: Option<Digest>,
    /// Where the source comes from.
    pub origin: Option<Origin>,
    /// The application of another workspace whose settings the version gets, as far as it lacks them.
    pub settings_of: Option<ApplicationId>,
    /// Generated secrets. The version gets only the secrets that it does not have yet.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<VariableName, Sealed>,
    /// True for a safe update, even if the manifest does not ask for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backs_up: bool,
}

/// The data that is needed to deploy a version again somewhere else.
#[derive(Clone, Debug)]
pub struct DeployedSource {
    /// The text of the manifest.
    pub manifest: String,
    /// The uploaded package.
    pub source: Digest,
    /// The built package.
    pub package: Option<Digest>,
    /// The commit of the source.
    pub revision: Option<Revision>,
    /// Where the source comes from.
    pub origin: Option<Origin>,
    /// Paths to keep in addition to the paths of the manifest, unless the application has a database.
    pub suggested_keep: Vec<KeptPath>,
    /// True if `package` contains versions of languages that its build fetched.
    pub has_fetched_languages: bool,
    /// The tools that `package` was built with.
    pub tools: Vec<ToolSpec>,
    /// The types with images, as their tags were resolved. Empty to resolve them now.
    pub pinned: Vec<InstanceTypeSpec>,
}

impl State {
    /// The current version of an application.
    pub fn deployed(&self, application: ApplicationId) -> Option<DeployedSource> {
        let application = self.applications.get(&application)?;
        let version = application.current_version()?;

        Some(DeployedSource {
            manifest: version.manifest.clone(),
            source: version.source.digest.clone(),
            package: version.package.as_ref().map(|package| package.digest.clone()),
            revision: version.revision.clone(),
            origin: application.origins.last().cloned(),
            suggested_keep: version.spec.keep.clone(),
            has_fetched_languages: version.spec.fetched_languages().next().is_some(),
            tools: version.spec.tools().into_iter().cloned().collect(),
            pinned: version.types().filter(|spec| spec.runtime.image().is_some()).cloned().collect(),
        })
    }
}

impl LogCommand for Deploy {
    fn needs(&self) -> Option<Feature> {
        let Self {
            workspace: _,
            spec,
            manifest: _,
            source: _,
            promote: _,
            cron_key: _,
            revision,
            package,
            origin,
            settings_of,
            secrets,
            backs_up,
        } = self;

        let needs_revisions = revision.is_some() || package.is_some();
        Feature::newest([
            needs_revisions.then_some(Feature::Revisions),
            origin.is_some().then_some(Feature::Origins),
            settings_of.is_some().then_some(Feature::PublishedSettings),
            (!secrets.is_empty()).then_some(Feature::GeneratedSecrets),
            backs_up.then_some(Feature::SafeUpdates),
            version_feature(spec),
        ])
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let scope = state.deployment_scope(&self.workspace, &self.spec.application)?;
        let current_release = match scope {
            Scope::Application(application) => state.describe_current(application),
            Scope::Cluster | Scope::Workspace(_) => String::new(),
        };
        // The entry gets its beginning, "deployed release 7", once the number is known.
        Some(AuditMessage::new(scope, current_release))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        self.apply_with(change, |_, _| Ok(()))
    }
}

impl Deploy {
    /// Deploys, after `complete` has changed the future application and version. A refusal stores neither.
    pub(crate) fn apply_with(
        &self,
        change: &mut Transition<'_>,
        complete: impl FnOnce(&mut Application, &mut Version) -> Result<(), Rejection>,
    ) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let workspace = state.find_workspace(&self.workspace)?.id;
        let source = find_package(state, &self.source)?;
        let built = self.package.as_ref().map(|digest| find_package(state, digest)).transpose()?;

        self.check_lengths()?;
        check_spec(&self.spec)?;
        check_cron_key(self.cron_key.as_ref())?;
        check_offered(state, &self.spec)?;
        state.check_services(&self.workspace, &self.spec)?;

        let existing = state.application_by_name(workspace, &self.spec.application);
        if let Some(application) = existing {
            check_idle(application)?;
            application.check_scrubbed()?;
            application.check_names(&self.spec.services)?;
            check_version_limit(application)?;
        } else if state.applications.len() >= APPLICATIONS_MAX {
            return Err(RejectionCode::LimitExceeded
                .with(format!("the cluster has {APPLICATIONS_MAX} applications, which is the limit")));
        }
        state.check_instances(instances_of(&self.spec))?;
        state.check_crons(existing, crons_of(&self.spec))?;

        let application = existing
            .cloned()
            .unwrap_or_else(|| Application::new(&state.counters, workspace, self.spec.application.clone()));
        let (mut application, mut version) = self.draft(application, source, built, change);
        complete(&mut application, &mut version)?;
        application.add_secrets(&mut version, &self.secrets);
        if version.spec != self.spec {
            check_offered(change.state, &version.spec)?;
        }

        change.state.check_data(&application, &version)?;
        application.check_keep(&version)?;
        change.state.bind_to_files(&mut application, &mut version)?;
        let placement = if self.promote { VersionPlacement::Current } else { VersionPlacement::Beside };
        change.state.check_quota(&application, &version, placement)?;
        let claimed = check_claims(change.state, &application, &version)?;

        Ok(self.begin(change, application, version, claimed))
    }

    /// Refuses a description of a commit, an origin or a manifest that is too long.
    fn check_lengths(&self) -> Result<(), Rejection> {
        if self.revision.as_ref().is_some_and(|revision| !revision.fits_limits()) {
            return Err(RejectionCode::LimitExceeded
                .with("each text that describes a commit can have at most 200 characters".to_owned()));
        }
        if self.origin.as_ref().is_some_and(|origin| !origin.fits_limits()) {
            return Err(
                RejectionCode::LimitExceeded.with("the origin of a source can have at most 500 bytes".to_owned())
            );
        }
        if self.manifest.len() > MANIFEST_MAX_BYTES {
            return Err(
                RejectionCode::LimitExceeded.with(format!("a manifest can have at most {MANIFEST_MAX_BYTES} bytes"))
            );
        }
        Ok(())
    }

    /// Adds the version, and begins its job.
    fn begin(
        &self,
        change: &mut Transition<'_>,
        application: Application,
        version: Version,
        claimed: BTreeSet<String>,
    ) -> Outcome {
        let mut steps = steps_of_deployment(&self.spec, self.promote, change.state.protocol);
        steps.retain(|step| self.package.is_none() || *step != StepName::Prepare);
        let is_update = self.promote && change.state.needs_backup_first(&application, &version, self.backs_up);
        if is_update {
            add_backup_step(&mut steps);
        }

        let target = change.add_version(application, version, claimed);
        let outcome = change.begin_job(JobKind::Deploy, target, &steps);
        if is_update && let Some(application) = change.application(target.application) {
            application.update = application.job.map(|job| Update {
                job,
                version: target.version,
                stage: UpdateStage::Preparing,
                set: None,
            });
        }

        outcome
    }

    /// Returns the future application and version without changing the state.
    pub(crate) fn draft(
        &self,
        mut application: Application,
        source: PackageReference,
        built: Option<PackageReference>,
        change: &Transition<'_>,
    ) -> (Application, Version) {
        change.state.inherit_access(&mut application, self.settings_of);
        if application.cron_key.is_none() {
            application.cron_key.clone_from(&self.cron_key);
        }
        if let Some(origin) = &self.origin {
            application.record_origin(origin);
        }
        application.last_version = application.last_version.saturating_add(1);

        let source_as_package = self.spec.prepare.is_none().then(|| source.clone());
        let package = built.or(source_as_package);
        let mut settings = application.settings().clone();
        if let Some(copy) = self.settings_of.and_then(|source| change.state.settings_to_copy(source, &self.workspace)) {
            copy.apply_to(&mut settings);
        }

        let latest = application.current_or_newest();
        let version = Version {
            id: VersionId(change.state.counters.version.saturating_add(1)),
            number: VersionNumber(application.last_version),
            repeats: None,
            former_hostname: None,
            spec: change.state.with_workspace(&application, &self.spec),
            manifest: self.manifest.clone(),
            source,
            state: if package.is_some() { VersionState::Prepared } else { VersionState::New },
            package,
            created: change.now(),
            deployed_by: change.author.clone(),
            quantities: self.spec.instance_types.iter().map(|spec| (spec.name.clone(), spec.quantity)).collect(),
            goal: VersionGoal::Absent,
            instances: BTreeSet::new(),
            credentials: None,
            has_sandbox: change.state.supports(Feature::Sandboxes),
            settings,
            is_released: false,
            change: None,
            changed_variables: BTreeMap::new(),
            revision: self.revision.clone(),
            auto_rollback_reason: None,
            overrides: application.overrides().clone(),
            workspace_secrets: change.state.secrets_from_workspace(&application, &self.spec),
            untouched: BTreeSet::new(),
            adopted: BTreeMap::new(),
            imported: latest.map(|version| version.imported.clone()).unwrap_or_default(),
            seeds: latest.map(|version| version.seeds.clone()).unwrap_or_default(),
            is_untried: change.state.supports(Feature::AutomaticRollbacks),
        };

        (application, version)
    }
}

fn find_package(state: &State, digest: &Digest) -> Result<PackageReference, Rejection> {
    state.package(digest).ok_or_else(|| no_package(digest))
}

impl Transition<'_> {
    /// Adds a new version to the state, with its application and the names that they claim.
    pub(crate) fn add_version(
        &mut self,
        application: Application,
        version: Version,
        claimed: BTreeSet<String>,
    ) -> VersionTarget {
        let target = VersionTarget::new(application.id, version.number);
        let id = application.id;
        let counters = &mut self.state.counters;
        counters.application = counters.application.max(id.0);
        counters.version = version.id.0;

        self.touch_application(id);
        self.state.applications.insert(id, application);
        if let Some(application) = self.application(id) {
            application.versions.insert(version.number, version);
            application.expires = None;
        }

        for name in claimed {
            self.state.claims.insert(name, id);
        }

        self.prune_versions(id);
        target
    }

    /// Drops the oldest unreferenced versions beyond the limit.
    pub(crate) fn prune_versions(&mut self, id: ApplicationId) {
        let protocol = self.state.protocol;
        let Some(application) = self.application(id) else {
            return;
        };

        let newest = VersionNumber(application.last_version);
        while application.versions.len() > VERSIONS_PER_APPLICATION_MAX {
            // Restarts go first: unlike other changes of settings, they contain nothing that a user made.
            let removable = application
                .versions
                .values()
                .filter(|version| version.number != newest && is_removable(application, version))
                .filter(|version| !protocol.supports(Feature::RetainedServices) || !is_last_user(application, version))
                .min_by_key(|version| {
                    let is_restart = version.repeats.is_some() && version.change.is_none();
                    (!is_restart, version.number)
                })
                .map(|version| version.number);
            let Some(number) = removable else {
                break;
            };
            application.versions.remove(&number);
        }

        self.release_claims(id);
    }
}

/// True if no later version has the credentials of one of this version's services, which backups and exports need.
pub(super) fn is_last_user(application: &Application, version: &Version) -> bool {
    let is_last = |service: &ServiceSpec| {
        let last = application.versions.values().rfind(|release| {
            release.credentials.as_ref().is_some_and(|credentials| credentials.contains_key(service.name.as_str()))
        });
        service.has_data() && last.is_some_and(|last| last.number == version.number)
    };

    application.services.iter().any(is_last)
}

/// True if nothing refers to a version, so its record may be dropped.
pub(crate) fn is_removable(application: &Application, version: &Version) -> bool {
    let number = Some(version.number);
    version.instances.is_empty()
        && version.goal == VersionGoal::Absent
        && application.current != number
        && application.previous != number
        && application
            .versions
            .values()
            .flat_map(|release| release.adopted.values())
            .all(|origin| *origin != version.number)
        && application.warm.map(|warm| warm.version) != number
        && !application.is_kept_for_point(version.number)
}
