//! The files of archives and the packs of backups that the leader is reading.
//!
//! A merge or an expiry may take a file out of the state at any time. Only the leader then deletes it, and a new leader
//! begins each recovery again. So this list need not be in the state.

use std::sync::{Arc, Weak};

use common::assignment::PackageReference;
use common::digest::Digest;
use pacemaker_core::records::backups::{Backup, BackupLocation};
use parking_lot::Mutex;

/// The files that must not be deleted yet; clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct FilesInUse(Arc<Mutex<Vec<Weak<[Backup]>>>>);

impl FilesInUse {
    /// Keeps files until the result is dropped.
    #[must_use]
    pub(crate) fn keep(&self, files: &[Backup]) -> Arc<[Backup]> {
        let files: Arc<[Backup]> = files.into();
        let mut lists = self.0.lock();
        lists.retain(|list| list.strong_count() > 0);
        lists.push(Arc::downgrade(&files));
        files
    }

    pub(super) fn has_package(&self, digest: &Digest) -> bool {
        self.has(|content, place| *place == BackupLocation::Pacemakers && content.digest == *digest)
    }

    pub(crate) fn has_object(&self, bucket: u32, key: &str) -> bool {
        let wanted = BackupLocation::Bucket { number: bucket, key: key.to_owned() };
        self.has(|_, place| *place == wanted)
    }

    fn has(&self, is_wanted: impl Fn(&PackageReference, &BackupLocation) -> bool) -> bool {
        let needs_it = |file: &Backup| file.objects().any(|(content, place)| is_wanted(content, place));
        self.0.lock().iter().filter_map(Weak::upgrade).any(|files| files.iter().any(&needs_it))
    }
}

#[cfg(test)]
mod tests {
    use common::file_backups::PackId;
    use common::time::Timestamp;
    use pacemaker_core::records::backups::packs::{PackedFiles, StoredPack};

    use super::*;

    #[test]
    fn files_are_in_use_until_their_last_reader_has_ended() {
        let digest = Digest::of(b"log");
        let content = PackageReference { digest: digest.clone(), size: 3 };
        let places = [BackupLocation::Pacemakers, BackupLocation::Bucket { number: 1, key: "log".to_owned() }];
        let files = places.map(|place| Backup::new(Timestamp(1), content.clone(), place));
        let in_use = FilesInUse::default();
        let recovery = in_use.keep(&files);
        let base = in_use.keep(&files);

        drop(recovery);
        assert!(in_use.has_package(&digest) && in_use.has_object(1, "log"));
        assert!(!in_use.has_package(&Digest::of(b"other")) && !in_use.has_object(2, "log"));

        drop(base);
        assert!(!in_use.has_package(&digest) && !in_use.has_object(1, "log"));
    }

    #[test]
    fn earlier_packs_are_in_use_while_a_backup_is_read() {
        let content = PackageReference { digest: Digest::of(b"pack"), size: 4 };
        let place = |key: &str| BackupLocation::Bucket { number: 1, key: key.to_owned() };
        let earlier = vec![StoredPack { id: PackId(1), content: content.clone(), place: place("earlier") }];
        let packs = Some(Box::new(PackedFiles { id: PackId(2), stored_bytes: 8, earlier }));
        let in_use = FilesInUse::default();

        let _download = in_use.keep(&[Backup { packs, ..Backup::new(Timestamp(1), content, place("own")) }]);

        assert!(in_use.has_object(1, "own") && in_use.has_object(1, "earlier"));
    }
}
