//! Adds the log of a server to the newest chain of its archive, and stores and reads the files of chains.

use std::future::ready;
use std::io;
use std::sync::Arc;

use common::api::backups::BackupReason;
use common::id::{ApplicationId, ServiceName};
use common::time::Timestamp;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordArchive, RecordBackup};
use pacemaker_core::data::archives::ArchiveEvent;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::copies;
use pacemaker_core::records::backups::Backup;
use pacemaker_core::records::backups::archives::{Archive, Chain, LogHead, unpacked_log_bytes};
use pacemaker_core::records::backups::orders::{BackupOrder, OrderKind};
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::data::archives::plans::{archived_bytes, files_to_merge, is_full};
use pacemaker_views::data::backups::nightly::NO_SPACE;

use crate::data::BackupRunner;
use crate::data::gzip::compress;
use crate::services::{Content, LogState, ServiceError, Transfer, WalReader};

/// The most log in one file, which must fit into a package together with the files that it merges.
const FILE_LOG_BYTES: u64 = 256 << 20;
/// Write-ahead log without transactions, such as a vacuum writes, is archived once it reaches the size of a segment.
const IDLE_LOG_BYTES: u64 = 16 << 20;

/// The application that owns a service, and the service.
pub(super) type ServiceKey = (ApplicationId, ServiceName);

impl BackupRunner {
    /// Continues the newest chain if the database has changed, or if the chain does not reach `time` yet. Ends the
    /// chain if the server cannot continue it.
    pub(crate) async fn extend(&self, key: &ServiceKey, reader: &WalReader, time: Option<Timestamp>) -> io::Result<()> {
        self.follow_primary(key, reader).await?;

        let archive = self.archive(key);
        let Some((head, chain)) = archive.head.as_ref().zip(archive.chains.last()) else {
            return Ok(());
        };
        if head.lineage != reader.lineage {
            return Err(io::Error::other("its primary has just changed"));
        }

        let current = reader.read_state().await?;
        let archived = LogState { at: chain.until(), transactions: head.transactions, position: head.position };
        if current.position < head.position || reader.head(archived).await?.as_ref() != Some(head) {
            return self.record_event(key, ArchiveEvent::Gap).await;
        }

        let is_idle = current.transactions == head.transactions && current.position - head.position < IDLE_LOG_BYTES;
        if is_idle && time.is_none_or(|time| time <= chain.until()) {
            return Ok(());
        }

        let end = reader.commit_marker().await?;
        while self.append(key, reader, end).await? {}
        Ok(())
    }

    /// Archives the log up to a time that has passed.
    pub(crate) async fn archive_until(&self, key: &ServiceKey, time: Timestamp) -> io::Result<()> {
        if self.archive(key).head.is_none() {
            return Ok(());
        }
        self.extend(key, &self.wal_reader(key).await?, Some(time)).await
    }

    /// The files that recover a time. The live server is only needed for a time that is not archived yet.
    pub(in crate::data) async fn chain_to(&self, service: &ServiceReference, time: Timestamp) -> io::Result<Chain> {
        let key = (service.application, service.service.clone());
        if self.archive(&key).chain_to(time).is_none() {
            self.archive_until(&key, time)
                .await
                .map_err(|error| io::Error::other(format!("could not archive the log up to that time: {error}")))?;
        }
        self.archive(&key).chain_to(time).ok_or_else(|| {
            io::Error::other("the archive ends before that time: `pm service show` lists the times that it has")
        })
    }

    /// Archives everything that a server has committed, and returns the chain that has it. None if archiving is off,
    /// or fails.
    pub(in crate::data) async fn chain_to_present(&self, service: &ServiceReference) -> Option<Chain> {
        let key = (service.application, service.service.clone());
        // The server's clock may differ from ours, so only a time that no chain reaches is sure to add its last log.
        if let Err(error) = self.archive_until(&key, Timestamp(u64::MAX)).await {
            tracing::info!(application = %key.0, service = %key.1, %error, "could not archive the log for a copy");
            return None;
        }

        let mut archive = self.archive(&key);
        archive.head.and_then(|_| archive.chains.pop())
    }

    /// Moves the head of the newest chain to the timeline of a new primary. Ends the chain if that is impossible.
    async fn follow_primary(&self, key: &ServiceKey, reader: &WalReader) -> io::Result<()> {
        let archive = self.archive(key);
        let old_head = archive.head.filter(|head| head.lineage != reader.lineage);
        let Some((after, chain)) = old_head.zip(archive.chains.last()) else {
            return Ok(());
        };

        let Some(fork) = reader.fork_from(&after.lineage) else {
            return self.record_event(key, ArchiveEvent::Ended).await;
        };

        // What the old primary wrote after the fork was never acknowledged.
        let state = LogState { at: chain.until(), transactions: 0, position: after.position.min(fork) };
        let Some(head) = reader.head(state).await?.filter(|head| fork < after.position || head.tail == after.tail)
        else {
            return self.record_event(key, ArchiveEvent::Gap).await;
        };

        let file = self.store_file(key, compress(reader.timeline_switch(state.position)), state.at).await?;
        self.record_event(key, ArchiveEvent::Log { after, file, merges: false, head }).await
    }

