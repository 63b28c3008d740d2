//! Makes room on a crowded disk by dropping the versions with the oldest packages, and then deleted
//! applications.

use std::collections::{BTreeMap, BTreeSet};

use common::api::VersionState;
use common::assignment::PackageReference;
use common::digest::Digest;
use common::id::{ApplicationId, ApplicationName, VersionNumber, WorkspaceId};
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::deploy::{is_last_user, is_removable};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::outcome::{Outcome, Rejection};
use crate::records::users::Scope;
use crate::state::State;
use crate::transition::Transition;

/// The packages that each application keeps in any case: one to run, and one to go back to.
const PACKAGES_KEPT: usize = 2;
/// Dropping a smaller package would cost a version, and make no room worth mentioning.
const WORTHWHILE_BYTES: u64 = 1 << 20;

/// Drops old versions of an application, except those that are needed by now. Versions that are still installed on
/// nodes are only deregistered, and can be dropped a moment later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropVersions {
    /// The application.
    pub application: ApplicationId,
    /// The versions, which share a package.
    pub versions: Vec<VersionNumber>,
}

impl LogCommand for DropVersions {
    const NEEDS: Option<Feature> = Some(Feature::PackageCleanup);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let application = state.applications.get(&self.application)?;
        let is_dropped = self
            .versions
            .iter()
            .filter_map(|number| application.versions.get(number))
            .all(|version| is_removable(application, version));
        let verb = if is_dropped { "dropped" } else { "deregistered" };
        let numbers: Vec<String> = self.versions.iter().map(ToString::to_string).collect();
        let text = format!("{verb} release {} to free disk space", numbers.join(", "));
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        let dispensable: Vec<(VersionNumber, bool)> = self
            .versions
            .iter()
            .filter_map(|number| application.versions.get(number))
            .filter(|version| is_dispensable(application, version))
            .map(|version| (version.number, is_removable(application, version)))
            .collect();

        if let Some(application) = change.application(self.application) {
            for (number, is_removable) in dispensable {
                if is_removable {
                    application.versions.remove(&number);
                } else if let Some(version) = application.versions.get_mut(&number)
                    && version.goal == VersionGoal::Registered
                {
                    version.goal = VersionGoal::Absent;
                    version.state = VersionState::Prepared;
                }
            }
        }

        change.release_claims(self.application);
        Ok(Outcome::Done)
    }
}

/// Forgets a deleted application before its week is over, so that its package can go. Its final backups stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetDeleted {
    /// The deleted application's workspace.
    pub workspace: WorkspaceId,
    /// The deleted application's name.
    pub name: ApplicationName,
    /// The end of the week for which the deleted application is kept. Distinguishes applications of the same name.
    pub expires: Timestamp,
}

impl LogCommand for ForgetDeleted {
    const NEEDS: Option<Feature> = Some(Feature::DeletedApplications);

    fn audit(&self, _: &State) -> Option<AuditMessage> {
        let text = format!("forgot the deleted application `{}` to free disk space", self.name);
        Some(AuditMessage::new(Scope::Workspace(self.workspace), text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let key = (self.workspace, &self.name, self.expires);
        change.state.deleted.retain(|deleted| (deleted.workspace, &deleted.name, deleted.expires) != key);
        Ok(Outcome::Done)
    }
}

/// True for a stopped version that neither a rollback, a job nor a backup needs.
fn is_dispensable(application: &Application, version: &Version) -> bool {
    let number = Some(version.number);
    application.busy_with().is_none()
        && application.runs.is_empty()
        && version.goal != VersionGoal::Running
        && version.number.0 != application.last_version
        && application.current != number
        && application.previous != number
        && !application.is_kept_for_point(version.number)
        && !is_last_user(application, version)
}

impl State {
    /// The versions whose packages free about `bytes`, the oldest first, and deleted applications if that is not
    /// enough. Packages that are about to be deleted anyway count as freed.
    pub fn packages_to_drop(&self, bytes: u64, now: Timestamp) -> (Vec<DropVersions>, Vec<ForgetDeleted>) {
        if bytes == 0 || !self.supports(Feature::PackageCleanup) {
            return (Vec::new(), Vec::new());
        }

        let mut freed = self
            .unused_packages(now)
            .iter()
            .filter_map(|digest| self.packages.get(digest))
            .fold(0, |sum: u64, record| sum.saturating_add(record.size));
        // True while too little has been freed. Each call counts `size` as freed.
        let mut is_needed = |size: u64| {
            let is_needed = freed < bytes;
            freed = freed.saturating_add(size);
            is_needed
        };

        let mut candidates: Vec<OldPackage> = self.applications.values().flat_map(old_packages).collect();
        candidates.sort_by_key(|package| package.last_deployed);
        let drop_commands = candidates
            .into_iter()
            .take_while(|package| is_needed(package.size))
            .map(|package| package.command)
            .collect();

        let in_use: BTreeSet<_> =
            self.all_versions().flat_map(Version::packages).map(|package| &package.digest).collect();
        let forget_commands = self
            .deleted
            .iter()
            .filter(|deleted| {
                let size = total_size(deleted.packages().filter(|package| !in_use.contains(&package.digest)));
                size >= WORTHWHILE_BYTES && is_needed(size)
            })
            .map(|deleted| ForgetDeleted {
                workspace: deleted.workspace,
                name: deleted.name.clone(),
                expires: deleted.expires,
            })
            .collect();

        (drop_commands, forget_commands)
    }
}

/// The bytes that packages take, each counted once.
fn total_size<'a>(packages: impl Iterator<Item = &'a PackageReference>) -> u64 {
    let sizes: BTreeMap<_, _> = packages.map(|package| (&package.digest, package.size)).collect();
    sizes.into_values().fold(0, u64::saturating_add)
}

/// A package that an application can do without.
struct OldPackage {
    last_deployed: Timestamp,
    size: u64,
    /// The command that drops the versions that use the package.
    command: DropVersions,
}

/// The packages that an application can do without, if they are large enough to be worth dropping.
fn old_packages(application: &Application) -> Vec<OldPackage> {
    let mut by_source: BTreeMap<&Digest, Vec<&Version>> = BTreeMap::new();
    for version in application.versions.values() {
        by_source.entry(&version.source.digest).or_default().push(version);
    }
    let mut groups: Vec<Vec<&Version>> = by_source.into_values().collect();
    groups.sort_by_key(|versions| versions.last().map(|version| version.number));

    // The newest packages are kept. So are the newest packages that have worked, because only they are a way back.
    let has_worked = |version: &&Version| !version.is_untried && version.auto_rollback_reason.is_none();
    let mut fallbacks = 0_usize;
    let mut packages = Vec::new();
    for (age, versions) in groups.into_iter().rev().enumerate() {
        let is_fallback = fallbacks < PACKAGES_KEPT && versions.iter().any(has_worked);
        fallbacks = fallbacks.saturating_add(usize::from(is_fallback));
        let is_old = age >= PACKAGES_KEPT && !is_fallback;
        if !is_old || !versions.iter().all(|version| is_dispensable(application, version)) {
            continue;
        }

        let size = total_size(versions.iter().flat_map(|version| version.own_packages()));
        if size >= WORTHWHILE_BYTES
            && let Some(newest) = versions.last()
        {
            let command = DropVersions {
                application: application.id,
                versions: versions.iter().map(|version| version.number).collect(),
            };
            packages.push(OldPackage { last_deployed: newest.created, size, command });
        }
    }

    packages
}
