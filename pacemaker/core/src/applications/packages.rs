//! Packages: committed when a majority stores them, and deleted when nothing needs them.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::PackageReference;
use common::digest::Digest;
use common::protocol::Feature;
use common::rights::UserRole;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::limits::{PACKAGE_GRACE, PACKAGES_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, PackageRecord, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::users::Scope;
use crate::state::State;
use crate::transition::Transition;
use crate::users::Holder;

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
    const NEEDS: Option<Feature> = None;

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Adds the package to the store, or renews its age. The command's author may then deploy the package.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let PackageReference { digest, size } = &self.package;
        let now = change.now();
        let records_uploaders = change.state.supports(Feature::PackageUploaders);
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
    const NEEDS: Option<Feature> = None;

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Keeps needed packages without reporting them, because a package that was unused when this was proposed may be
    /// needed by now.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        for digest in change.state.unused_packages(now) {
            if self.digests.contains(&digest) {
                change.state.packages.remove(&digest);
            }
        }
        Ok(Outcome::Done)
    }
}

/// The refusal for a package that does not exist, or that the user may not use.
pub fn no_package(digest: &Digest) -> Rejection {
    RejectionCode::PackageNotFound.with(format!("package {digest} is not in the store: upload it first"))
}

impl State {
    /// True if a user may deploy a package: they have uploaded it, or may read an application that has it.
    pub fn may_use_package(&self, holder: &Holder, digest: &Digest) -> bool {
        let may_read = |scope| self.allows(&holder.rights, UserRole::Developer, scope);
        // Older protocol versions do not record uploaders.
        if !self.supports(Feature::PackageUploaders) || may_read(Scope::Cluster) {
            return true;
        }

        let uses_package = |application: &Application| {
            application.versions.values().any(|version| {
                version.source.digest == *digest
                    || version.package.as_ref().is_some_and(|built| built.digest == *digest)
            })
        };
        let has_uploaded = self.packages.get(digest).is_some_and(|record| record.uploaders.contains(&holder.name));

        has_uploaded
            || self
                .applications
                .values()
                .any(|application| may_read(Scope::Application(application.id)) && uses_package(application))
    }

    /// True if the package was committed.
    pub fn has_package(&self, digest: &Digest) -> bool {
        self.packages.contains_key(digest)
    }

    /// Every package that a kept version needs, which the garbage collector must keep.
    ///
    /// A package that was just uploaded and not deployed yet is not among them.
    pub fn referenced_packages(&self) -> BTreeSet<Digest> {
        self.references().map(|package| package.digest.clone()).collect()
    }

    /// True if a kept version or a backup needs this package.
    pub fn is_referenced(&self, digest: &Digest) -> bool {
        self.references().any(|package| package.digest == *digest)
    }

    fn references(&self) -> impl Iterator<Item = &PackageReference> {
        self.all_versions()
            .flat_map(Version::packages)
            .chain(self.backup_contents())
            .chain(self.deleted_packages())
            .chain(self.point_packages())
    }

    /// Every committed package by digest.
    pub fn packages(&self) -> &BTreeMap<Digest, PackageRecord> {
        &self.packages
    }

    /// The packages that may be deleted: nothing needs them, and they were used before, or were committed longer ago
    /// than [`PACKAGE_GRACE`].
    pub fn unused_packages(&self, now: Timestamp) -> BTreeSet<Digest> {
        let referenced = self.referenced_packages();
        self.packages
            .iter()
            .filter(|(digest, record)| {
                let is_expendable = record.was_used || now.since(record.committed) > PACKAGE_GRACE;
                is_expendable && !referenced.contains(*digest)
            })
            .map(|(digest, _)| digest.clone())
            .collect()
    }

    pub(crate) fn package(&self, digest: &Digest) -> Option<PackageReference> {
        let record = self.packages.get(digest)?;
        Some(PackageReference { digest: digest.clone(), size: record.size })
    }
}
