//! Deploying: a new version, and the job that brings it up.

use std::collections::{BTreeMap, BTreeSet};

use common::api::VersionState;
use common::application::VersionSpec;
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
use common::time::Timestamp;
use common::version_checks::{check_spec, crons_of};
use serde::{Deserialize, Serialize};

use crate::applications::checks::{check_cron_key, check_idle, check_instances, check_version_limit, instances_of};
use crate::applications::files::bind_to_files;
use crate::jobs::lifecycle::{begin_job, begin_safe_update};
use crate::jobs::sequences::steps_of_deployment;
use crate::limits::APPLICATIONS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::backups::needs_backup_first;
use crate::lookups::losses;
use crate::lookups::previews::preview_source;
use crate::lookups::previews::roles::is_for_scrubbing;
use crate::lookups::releases::{self, no_package};
use crate::lookups::scopes::deployment_scope;
use crate::lookups::services::check_services;
use crate::lookups::suitable_nodes::check_offered;
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::settings::Sealed;
use crate::records::users::Scope;
use crate::releases::add::add_version;
use crate::releases::change::{settings_of_application, settings_to_copy};
use crate::releases::required::add_secrets;
use crate::replay::ReplayRule;
use crate::routes::claims::check_claims;
use crate::routes::preview_hostnames;
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::lifecycle::find_workspace;
use crate::workspaces::policy;
use crate::workspaces::quota::{VersionPlacement, check_quota};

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

