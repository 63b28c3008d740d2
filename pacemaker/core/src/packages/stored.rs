//! Packages: committed when a majority stores them, and deleted when nothing needs them.

use std::collections::BTreeSet;

use common::assignment::PackageReference;
use common::digest::Digest;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::backup_contents;
use crate::definition::deleted::deleted_packages;
use crate::limits::{PACKAGE_GRACE, PACKAGES_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::protection::budget;
use crate::records::applications::{PackageRecord, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// The most uploaders that are remembered for each package. Fewer users than this upload the same package by chance. A
/// forgotten user has to upload the package again.
const UPLOADERS_MAX: usize = 50;

/// Commits a package that a majority of the pacemakers has stored and verified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitPackage {
    /// The package.
    pub package: PackageReference,
}

impl LogCommand for CommitPackage {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Adds the package to the store, or renews its age. The command's author may then deploy the package.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let PackageReference { digest, size } = &self.package;
        let now = change.now();
        let records_uploaders = change.state.follows(ReplayRule::PackageUploaders);
        let packages = &mut change.state.packages;

        if let Some(existing) = packages.get(digest)
            && existing.size != *size
        {
            return Err(
                RejectionCode::Invalid.with(format!("package {digest} has {} bytes, not {size}", existing.size))
            );
        }
        if packages.len() >= PACKAGES_MAX && !packages.contains_key(digest) {
            return Err(
                RejectionCode::LimitExceeded.with(format!("the store has {PACKAGES_MAX} packages, which is the limit"))
            );
        }

        let record = packages.entry(digest.clone()).or_insert_with(|| PackageRecord {
            size: *size,
            committed: now,
            uploaders: Vec::new(),
            was_used: false,
            parts: Vec::new(),
        });
        record.committed = now;
        record.was_used = false;

        if records_uploaders && let Some(uploader) = change.author.clone() {
            record.uploaders.retain(|earlier| *earlier != uploader);
            record.uploaders.push(uploader);
            let surplus = record.uploaders.len().saturating_sub(UPLOADERS_MAX);
            record.uploaders.drain(..surplus);
        }

        Ok(Outcome::Done)
    }
}

/// Deletes packages that the leader's garbage collector found unused, except those that are needed by now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetPackages {
    /// The unused packages.
    pub digests: BTreeSet<Digest>,
}

impl LogCommand for ForgetPackages {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Keeps needed packages without reporting them, because a package that was unused when this was proposed may be
    /// needed by now.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let unused = unused_packages(change.state, now);
        let forgotten: BTreeSet<&Digest> = unused.intersection(&self.digests).collect();

        // The lists of an unused part are unused too, and must not outlive it.
        change.state.packages.retain(|digest, record| {
            !forgotten.contains(digest) && !record.parts.iter().any(|part| forgotten.contains(part))
        });
        Ok(Outcome::Done)
    }
}

/// Every package that a kept version needs, and their parts, which the garbage collector must keep.
///
/// A package that was just uploaded and not deployed yet is not among them.
pub fn referenced_packages(state: &State) -> BTreeSet<Digest> {
    let packages: BTreeSet<&Digest> = references(state).map(|package| &package.digest).collect();
    let parts = packages.iter().flat_map(|digest| state.parts_of(digest));
    let all: BTreeSet<&Digest> = parts.chain(packages.iter().copied()).collect();
    all.into_iter().cloned().collect()
}

/// Every reference to a package by a version, a backup, a deleted application or a point.
pub fn references(state: &State) -> impl Iterator<Item = &PackageReference> {
    state
        .all_versions()
        .flat_map(Version::packages)
        .chain(backup_contents(state))
        .chain(deleted_packages(state))
        .chain(budget::point_packages(state))
}

/// The packages that may be deleted: nothing needs them, and they were used before, or were committed longer ago
/// than [`PACKAGE_GRACE`].
pub fn unused_packages(state: &State, now: Timestamp) -> BTreeSet<Digest> {
    let referenced = referenced_packages(state);
    let is_expendable = |record: &PackageRecord| record.was_used || now.since(record.committed) > PACKAGE_GRACE;
    let awaited_parts: BTreeSet<&Digest> =
        state.packages.values().filter(|record| !is_expendable(record)).flat_map(|record| &record.parts).collect();

    state
        .packages
        .iter()
        .filter(|(digest, record)| {
            is_expendable(record) && !referenced.contains(*digest) && !awaited_parts.contains(*digest)
        })
        .map(|(digest, _)| digest.clone())
        .collect()
}
