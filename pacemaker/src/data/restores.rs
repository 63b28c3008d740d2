//! Restores: a backup is loaded next to the live data and checked, and then the two are swapped.
//!
//! ```text
//! load ─► NoteLoaded ─► swap ─► NoteBackup: the replaced data is one more backup ─ a week ─► DeleteBackup ─► `Discards`
//! ```
//! A copy stops after the first step, and a test (`test_restore`) deletes what it has loaded.
//!
//! Each step can be repeated, so that the next leader can take over. Databases are swapped by their provider
//! (`services::Transfer`), directories by the client inside the application.

use std::io;

use common::api::backups::BackupReason;
use common::assignment::{DISK_RESERVE_BYTES, Load, PackageReference};
use common::digest::Digest;
use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use common::size::ByteSize;
use futures_util::{StreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::data::DueBackup;
use pacemaker_core::records::backups::orders::OrderKind;
use pacemaker_core::records::backups::{Backup, BackupLocation};

use super::gzip::compress;
use super::{Attempt, BackupRunner, StoredObject};
use crate::services::{ImportTarget, SideDatabase, Swap, Transfer};

/// The resource that a restore needs on a machine.
#[derive(Clone, Copy)]
pub(super) enum RestoreResource {
    Disk,
    /// Twice the size: a server also logs what it loads, and no user watches a test.
    DiskForTest,
    Memory,
}

impl BackupRunner {
    /// Makes a backup or an import live. Returns where the replaced data is kept, if there was any.
    pub(super) async fn restore(&self, (due, tried): Attempt<'_>) -> io::Result<Option<StoredObject>> {
        let (mut keep, backup) = (due.order.order, due.order.source());
        let transfer = Transfer::new(due.application, &due.service, &self.context)?;
        let keeps_replaced = self.supports(Feature::ReplacedData);
        if backup.is_some() && !self.is_loaded(due) {
            transfer.admit().await?;
        }
        if let Some(backup) = backup.filter(|_| !keeps_replaced && transfer.has_client()) {
            self.feed_backup((due, tried), &["restore"], backup).await?;
            return Ok(None);
        }
        if let Some(backup) = backup
            && matches!(due.order.kind, OrderKind::Copy { .. })
        {
            self.load((due, tried), &transfer, backup).await?;
            let size = backup.restored_size.unwrap_or(backup.content.size);
            return Ok(Some(replaced_object(size, keep, false)));
        }
        if let Some(backup) = backup.filter(|_| transfer.is_directory()) {
            return self.restore_directory((due, tried), backup).await;
        }
        let (from, is_part) = match (backup, due.order.import()) {
            (Some(backup), _) => match backup.place {
                BackupLocation::Beside { order, .. } if backup.copy.is_some() => {
                    // This continues the restore that made the copy. If it fails, the next attempt finds what it left.
                    keep = order;
                    (SideDatabase::Loaded(order), false)
                }
                BackupLocation::Beside { order, is_part } => (SideDatabase::Kept(order), is_part),
                BackupLocation::Pacemakers | BackupLocation::Bucket { .. } | BackupLocation::Archive => {
                    self.load((due, tried), &transfer, backup).await?;
                    (SideDatabase::Loaded(keep), false)
                }
            },
            (None, Some(number)) => (SideDatabase::Loaded(number), true),
            (None, None) => return Ok(None),
        };
        let swap = Swap { from, keep, is_part };
        self.switch(due).await?;
        let size = transfer.swap(swap).await?;
        if !keeps_replaced {
            transfer.discard(SideDatabase::Kept(keep)).await?;
            return Ok(None);
        }
        if transfer.has_client() {
            return Ok(size.map(|size| replaced_object(size, keep, is_part)));
        }
        // Otherwise, it would take up memory for a week, and the application could delete it.
        let replaced = transfer.export(Some(SideDatabase::Kept(keep))).await?;
        let stored = self.store(due, compress(replaced)).await;
        Ok(Some(stored.unwrap_or_else(|error| {
            let (application, service) = (due.application, &due.service);
            tracing::warn!(%application, %service, %error, "could not store replaced keys as a backup; they stay in the Redis for a week");
            replaced_object(size.unwrap_or_default(), keep, is_part)
        })))
    }

    /// Loads a backup next to the live data, unless an earlier attempt has done so.
    pub(super) async fn load(&self, attempt: Attempt<'_>, transfer: &Transfer, backup: &Backup) -> io::Result<()> {
        let number = attempt.0.order.order;
        if !transfer.has_client() {
            self.check_capacity(&attempt, backup, RestoreResource::Memory).await?;
            let bytes = self.read(backup).await?;
            let target = match backup.occasion {
                Some(BackupReason::Upload) => ImportTarget::Uploaded(number),
                _ => ImportTarget::Loaded(number),
            };
            return transfer.import(bytes, target).await;
        }
        if transfer.is_directory() {
            self.check_capacity(&attempt, backup, RestoreResource::Disk).await?;
            let args = ["load", "--keep", &number.to_string()];
            return self.feed_backup(attempt, &args, backup).await.map(|_| ());
        }
        if self.is_loaded(attempt.0) {
            return Ok(());
        }
        let Some((database, bytes)) = self.prepare_database(&attempt, transfer, backup).await? else {
            return Ok(());
        };
        self.check_capacity(&attempt, backup, RestoreResource::Disk).await?;
        self.feed(attempt, &["restore", "--database", &database], bytes).await.map(|_| ())
    }

    /// The client inside the application unpacks the files and swaps them. It prints the size of the replaced files
    /// that it keeps.
    async fn restore_directory(&self, (due, tried): Attempt<'_>, backup: &Backup) -> io::Result<Option<StoredObject>> {
        let keep = due.order.order;
        let loaded =
            if let BackupLocation::Beside { order, .. } = backup.place { order } else { due.order.loaded_number() };
        let (number, loaded) = (keep.to_string(), loaded.to_string());
        let replaced = |output: Vec<u8>| {
            let size = String::from_utf8_lossy(&output).trim().parse().ok();
            size.map(|size| replaced_object(size, keep, false))
        };
        if backup.is_stored() && !self.is_loaded(due) {
            self.check_capacity(&(due, tried), backup, RestoreResource::Disk).await?;
            if !self.supports(Feature::DataJobs) {
                return self.feed_backup((due, tried), &["restore", "--keep", &number], backup).await.map(replaced);
            }
            self.feed_backup((due, tried), &["load", "--keep", &loaded], backup).await?;
        }
        self.switch(due).await?;
        let args = ["swap", "--with", &loaded, "--keep", &number];
        self.run_task((due, tried), &args, stream::empty().boxed()).await.map(replaced)
    }

    /// True if an earlier attempt has loaded all data.
    fn is_loaded(&self, due: &DueBackup) -> bool {
        self.context.read(|state| {
            state
                .pending_order(due.application, &due.service, due.order.order)
                .is_some_and(|order| order.stage.is_some())
        })
    }

    /// Refuses a restore if the machine does not have enough room. Later attempts are not checked, because they would
    /// also count what the first one has loaded.
    pub(super) async fn check_capacity(
        &self,
        (due, tried): &Attempt<'_>,
        backup: &Backup,
        resource: RestoreResource,
    ) -> io::Result<()> {
        if !tried.is_empty() {
            return Ok(());
        }
        let Some((load, name)) = self.machine_of(due.application, &due.service).await else {
            return Ok(());
        };
        let (free, label) = match resource {
            RestoreResource::Disk | RestoreResource::DiskForTest => (load.disk_available, "disk space"),
            RestoreResource::Memory => (load.memory_available, "memory"),
        };
        let size = backup.restored_size.unwrap_or(backup.content.size);
        let needed = match resource {
            RestoreResource::DiskForTest => size.saturating_mul(2),
            RestoreResource::Disk | RestoreResource::Memory => size,
        };
        if free >= needed.saturating_add(DISK_RESERVE_BYTES) {
            return Ok(());
        }
        let reason = format!(
            "the restored data needs {} next to the live data, but {name} only has {} of {label} free: \
             free some, or delete what an earlier restore replaced (`pm service backup --delete`)",
            ByteSize(needed),
            ByteSize(free)
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, reason))
    }

    /// The load and the name of the machine that has a service's data. Nothing is known about those of servers that an
    /// administrator offers.
    pub(super) async fn machine_of(&self, application: ApplicationId, service: &ServiceName) -> Option<(Load, String)> {
        let reports = self.leader.local_reports().await.ok()?;
        let find = |state: &State| state.node_of_data(application, service);
        let (node, name) = self.context.read(find)?;
        let load = reports.hearts.get(&node)?.report.load;
        (load.memory_total > 0).then_some((load, name))
    }

    /// Deletes what a failed restore or import has loaded. For directories, `Discards` does that.
    pub(super) async fn clean_up(&self, due: &DueBackup) {
        if !due.order.loads_backup() && !due.order.replaces_data() {
            return;
        }
        let deleted = async {
            let transfer = Transfer::new(due.application, &due.service, &self.context)?;
            for number in [due.order.order].into_iter().chain(due.order.import()) {
                transfer.discard(SideDatabase::Loaded(number)).await?;
            }
            Ok::<(), io::Error>(())
        };
        if let Err(error) = deleted.await {
            let (application, service) = (due.application, &due.service);
            tracing::info!(%application, %service, %error, "could not delete what a failed restore or import had loaded");
        }
    }
}

/// The replaced data that an order has kept next to the live data.
fn replaced_object(size: u64, order: u64, is_part: bool) -> StoredObject {
    let digest = Digest::of(b"");
    StoredObject {
        content: PackageReference { digest, size },
        location: BackupLocation::Beside { order, is_part },
        restored_size: None,
        reading: None,
    }
}