    /// Stores the next file of the log up to `end`. Returns false if there was nothing left to store.
    async fn append(&self, key: &ServiceKey, reader: &WalReader, end: LogState) -> io::Result<bool> {
        let archive = self.archive(key);
        let is_behind = |head: &LogHead| head.lineage == reader.lineage && head.position < end.position;
        let Some((after, chain)) = archive.head.clone().filter(is_behind).zip(archive.chains.last()) else {
            return Ok(false);
        };
        if is_full(&archive) {
            return Err(io::Error::other("the archive is full until a base backup succeeds"));
        }
        self.check_archive_space().await?;

        let file_end = after.position + FILE_LOG_BYTES;
        let state = if file_end < end.position {
            LogState { at: chain.until(), transactions: 0, position: file_end }
        } else {
            end
        };
        let head = head_at(reader, state).await?;

        let merged = files_to_merge(&archive).to_vec();
        let merges = !merged.is_empty();
        // The trailer of gzip only has the size of the last part.
        let unpacked: u64 = merged.iter().map(unpacked_log_bytes).sum();
        let restored_size = Some(unpacked + (state.position - after.position));
        let log = compress(reader.log(after.position..state.position));
        let bytes = self.read_files(merged).chain(log).boxed();
        let file = Backup { restored_size, ..self.store_file(key, bytes, state.at).await? };

        let event = ArchiveEvent::Log { after, file, merges, head };
        self.record_event(key, event).await?;
        Ok(true)
    }

    /// Refuses more files if the archives have a quarter of the space that they could have on this pacemaker.
    pub(super) async fn check_archive_space(&self) -> Result<(), ServiceError> {
        let bytes_on_pacemakers = |state: &State| state.buckets().current.is_none().then(|| archived_bytes(state));
        let Some(used) = self.context.read(bytes_on_pacemakers) else {
            return Ok(());
        };

        let store = self.packages.store.clone();
        let free = pacemaker_raft::thread::spawn_blocking(move || store.free_bytes()).await.map_err(io::Error::from)?;
        if free.is_none_or(|free| used <= free / 3) {
            return Ok(());
        }

        let reason = format!("archives fill a quarter of a pacemaker's free disk: {NO_SPACE}");
        Err(ServiceError::NoSpace(reason))
    }

    pub(crate) fn archive(&self, (application, service): &ServiceKey) -> Archive {
        let archive = |state: &State| Some(copies::backups_of(state, *application, service)?.archive.clone());
        self.context.read(archive).unwrap_or_default()
    }

    pub(super) async fn wal_reader(&self, (application, service): &ServiceKey) -> io::Result<WalReader> {
        let transfer = Transfer::new(*application, service, &self.context)?;
        transfer.wal_reader().await
    }

    /// The bytes of stored files, one after the other. They are not deleted before the stream is dropped.
    pub(in crate::data) fn read_files(&self, files: Vec<Backup>) -> Content {
        let runner = self.clone();
        let in_use = self.packages.in_use.keep(&files);
        let contents = stream::iter(files).then(move |file| {
            let runner = runner.clone();
            let in_use = Arc::clone(&in_use);
            async move {
                let _in_use = in_use;
                let bytes = stream::once(ready(runner.read(&file).await)).try_flatten();
                bytes.or_else(move |error| {
                    let runner = runner.clone();
                    let file = file.clone();
                    async move {
                        runner.record_if_lost(file, &error).await;
                        Err(error)
                    }
                })
            }
        });
        contents.flatten().boxed()
    }

    /// Stores bytes where backups are kept.
    pub(super) async fn store_file(&self, key: &ServiceKey, bytes: Content, at: Timestamp) -> io::Result<Backup> {
        let due = DueOrder {
            application: key.0,
            service: key.1.clone(),
            order: BackupOrder::new(OrderKind::BackUp(Some(BackupReason::Recovery))),
        };
        let stored = self.store(&due, bytes).await?;
        Ok(Backup { restored_size: stored.restored_size, ..Backup::new(at, stored.content, stored.location) })
    }

    /// Records a stored file that will not be used, so that it is deleted. No order has the number 0.
    pub(super) async fn abandon_file(&self, (application, service): &ServiceKey, file: Backup) {
        let command = RecordBackup {
            application: *application,
            service: service.clone(),
            order: 0,
            outcome: Ok(Some((file.content, file.place))),
            restored_size: None,
            packs: None,
            reading: None,
        };
        self.propose_or_log(Command::RecordBackup(command)).await;
    }

    pub(super) async fn record_event(&self, key: &ServiceKey, event: ArchiveEvent) -> io::Result<()> {
        self.propose(archive_command(key, event)).await
    }
}

pub(super) fn archive_command((application, service): &ServiceKey, event: ArchiveEvent) -> Command {
    Command::RecordArchive(RecordArchive {
        application: *application,
        service: service.clone(),
        event: Box::new(event),
    })
}

pub(super) async fn head_at(reader: &WalReader, state: LogState) -> io::Result<LogHead> {
    reader
        .head(state)
        .await?
        .ok_or_else(|| io::Error::other("the server deleted its newest log before it was archived"))
}
