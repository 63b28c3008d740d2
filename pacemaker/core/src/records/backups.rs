//! Backups of services, and the buckets that keep them.

pub mod archives;
pub mod orders;
pub mod packs;

use std::collections::{BTreeMap, BTreeSet};

use common::api::backups::{BackupReason, BackupSet, BackupWarning, FileConsistency, TestRestore};
use common::api::services::{BackupPlan, BackupView, CopyView, EndedOrder};
use common::assignment::PackageReference;
use common::id::{ApplicationName, NodeId, PluginName, ServiceName, WorkspaceId};
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::records::backups::archives::Archive;
use crate::records::backups::orders::BackupOrder;
use crate::records::backups::packs::{PackedFiles, StoredPack};
use crate::records::services::ServiceReference;
use crate::records::settings::Sealed;

/// The author of the backups that are made for points to return to.
pub const POINT_AUTHOR: &str = "pm protect";

/// The backups of a service.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backups {
    /// The number of the last backup.
    pub last: u64,
    /// All backups, oldest first.
    pub kept: Vec<Backup>,
    /// The schedule that a user has set, instead of the nightly backups.
    pub plan: Option<BackupPlan>,
    /// True if a user has turned scheduled backups off, including the nightly ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_off: bool,
    /// The last test restore.
    pub tested: Option<TestRestore>,
    /// The last full test restore that succeeded.
    pub proven: Option<TestRestore>,
    /// The archived log of a managed PostgreSQL server.
    #[serde(default, skip_serializing_if = "Archive::is_blank")]
    pub archive: Archive,
    /// The number of the last order.
    pub orders: u64,
    /// The present order, if any.
    pub wanted: Option<BackupOrder>,
    /// The outcome of the last order.
    pub ended: Option<EndedOrder>,
    /// When and why the last backup failed, until one succeeds. Restores and moves replace `ended`, but not this.
    pub failure: Option<(Timestamp, String)>,
    /// Data next to the live data that must be deleted, by the orders that put it there.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub discarded: BTreeSet<u64>,
    /// True while its application is protected, so that no limit drops anything from the last week.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_protected: bool,
    /// The last time that a restore or an upgrade replaced the live data. No new point may use an earlier backup.
    pub replaced_at: Option<Timestamp>,
    /// The last restore that replaced the live data.
    pub last_restore: Option<LastRestore>,
    /// The last time that a user gave up the lost data. Earlier backups do not protect what was written since.
    pub emptied_at: Option<Timestamp>,
    /// True if the leader has found that the server lacks the database.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_dropped: bool,
    /// The backup from before the last series of failed release commands. Further attempts do not displace it.
    pub before_failed_release: Option<u64>,
}

/// When the live data was replaced, and by data of which time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastRestore {
    /// The time of the restore.
    pub at: Timestamp,
    /// The time of the restored data.
    pub data_time: Timestamp,
}

impl Backups {
    /// The ordinary backups, oldest first: everything except what is only kept for a week.
    pub fn ordinary_backups(&self) -> impl DoubleEndedIterator<Item = &Backup> {
        self.kept.iter().filter(|backup| backup.expires.is_none())
    }

    /// Backups, newest first, and then what is only kept for a week.
    pub fn by_preference(&self) -> impl Iterator<Item = &Backup> {
        let temporary = self.kept.iter().rev().filter(|backup| backup.expires.is_some());
        self.ordinary_backups().rev().chain(temporary)
    }

    /// The first backup before release commands that was completed at this time or later.
    pub fn release_backup_since(&self, since: Timestamp) -> Option<&Backup> {
        self.kept.iter().find(|backup| backup.occasion == Some(BackupReason::Release) && backup.at >= since)
    }

    /// Numbers a backup, and adds it.
    pub(crate) fn add(&mut self, backup: Backup) {
        self.last = self.last.saturating_add(1);

        // Only a backup that is older than the order that adds it, such as an adopted object, can precede others.
        let is_older = self.ended.as_ref().is_some_and(|ended| backup.at < ended.at);
        let newer = self.kept.iter().rev().take_while(|other| is_older && backup.at < other.at);
        let position = self.kept.len().saturating_sub(newer.count());
        let number = self.last;
        self.kept.insert(position, Backup { number, ..backup });
    }

    /// The last test, if it failed.
    pub fn failed_test(&self) -> Option<&TestRestore> {
        self.tested.as_ref().filter(|test| test.failure.is_some())
    }

    /// The number of the last backup that passed a full test.
    pub fn last_good(&self) -> Option<u64> {
        self.proven.as_ref().map(|test| test.backup)
    }

    /// The last backup from before a file was damaged or became unreadable.
    pub fn last_sound(&self, file: &str) -> Option<&Backup> {
        self.ordinary_backups().rfind(|backup| !backup.may_lack(file))
    }