impl LogCommand for Deploy {
    fn needs(&self) -> Option<Feature> {
        if self.spec.instance_types.iter().any(|spec| !spec.public_files.is_empty()) {
            return Some(Feature::PublicFiles);
        }
        if self.spec.instance_types.iter().flat_map(|spec| &spec.crons).any(|cron| cron.lets_sleep) {
            return Some(Feature::CronsThatLetSleep);
        }
        self.spec.is_observed.then_some(Feature::OnePlan)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let scope = deployment_scope(state, &self.workspace, &self.spec.application)?;
        let current_release = match scope {
            Scope::Application(application) => releases::describe_current(state, application),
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
        let workspace = find_workspace(state, &self.workspace)?.id;
        let source = find_package(state, &self.source)?;
        let built = self.package.as_ref().map(|digest| find_package(state, digest)).transpose()?;

        self.check_lengths()?;
        check_spec(&self.spec)?;
        check_cron_key(self.cron_key.as_ref())?;
        check_offered(state, &self.spec)?;
        check_services(state, &self.workspace, &self.spec)?;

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
        check_instances(state, instances_of(&self.spec))?;
        releases::check_crons(state, existing, crons_of(&self.spec))?;

        let application = existing
            .cloned()
            .unwrap_or_else(|| Application::new(&state.counters, workspace, self.spec.application.clone()));
        let (mut application, mut version) = self.draft(application, source, built, change);
        complete(&mut application, &mut version)?;
        add_secrets(&mut application, &mut version, &self.secrets);
        if version.spec != self.spec {
            check_offered(change.state, &version.spec)?;
        }

        losses::check_data(change.state, &application, &version)?;
        application.check_keep(&version)?;
        bind_to_files(change.state, &mut application, &mut version)?;
        let placement = if self.promote { VersionPlacement::Current } else { VersionPlacement::Beside };
        check_quota(change.state, &application, &version, placement)?;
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
        let is_update = self.promote && needs_backup_first(change.state, &application, &version, self.backs_up);

        let target = add_version(change, application, version, claimed);
        if is_update {
            begin_safe_update(change, target, steps)
        } else {
            begin_job(change, JobKind::Deploy, target, &steps)
        }
    }

    /// Returns the future application and version without changing the state.
    pub(crate) fn draft(
        &self,
        mut application: Application,
        source: PackageReference,
        built: Option<PackageReference>,
        change: &Transition<'_>,
    ) -> (Application, Version) {
        inherit_access(change.state, &mut application, self.settings_of);
        application.is_air_gapped |= is_for_scrubbing(change.state, &application);
        preview_hostnames::allocate(change.state, &mut application, &self.spec);
        if application.cron_key.is_none() {
            application.cron_key.clone_from(&self.cron_key);
        }
        if let Some(origin) = &self.origin {
            application.record_origin(origin);
        }
        application.last_version = application.last_version.saturating_add(1);

        let source_as_package = self.spec.prepare.is_none().then(|| source.clone());
        let package = built.or(source_as_package);
        let mut settings = settings_of_application(&application).clone();
        if let Some(copy) = self.settings_of.and_then(|source| settings_to_copy(change.state, source, &self.workspace))
        {
            copy.apply_to(&mut settings);
        }

        let latest = application.current_or_newest();
        let version = Version {
            id: VersionId(change.state.counters.version.saturating_add(1)),
            number: VersionNumber(application.last_version),
            repeats: None,
            former_hostname: None,
            primary_domains: application.primary_domains(),
            built_domains: application.rules.primary_domains.clone(),
            spec: policy::with_workspace(change.state, &application, &self.spec),
            manifest: self.manifest.clone(),
            part_times: part_times(change.state, &application, &source, change.now()),
            source,
            state: if package.is_some() { VersionState::Prepared } else { VersionState::New },
            package,
            created: change.now(),
            deployed_by: change.author.clone(),
            quantities: self.spec.instance_types.iter().map(|spec| (spec.name.clone(), spec.quantity)).collect(),
            goal: VersionGoal::Absent,
            instances: BTreeSet::new(),
            credentials: None,
            has_sandbox: change.state.follows(ReplayRule::Sandboxes),
            settings,
            is_released: false,
            migrated_at: None,
            change: None,
            changed_variables: BTreeMap::new(),
            revision: self.revision.clone(),
            auto_rollback_reason: None,
            held_rollback_reason: None,
            overrides: application.overrides().clone(),
            workspace_secrets: policy::secrets_from_workspace(change.state, &application, &self.spec),
            untouched: BTreeSet::new(),
            adopted: BTreeMap::new(),
            imported: latest.map(|version| version.imported.clone()).unwrap_or_default(),
            seeds: latest.map(|version| version.seeds.clone()).unwrap_or_default(),
            stable_types: BTreeSet::new(),
            crash_output: None,
            is_untried: change.state.follows(ReplayRule::AutomaticRollbacks),
        };

        (application, version)
    }
}

/// The times for the parts of a new source. A part keeps its time if the last deployment had it too, so that nodes can
/// share its files. All other parts get the present, so the time of a file grows whenever its content changes. Tools
/// like Cargo rely on that to find out what their cache lacks.
fn part_times(state: &State, application: &Application, source: &PackageReference, now: Timestamp) -> Vec<Timestamp> {
    let unchanged: BTreeMap<&Digest, &Timestamp> = match last_deployment(application) {
        Some(last) => state.parts_of(&last.source.digest).iter().zip(&last.part_times).collect(),
        None => BTreeMap::new(),
    };
    state.parts_of(&source.digest).iter().map(|part| unchanged.get(part).map_or(now, |time| **time)).collect()
}

/// The last version that does not repeat another, in an application that has counted its next version. None if that
/// version may have been dropped.
fn last_deployment(application: &Application) -> Option<&Version> {
    (1..application.last_version)
        .rev()
        .map_while(|number| application.versions.get(&VersionNumber(number)))
        .find(|version| version.repeats.is_none())
}

fn find_package(state: &State, digest: &Digest) -> Result<PackageReference, Rejection> {
    state.package(digest).ok_or_else(|| no_package(digest))
}

/// Gives a new preview, or an application that is published from an `original`, the access rules of its source.
fn inherit_access(state: &State, application: &mut Application, original: Option<ApplicationId>) {
    if application.current.is_some() || application.followed.is_some() || application.rules.access.is_private() {
        return;
    }

    let previewed = preview_source(state, application);
    if let Some(original) = original.and_then(|id| state.applications.get(&id)).or(previewed) {
        application.rules.access = original.rules.access.clone();
    }

    let repository = previewed.and_then(|previewed| previewed.repository.as_ref());
    application.rules.access.login |= repository.is_some_and(|repository| repository.has_private_previews);
}
