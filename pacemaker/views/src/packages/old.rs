//! Chooses what to drop from a crowded disk: the versions with the oldest packages, and then deleted applications.

use std::collections::BTreeMap;

use common::assignment::PackageReference;
use common::digest::Digest;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::{DropVersions, ForgetDeleted};
use pacemaker_core::packages::old::is_dispensable;
use pacemaker_core::packages::stored::unused_packages;
use pacemaker_core::records::applications::{Application, Version};

/// The packages that each application keeps in any case: one to run, and one to go back to.
const PACKAGES_KEPT: usize = 2;
/// Dropping a smaller package would cost a version, and make no room worth mentioning.
const WORTHWHILE_BYTES: u64 = 1 << 20;

/// The versions whose packages free about `bytes`, the oldest first, and deleted applications if that is not
/// enough. Packages that are about to be deleted anyway count as freed.
pub fn packages_to_drop(state: &State, bytes: u64, now: Timestamp) -> (Vec<DropVersions>, Vec<ForgetDeleted>) {
    if bytes == 0 {
        return (Vec::new(), Vec::new());
    }

    let mut freed = unused_packages(state, now)
        .iter()
        .filter(|digest| !digest.is_list())
        .filter_map(|digest| state.packages().get(digest))
        .fold(0, |sum: u64, record| sum.saturating_add(record.size));
    // True while too little has been freed. Each call counts `size` as freed.
    let mut is_needed = |size: u64| {
        let is_needed = freed < bytes;
        freed = freed.saturating_add(size);
        is_needed
    };

    let mut candidates: Vec<OldPackage> =
        state.applications().values().flat_map(|application| old_packages(state, application)).collect();
    candidates.sort_by_key(|package| package.last_deployed);
    let drop_commands =
        candidates.into_iter().take_while(|package| is_needed(package.size)).map(|package| package.command).collect();

    let in_use = archives(state, state.all_versions().flat_map(Version::packages));
    let forget_commands = state
        .deleted_applications()
        .iter()
        .filter(|deleted| {
            let size = size_without(&archives(state, deleted.packages()), &in_use);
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

/// The sizes of archives.
type Archives<'a> = BTreeMap<&'a Digest, u64>;

/// The archives that packages consist of.
fn archives<'a>(state: &'a State, packages: impl Iterator<Item = &'a PackageReference>) -> Archives<'a> {
    packages.flat_map(|package| state.archives_of(package)).collect()
}

/// The bytes of the `archives` that are not among the `remaining` ones.
fn size_without(archives: &Archives<'_>, remaining: &Archives<'_>) -> u64 {
    let freed = archives.iter().filter(|(digest, _)| !remaining.contains_key(*digest));
    freed.map(|(_, size)| *size).fold(0, u64::saturating_add)
}

/// A package that an application can do without.
struct OldPackage {
    last_deployed: Timestamp,
    /// The bytes that no newer package shares.
    size: u64,
    /// The command that drops the versions that use the package.
    command: DropVersions,
}

/// The packages that an application can do without, if they are large enough to be worth dropping.
fn old_packages(state: &State, application: &Application) -> Vec<OldPackage> {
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
    let mut kept = Archives::new();
    let mut newer = Archives::new();
    for (age, versions) in groups.into_iter().rev().enumerate() {
        let is_fallback = fallbacks < PACKAGES_KEPT && versions.iter().any(has_worked);
        fallbacks = fallbacks.saturating_add(usize::from(is_fallback));
        let is_old = age >= PACKAGES_KEPT && !is_fallback;

        let own = archives(state, versions.iter().flat_map(|version| version.own_packages()));
        let size = size_without(&own, &newer);
        newer.extend(&own);
        if !is_old || !versions.iter().all(|version| is_dispensable(application, version)) {
            kept.extend(own);
            continue;
        }

        // A part that old packages share is freed only when all of them are dropped.
        if size_without(&own, &kept) >= WORTHWHILE_BYTES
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
