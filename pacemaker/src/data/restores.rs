//! Restores: a backup is loaded next to the live data and checked, and then the two are swapped.
//!
//! ```text
//! load ─► RecordLoaded ─► swap ─► RecordBackup: the replaced data is a backup ─ a week ─► DeleteBackup ─► `Discards`
//! ```
//! A copy stops after the first step, and so does a restore that is incomplete. A test (`test_restore`) deletes what it
//! has loaded.
//!
//! Each step can be repeated, so that the next leader can take over. A managed PostgreSQL gets a server of its own
//! (`server_copies`). Other databases are swapped by their provider (`services::Transfer`), and directories by the client
//! inside the application.

use std::io;
use std::time::Duration;

use common::api::backups::BackupReason;
use common::assignment::{DISK_RESERVE_BYTES, Load, PackageReference};
use common::digest::Digest;
use common::id::{ApplicationId, ServiceName};
use common::server_copies::{CopyPurpose, FileSwap};
use common::size::ByteSize;
use futures_util::{StreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordIncompleteRestore};
use pacemaker_core::data::jobs::{self, DueOrder};
use pacemaker_core::data::lost_writes::has_number;
use pacemaker_core::data::moves;
use pacemaker_core::records::backups::orders::OrderKind;
use pacemaker_core::records::backups::{Backup, BackupLocation};
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::managed_servers::settings;

use super::gzip::compress;
use super::server_copies::WantedCopy;
use super::{Attempt, BackupRunner, StoredObject};
use crate::services::{ImportTarget, ServiceError, SideDatabase, Swap, Transfer, read_only};

/// The longest wait of an attempt until a running Redis has no memory limit. It normally takes less than a second.
const LIFT_TIMEOUT: Duration = Duration::from_secs(30);
/// Restored keys may exceed a memory limit by one part in this many. The keys of a full cache take a slightly different
/// amount of memory each time that they are loaded.
const MEMORY_TOLERANCE_PART: u64 = 10;

