//! Records the files that the bucket of an archive has lost, and notices when it has them again.

use std::future::ready;
use std::io;
use std::time::Duration;

use common::protocol::Feature;
use futures_util::TryStreamExt as _;
use host::Backoff;
use pacemaker_core::data::archives::ArchiveEvent;
use pacemaker_core::data::backups::nightly;
use pacemaker_core::records::backups::{Backup, BackupLocation};
use tokio::time::Instant;

use super::chain::{ServiceKey, archive_command};
use crate::data::BackupRunner;
use crate::data::bucket::is_lost;

/// The pauses between two looks at lost files. A look may download a whole base backup.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(15), Duration::from_hours(6));

/// When to look at the lost files of an archive again.
#[derive(Debug, Default)]
pub(super) struct LostFileChecks {
    count: u32,
    next: Option<Instant>,
}

impl BackupRunner {
    /// Ends a chain before a file that its bucket has lost, so that the next recovery stops there.
    pub(super) async fn record_if_lost(&self, file: Backup, error: &io::Error) {
        if !is_lost(error) || !matches!(file.place, BackupLocation::Bucket { .. }) {
            return;
        }

        let key = self.context.read(|state| {
            let (application, service, _) = nightly::all_backups(state)
                .find(|(.., backups)| backups.archive.files().any(|listed| *listed == file))?;
            state.supports(Feature::DamagedArchives).then(|| (application.id, service.clone()))
        });
        if let Some(key) = key {
            self.propose_or_log(archive_command(&key, ArchiveEvent::Damaged(file))).await;
        }
    }

    /// Reads the lost files if that is due, and records those that are whole again.
    pub(super) async fn check_lost_files(&self, key: &ServiceKey, checks: &mut LostFileChecks) {
        let lost: Vec<Backup> = self.archive(key).lost_files().cloned().collect();
        if lost.is_empty() {
            *checks = LostFileChecks::default();
            return;
        }
        if checks.next.is_some_and(|next| Instant::now() < next) {
            return;
        }

        checks.count = checks.count.saturating_add(1);
        checks.next = Some(Instant::now() + BACKOFF.wait_after(checks.count));
        for file in lost {
            if self.read_files(vec![file.clone()]).try_for_each(|_| ready(Ok(()))).await.is_ok() {
                self.propose_or_log(archive_command(key, ArchiveEvent::Repaired(file))).await;
            }
        }
    }
}