    /// The numbers of the last sound backups of the files that may be bad in `newest`. It need not name them: a file
    /// can disappear in a list that is too long, or in a directory that has become unreadable.
    pub(crate) fn sound_before(&self, newest: &Backup) -> BTreeSet<u64> {
        let files = self.kept.iter().flat_map(Backup::warnings).filter_map(|warning| warning.file.as_deref());
        let sound = files.filter(|file| newest.may_lack(file)).filter_map(|file| self.last_sound(file));
        sound.map(|backup| backup.number).collect()
    }

    /// The numbers of the backups that no limit may drop: the last one that passed a full test, and the last sound one
    /// for each file that is bad in the newest backup.
    pub fn irreplaceable(&self) -> BTreeSet<u64> {
        let sound = self.ordinary_backups().next_back().map(|newest| self.sound_before(newest));
        sound.into_iter().flatten().chain(self.last_good()).collect()
    }
}

/// The schedule on which the cluster proves that an application starts from its backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProofSchedule {
    /// The time between two proofs.
    pub every: Span,
    /// When the schedule was turned on. No proof was due before.
    pub since: Timestamp,
}

/// The data of a service at some time.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The number that users see.
    pub number: u64,
    /// When it was complete.
    pub at: Timestamp,
    /// The backup's bytes. For data next to the live data, only the size is meaningful.
    pub content: PackageReference,
    /// Where the bytes are.
    #[serde(default)]
    pub place: BackupLocation,
    /// The user or token that requested it. None if a schedule did.
    #[serde(rename = "by")]
    pub requested_by: Option<String>,
    /// The size of the service's data when the backup was made, if known. A restore needs as much space.
    pub restored_size: Option<u64>,
    /// When the backup is deleted, if it is replaced data, a copy, or has an `occasion`.
    pub expires: Option<Timestamp>,
    /// Why the backup was made, if it is only kept for a week.
    pub occasion: Option<BackupReason>,
    /// The backup's name, if it is a restored copy next to the live data.
    pub copy: Option<ServiceName>,
    /// The time and consistency of its data.
    pub reading: Option<Box<BackupReadInfo>>,
    /// The set that it belongs to.
    pub set: Option<BackupSet>,
    /// The former primary on which it stayed at a takeover, until that machine is back.
    pub left_on: Option<NodeId>,
    /// Set if `content` is a pack, which has only the files that had changed.
    pub packs: Option<Box<PackedFiles>>,
}

/// When and how the data of a backup was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupReadInfo {
    /// The backup has everything that was written before this time.
    pub began: Timestamp,
    /// The consistency of the files. Only set for the backup of a directory.
    pub consistency: Option<FileConsistency>,
    /// The ways in which the backup differs from the data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<BackupWarning>,
}

impl BackupReadInfo {
    /// The record of data from this time, if no backup has read that data.
    pub fn dated(began: Timestamp) -> Box<Self> {
        Box::new(Self { began, consistency: None, warnings: Vec::new() })
    }
}

impl Backup {
    /// The consistency of the backup's files, if it has any.
    pub fn consistency(&self) -> Option<&FileConsistency> {
        self.reading.as_ref()?.consistency.as_ref()
    }

    /// The ways in which the backup differs from the data.
    pub fn warnings(&self) -> &[BackupWarning] {
        self.reading.as_ref().map(|reading| reading.warnings.as_slice()).unwrap_or_default()
    }

    /// True if the backup may have no sound version of a file.
    fn may_lack(&self, file: &str) -> bool {
        self.warnings().iter().any(|warning| warning.may_concern(file))
    }

    /// The time of its data. A large backup is complete much later.
    pub fn data_time(&self) -> Timestamp {
        self.reading.as_ref().map_or(self.at, |reading| reading.began)
    }

    /// The compressed size of all its data, including what it shares with other backups.
    pub fn size(&self) -> u64 {
        self.packs.as_ref().map_or(self.content.size, |packs| packs.stored_bytes)
    }

    /// The stored objects that a restore needs: its own, and the packs that it shares with other backups.
    pub fn objects(&self) -> impl Iterator<Item = (&PackageReference, &BackupLocation)> {
        let earlier = self.packs.iter().flat_map(|packs| &packs.earlier);
        [(&self.content, &self.place)].into_iter().chain(earlier.map(|pack| (&pack.content, &pack.place)))
    }

    /// Its own pack and the earlier packs. Empty if it is a whole archive or a dump.
    pub fn all_packs(&self) -> Vec<StoredPack> {
        let Some(packs) = &self.packs else { return Vec::new() };
        let own = StoredPack { id: packs.id, content: self.content.clone(), place: self.place.clone() };
        packs.earlier.iter().cloned().chain([own]).collect()
    }

    /// A backup that has no number yet.
    pub fn new(at: Timestamp, content: PackageReference, location: BackupLocation) -> Self {
        Self {
            number: 0,
            at,
            content,
            place: location,
            requested_by: None,
            restored_size: None,
            expires: None,
            occasion: None,
            copy: None,
            reading: None,
            set: None,
            left_on: None,
            packs: None,
        }
    }