/// The disk space that a load into a live server leaves free: more than a server needs to keep accepting writes.
const LOAD_RESERVE_BYTES: u64 = 64 << 20;
/// The time between two looks at the reports of a node during a load.
const DISK_POLL_INTERVAL: Duration = Duration::from_millis(250);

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
    pub(super) async fn restore(&self, attempt: Attempt<'_>) -> Result<Option<StoredObject>, ServiceError> {
        let due = attempt.due;
        let transfer = Transfer::new(due.application, &due.service, &self.context)?;

        if let Some(backup) = due.order.source() {
            if !self.is_loaded(due) {
                transfer.admit().await?;
            }
            if !transfer.has_client() {
                self.wait_for_lifted_limit(due).await?;
            }
            if attempt.tried.is_empty() {
                for warning in backup.warnings() {
                    self.log(due, &format!("the backup has a warning: {}", warning.message)).await;
                }
            }
            if matches!(due.order.kind, OrderKind::Copy { .. }) {
                let size = self.load(attempt, &transfer, backup).await?;
                let size = size.or(backup.restored_size).unwrap_or(backup.content.size);
                return Ok(Some(replaced_object(size, due.order.order, false)));
            }
            if transfer.is_directory() {
                return Ok(self.restore_directory(attempt, backup).await?);
            }
        }

        let Some(swap) = self.prepare_swap(attempt, &transfer).await? else {
            return Ok(None);
        };
        let Swap { from, keep, is_part } = swap;
        let exchanged = match self.copy_host(due) {
            Some(host) => Box::pin(self.server_copies().swap_copy(due, host, FileSwap { from, keep })).await?,
            None => None,
        };
        let size = if exchanged.is_some() {
            exchanged
        } else {
            self.switch(due).await?;
            transfer.swap(swap).await?
        };

        let (application, service) = transfer.origin();
        if let Err(error) = read_only::update(&self.context, &ServiceReference { application, service }).await {
            // The data is live, and the next check of the database tries again.
            self.log(due, &format!("warning: could not update the read-only account: {error}")).await;
        }

        if transfer.has_client() {
            return Ok(size.map(|size| replaced_object(size, keep, is_part)));
        }

        // The replaced keys of a Redis are stored as a backup. In the Redis, they would take up memory for a week, and
        // the application could delete them.
        let replaced = transfer.export_replaced(keep);
        match self.store(due, compress(replaced)).await {
            Ok(stored) => Ok(Some(stored)),
            Err(error) => {
                tracing::warn!(
                    application = %due.application,
                    service = %due.service,
                    %error,
                    "could not store replaced keys as a backup; they stay in the Redis for a week"
                );
                Ok(Some(replaced_object(size.unwrap_or_default(), keep, is_part)))
            }
        }
    }

    /// Puts the data of an order next to the live database, unless it is already there, and returns the swap that makes
    /// it live. None if the order has neither a backup nor an import.
    async fn prepare_swap(&self, attempt: Attempt<'_>, transfer: &Transfer) -> io::Result<Option<Swap>> {
        let due = attempt.due;
        let keep = due.order.order;
        let Some(backup) = due.order.source() else {
            return Ok(due.order.import().map(|number| Swap {
                from: SideDatabase::Loaded(number),
                keep,
                is_part: true,
            }));
        };

        let swap = match backup.place {
            // This continues the restore that made the copy. If it fails, the next attempt finds what it left.
            BackupLocation::Beside { order, .. } if backup.copy.is_some() => {
                Swap { from: SideDatabase::Loaded(order), keep: order, is_part: false }
            }
            BackupLocation::Beside { order, is_part } => Swap { from: SideDatabase::Kept(order), keep, is_part },
            BackupLocation::Pacemakers
            | BackupLocation::Bucket { .. }
            | BackupLocation::Archive
            | BackupLocation::ArchiveOf(_)
            | BackupLocation::ServerOf(_) => {
                self.load(attempt, transfer, backup).await?;
                Swap { from: SideDatabase::Loaded(keep), keep, is_part: false }
            }
        };
        Ok(Some(swap))
    }

    /// Loads a backup next to the live data, unless an earlier attempt has done so. Returns its size if that is known.
    pub(super) async fn load(
        &self,
        attempt: Attempt<'_>,
        transfer: &Transfer,
        backup: &Backup,
    ) -> io::Result<Option<u64>> {
        let due = attempt.due;
        let Some(host) = self.copy_host(due) else {
            return Box::pin(self.load_in_place(attempt, transfer, backup)).await.map(|()| None);
        };
        if self.is_loaded(due) {
            return Ok(None);
        }

        let purpose = if due.order.replaces_data() { CopyPurpose::Swap } else { CopyPurpose::Inspection };
        let wanted = WantedCopy { host, source: backup, purpose, is_schema_only: false };
        Ok(Some(Box::pin(self.server_copies().make_copy(&attempt, wanted)).await?.bytes))
    }

    /// Loads a backup into the live server, or next to the live directory.
    async fn load_in_place(&self, attempt: Attempt<'_>, transfer: &Transfer, backup: &Backup) -> io::Result<()> {
        let due = attempt.due;
        let number = due.order.order;

        if !transfer.has_client() {
            self.check_capacity(&attempt, backup, RestoreResource::Memory).await?;
            let bytes = self.read(backup).await?;
            let target = match backup.occasion {
                Some(BackupReason::Upload) => ImportTarget::Uploaded(number),
                _ => ImportTarget::Loaded(number),
            };
            transfer.import(bytes, target).await?;
            return self.check_memory_limit(due, transfer).await;
        }

        if transfer.is_directory() {
            self.check_capacity(&attempt, backup, RestoreResource::Disk).await?;
            let args = ["load", "--keep", &number.to_string()];
            return self.watching_disk(due, self.feed_backup(attempt, &args, backup)).await.map(|_| ());
        }

        if self.is_loaded(due) {
            return Ok(());
        }
        let Some((database, bytes)) = self.prepare_database(&attempt, transfer, backup).await? else {
            return Ok(());
        };

        self.check_capacity(&attempt, backup, RestoreResource::Disk).await?;
        self.watching_disk(due, self.feed(attempt, &["restore", "--database", &database], bytes)).await.map(|_| ())
    }

    /// Ends a load before the disk of the live data is full, as far as the reports of its node show that in time.
    pub(super) async fn watching_disk<T>(
        &self,
        due: &DueOrder,
        load: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let shortage = async {
            let mut previous = None;
            loop {
                if let Some((Load { disk_available: free, .. }, name)) =
                    self.machine_of(due.application, &due.service).await
                {
                    // The next report may show the same growth again, and a load takes a moment to end.
                    let growth = previous.replace(free).map_or(0, |previous: u64| previous.saturating_sub(free));
                    if growth > 0 && free < growth.saturating_mul(2).saturating_add(LOAD_RESERVE_BYTES) {
                        return format!(
                            "the load was stopped, because {name} only has {} of disk space left",
                            ByteSize(free)
                        );
                    }
                }
                host::delay(DISK_POLL_INTERVAL).await;
            }
        };

        tokio::select! {
            loaded = Box::pin(load) => loaded,
            reason = shortage => Err(ServiceError::NoSpace(reason).into()),
        }
    }

    /// Resolves when the duty for settings has lifted the memory limit of a Redis, which it does for every restore.
    async fn wait_for_lifted_limit(&self, due: &DueOrder) -> Result<(), ServiceError> {
        let has_room =
            |state: &State| settings::has_room_for_restore(state, due.application, &due.service).then_some(());
        tokio::time::timeout(LIFT_TIMEOUT, self.context.replica.wait_for(has_room))
            .await
            .map_err(|_| ServiceError::NotReady("its server has not lifted its `maxmemory` yet".to_owned()))
    }

    /// Refuses loaded keys that do not fit into the memory limit, which applies again after the restore.
    async fn check_memory_limit(&self, due: &DueOrder, transfer: &Transfer) -> io::Result<()> {
        let Some(limit) = self.context.read(|state| settings::memory_limit(state, due.application, &due.service))
        else {
            return Ok(());
        };

        let needed = transfer.memory_of(SideDatabase::Loaded(due.order.order)).await?.unwrap_or_default();
        if needed <= limit + limit / MEMORY_TOLERANCE_PART {
            return Ok(());
        }

        let reason = format!(
            "the restored keys need {}, but the server's `maxmemory` is {}: raise it with `pm service set`",
            ByteSize(needed),
            ByteSize(limit)
        );
        Err(ServiceError::NoSpace(reason).into())
    }

    /// The client inside the application unpacks the files and swaps them. It prints the size of the replaced files
    /// that it keeps.
    async fn restore_directory(
        &self,
        Attempt { due, tried }: Attempt<'_>,
        backup: &Backup,
    ) -> io::Result<Option<StoredObject>> {
        let keep = due.order.order;
        let keep_argument = keep.to_string();
        let loaded_argument = match backup.place {
            BackupLocation::Beside { order, .. } => order.to_string(),
            _ => due.order.loaded_number().to_string(),
        };
        let parse_replaced = |output: Vec<u8>| {
            // The client prints no size if it keeps no files.
            let size = String::from_utf8_lossy(&output).trim().parse().ok();
            size.map(|size| replaced_object(size, keep, false))
        };

        if backup.is_stored() && !self.is_loaded(due) {
            self.check_capacity(&Attempt { due, tried }, backup, RestoreResource::Disk).await?;
            let args = ["load", "--keep", &loaded_argument];
            self.watching_disk(due, self.feed_backup(Attempt { due, tried }, &args, backup)).await?;
        }
        // The copy from a takeover may lack files. Adding them takes long and can fail, so the application still runs.
        if self.is_from_takeover(due, backup) && !self.is_loaded(due) {
            let args = ["load", "--with", &loaded_argument];
            self.run_task(Attempt { due, tried }, &args, stream::empty().boxed()).await?;
        }

        self.switch(due).await?;
        let args = ["swap", "--with", &loaded_argument, "--keep", &keep_argument];
        self.run_task(Attempt { due, tried }, &args, stream::empty().boxed()).await.map(parse_replaced)
    }

    fn is_from_takeover(&self, due: &DueOrder, backup: &Backup) -> bool {
        self.context.read(|state| {
            let owner = state.applications().get(&due.application);
            owner.is_some_and(|owner| owner.file_standby.losses.iter().any(|loss| has_number(backup, loss.number)))
        })
    }

    /// True if an earlier attempt has loaded all data.
    pub(super) fn is_loaded(&self, due: &DueOrder) -> bool {
        self.context.read(|state| {
            jobs::pending_order(state, due.application, &due.service, due.order.order)
                .is_some_and(|order| order.stage.is_some())
        })
    }

    /// Refuses a restore if the machine does not have enough room. Later attempts are not checked, because they would
    /// also count what the first attempt has loaded.
    pub(super) async fn check_capacity(
        &self,
        Attempt { due, tried }: &Attempt<'_>,
        backup: &Backup,
        resource: RestoreResource,
    ) -> Result<(), ServiceError> {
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
        Err(ServiceError::NoSpace(reason))
    }

    /// The load and the name of the machine that has a service's data. Nothing is known about the machines of servers
    /// that an administrator offers.
    pub(super) async fn machine_of(&self, application: ApplicationId, service: &ServiceName) -> Option<(Load, String)> {
        let reports = self.leader.local_reports().await.ok()?;
        let (node, name) = self.context.read(|state| moves::node_of_data(state, application, service))?;
        let load = reports.hearts.get(&node)?.report.load;
        (load.memory_total > 0).then_some((load, name))
    }

    /// Ends a restore that has loaded the rows, but not everything else. What it has loaded becomes a copy.
    pub(super) async fn record_incomplete(&self, due: &DueOrder, reason: String) {
        let command = RecordIncompleteRestore {
            application: due.application,
            service: due.service.clone(),
            order: due.order.order,
            reason,
        };
        self.propose_or_log(Command::RecordIncompleteRestore(command)).await;
    }

    /// Deletes databases next to the live one. Copies that are servers go first, which works without the live server.
    pub(super) async fn discard(&self, due: &DueOrder, databases: &[SideDatabase]) -> io::Result<()> {
        if let Some(host) = self.copy_host(due) {
            for copy in databases {
                self.server_copies().discard_copy(host, *copy).await?;
            }
        }

        let transfer = Transfer::new(due.application, &due.service, &self.context)?;
        for database in databases {
            transfer.discard(*database).await?;
        }
        Ok(())
    }

    /// Deletes what a failed restore or import has loaded. For directories, `Discards` does that.
    pub(super) async fn clean_up(&self, due: &DueOrder) {
        if !due.order.loads_backup() && !due.order.replaces_data() {
            return;
        }

        let deletion = async {
            for number in [due.order.order].into_iter().chain(due.order.import()) {
                self.discard(due, &[SideDatabase::Loaded(number)]).await?;
            }
            Ok::<(), io::Error>(())
        };

        if let Err(error) = deletion.await {
            tracing::info!(
                application = %due.application,
                service = %due.service,
                %error,
                "could not delete what a failed restore or import had loaded"
            );
        }
    }
}

/// The replaced data that an order has kept next to the live data.
fn replaced_object(size: u64, order: u64, is_part: bool) -> StoredObject {
    let digest = Digest::of(b"");
    StoredObject {
        repeats: None,
        content: PackageReference { digest, size },
        location: BackupLocation::Beside { order, is_part },
        restored_size: None,
        reading: None,
        packs: None,
    }
}