    /// The source of a restore that reads an archive or a server.
    pub fn unlisted(at: Timestamp, location: BackupLocation) -> Self {
        Self::new(at, PackageReference::empty(), location)
    }

    /// True for data that a restore, an import or a takeover has replaced.
    pub const fn is_replaced_data(&self) -> bool {
        self.expires.is_some() && self.occasion.is_none() && self.copy.is_none()
    }

    /// False for replaced data and for copies, which are only restored on request. They are often empty or incomplete.
    pub const fn may_be_latest(&self) -> bool {
        !self.is_replaced_data() && self.copy.is_none()
    }

    /// True if the backup is somewhere else than the live data of its service.
    pub fn outlives_live_data(&self) -> bool {
        self.is_stored() || self.left_on.is_some()
    }

    /// True if it was written to a file, and so outlives the machine of its service.
    pub fn is_stored(&self) -> bool {
        !matches!(self.place, BackupLocation::Beside { .. })
    }

    /// The backup as the API shows it, without its location.
    pub fn view(&self) -> BackupView {
        let is_before_release = self.occasion == Some(BackupReason::Release);
        BackupView {
            number: self.number,
            at: self.at,
            size: self.size(),
            by: self.requested_by.clone(),
            expires: self.expires,
            // Upgrade from format 7: its `pm` cannot read an application that has an unknown occasion.
            occasion: if is_before_release { Some(BackupReason::Import) } else { self.occasion },
            is_before_release,
            set: self.set,
            consistency: self.consistency().cloned(),
            warnings: self.warnings().to_vec(),
            copy: match (&self.copy, &self.place) {
                (Some(name), BackupLocation::Beside { order, .. }) => {
                    Some(CopyView { name: name.clone(), order: *order })
                }
                _ => None,
            },
            data_at: Some(self.data_time()).filter(|at| *at != self.at),
            location: None,
        }
    }
}

/// A backup of a deleted service. A new service with the same names gets it back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalBackup {
    /// The workspace of the application.
    pub workspace: WorkspaceId,
    /// The application that had the service.
    pub application: ApplicationName,
    /// The name of the service.
    pub service: ServiceName,
    /// The service's kind. None if its offer was already gone.
    pub kind: Option<PluginName>,
    /// The backup.
    pub backup: Backup,
}

/// Where a backup is kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupLocation {
    /// By the pacemakers, as a package.
    #[default]
    Pacemakers,
    /// In a bucket.
    Bucket {
        /// The number of the bucket.
        number: u32,
        /// The name of the object.
        key: String,
    },
    /// Next to the live data, as a renamed database or directory. It is lost if the machine is.
    Beside {
        /// The order that put it there.
        order: u64,
        /// True if an import replaced it: it has only the tables that the import named.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_part: bool,
    },
    /// Nowhere yet: the service's archive is replayed up to its time. Only the source of a restore is here.
    Archive,
    /// Like `Archive`, for the archive of another service.
    ArchiveOf(ServiceReference),
    /// Nowhere yet: it is copied from the running PostgreSQL of another service. Only the source of a restore is here.
    ServerOf(ServiceReference),
}

impl BackupLocation {
    /// True for the source of a restore that is read from an archive or a server, and so is not listed as a backup.
    pub const fn is_unlisted(&self) -> bool {
        matches!(self, Self::Archive | Self::ArchiveOf(_) | Self::ServerOf(_))
    }
}

/// The buckets that have backups, and the bucket for new backups. A replaced bucket is remembered until it is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Buckets {
    /// The number of the last bucket.
    pub last: u32,
    /// By number.
    pub known: BTreeMap<u32, Bucket>,
    /// None if pacemakers keep new backups.
    pub current: Option<u32>,
    /// Every object that the cluster has written and not deleted yet, by bucket, from the third protocol version on.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub objects: BTreeMap<u32, BTreeSet<String>>,
    /// True if new objects are encrypted. It stays true if the cluster gets another bucket.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_encrypted: bool,
}

impl Buckets {
    /// True if there has never been a bucket.
    pub fn is_empty(&self) -> bool {
        self.last == 0
    }
}

/// A bucket and its credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    /// `s3://bucket/prefix`.
    pub url: String,
    /// The address of the server, unless it is Amazon's.
    pub endpoint: Option<String>,
    /// The bucket's region.
    pub region: Option<String>,
    /// The ID of the access key.
    pub access_key: String,
    /// The secret access key.
    pub secret: Sealed,
    /// True if it keeps deleted objects as old versions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_versions: bool,
}

/// An object that belongs to no backup yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnknownObject {
    /// The location of the object.
    pub place: BackupLocation,
    /// When it was written.
    pub at: Timestamp,
}

/// The record of an application's last set of backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastSet {
    /// The highest number of a set.
    pub number: u64,
    /// The services of the set that was last made or restored.
    pub services: Vec<ServiceName>,
}
