//! The data of services: the leader carries out the orders to back it up, to restore it and to move it. It also keeps
//! archives and standbys up to date.
//!
//! ```text
//! pm service client backup ──► a heart ──► a package on a majority ──► RecordBackup
//! ```
//! What a client cannot read or write, because it has no more rights than the application, is copied here
//! (`services::Transfer`): all of a Redis, and the procedures of a MySQL. A managed PostgreSQL is read by its
//! administrator, in the sandbox of its server.
//!
//! The client runs in a sandbox of the application, where it finds the service as the application does. If a leader
//! dies before it has recorded a result, the next one starts again: half a backup is never used, and restoring twice
//! has the same result as restoring once.

mod archives;
pub(crate) mod backups;
mod broken_servers;
pub(crate) mod bucket;
pub(crate) mod client;
mod database_checks;
mod file_stream;
mod gzip;
pub(crate) mod held_clients;
mod moves;
mod progress;
pub(crate) mod repairs;
mod restores;
mod seekable;
mod server_copies;
mod standbys;
mod upgrades;
mod waiting;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::api::backups::BackupReport;
use common::assignment::PackageReference;
use common::id::{ApplicationId, NodeId, ServiceName};
use common::manifest::service::ExportedData;
use futures_util::{StreamExt as _, stream};
use host::bugs::contain;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordBackup};
use pacemaker_core::data::backups::pending_orders;
use pacemaker_core::data::jobs::{self, DueOrder, job_of_order};
use pacemaker_core::records::backups::orders::OrderKind;
use pacemaker_core::records::backups::packs::PackedFiles;
use pacemaker_core::records::backups::{Backup, BackupLocation, BackupReadInfo};
use pacemaker_raft::Proposer;
use pacemaker_views::data::backups::releases::is_awaited_by_change;
use tokio::sync::oneshot;

use self::waiting::{BackupPermits, with_permit};
use crate::context::ClusterContext;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::leader::Leader;
use crate::nodes::one_off::OneOffs;
use crate::services::{ServiceError, Transfer};
use crate::storage::blobs::{JobLogs, Packages};

pub(crate) use self::archives::Archiver;
pub(crate) use self::archives::recovery::Recoveries;
use self::backups::packs::PackOffer;
pub(crate) use self::backups::reading::read;
pub(crate) use self::backups::releases::ReleaseBackups;
use self::backups::storage::{Destination, content_of};
pub(crate) use self::backups::test_restore::TestRestores;
pub(crate) use self::backups::upkeep::{BackupSchedule, Discards};
pub(crate) use self::client::import_files;
use self::client::output;
pub(crate) use self::database_checks::DatabaseChecks;
pub(crate) use self::gzip::compress;
pub(crate) use self::moves::drains::DataDrains;
pub(crate) use self::moves::following::FollowingServers;
pub(crate) use self::server_copies::CopyClient;
pub(crate) use self::server_copies::upkeep::{BaseFollowing, CopyGathering};
pub(crate) use self::standbys::FileStandbys;
pub(crate) use self::standbys::rescues::Rescues;
pub(crate) use self::upgrades::{OldDataDeletions, Upgrades};
pub(crate) use self::waiting::JobProgress;

/// Attempts at an order before it fails: nodes and servers may be unavailable for a moment.
const TRIES: u32 = 3;
/// The pause between two attempts.
const DELAY: Duration = Duration::from_secs(5);

/// Carries out backup orders; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct BackupRunner {
    pub(crate) proposer: Proposer,
    pub(crate) leader: Leader,
    pub(crate) context: ClusterContext,
    pub(crate) one_offs: OneOffs,
    pub(crate) packages: Packages,
    pub(crate) logs: JobLogs,
    pub(crate) permits: Arc<BackupPermits>,
}

/// Bytes that an order has stored.
struct StoredObject {
    content: PackageReference,
    location: BackupLocation,
    /// The size of the data in the service at that time, if known.
    restored_size: Option<u64>,
    reading: Option<BackupReadInfo>,
    packs: Option<PackedFiles>,
    /// The backup whose object this is. The object is not deleted while this exists.
    repeats: Option<Arc<[Backup]>>,
}

/// An attempt to carry out an order.
struct Attempt<'a> {
    due: &'a DueOrder,
    /// The nodes on which the order has been tried. Starting a client adds its node.
    tried: &'a mut Vec<NodeId>,
}

/// Identifies the work for an order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OrderKey {
    application: ApplicationId,
    service: ServiceName,
    /// The order's number.
    order: u64,
    /// True for the second half of a move, in which the packed files are unpacked.
    is_second_half: bool,
}

/// An order, and what is remembered between attempts.
#[derive(Debug)]
pub(crate) struct PendingOrder {
    due: DueOrder,
    attempt_count: u32,
    /// The nodes on which it has been tried.
    tried: Vec<NodeId>,
    /// True if a swap was interrupted. The swap may lock the application out, or be complete: only its server knows.
    is_half_done: bool,
}

impl Duty for BackupRunner {
    type Key = OrderKey;
    type Task = PendingOrder;

    fn due(&mut self, state: &State) -> Vec<(Self::Key, PendingOrder)> {
        let task_for = |due: DueOrder| {
            let key = OrderKey {
                application: due.application,
                service: due.service.clone(),
                order: due.order.order,
                is_second_half: matches!(due.order.kind, OrderKind::Move { packed: Some(_), .. }),
            };
            let pending =
                PendingOrder { is_half_done: due.order.is_switching(), due, attempt_count: 0, tried: Vec::new() };
            (key, pending)
        };
        pending_orders(state).into_iter().map(task_for).collect()
    }

    async fn attempt(&self, pending: &mut PendingOrder) -> AttemptOutcome {
        let due = &pending.due;
        let replica = &self.context.replica;
        pending.attempt_count += 1;

        let has_ended = |state: &State| {
            // If the note about a step of a move took long to commit, that step must not be repeated.
            let order = jobs::pending_order(state, due.application, &due.service, due.order.order);
            order.is_none_or(|order| order.moves() != due.order.moves()).then_some(())
        };
        let outcome = tokio::select! {
            biased;
            () = replica.wait_for(has_ended) => {
                self.abandon_move(due).await;
                return AttemptOutcome::Done;
            }
            outcome = contain(self.execute(Attempt { due, tried: &mut pending.tried })) => {
                outcome.map_err(ServiceError::from).flatten()
            }
        };

        let failure = outcome.as_ref().err();
        let is_unreachable = matches!(failure, Some(ServiceError::Unreachable(_) | ServiceError::NotReady(_)));
        if !due.order.replaces_data() {
            // Waiting for a machine that died during a backup would block the restore on another machine.
            pending.is_half_done = false;
        } else if !is_unreachable {
            pending.is_half_done = matches!(failure, Some(ServiceError::Interrupted(_)));
        }

        // An application that has moved was already started often enough.
        let has_arrived = due.order.moves().is_some_and(|moves| moves.has_arrived);
        let is_final = has_arrived
            || matches!(
                failure,
                Some(ServiceError::NoSpace(_) | ServiceError::Incomplete(_) | ServiceError::Undone(_))
            );
        let may_repeat = pending.attempt_count < TRIES && !is_final;
        match outcome {
            Err(error) if pending.is_half_done || may_repeat => {
                tracing::info!(
                    application = %due.application,
                    service = %due.service,
                    %error,
                    "could not carry out a backup order: trying again"
                );
                AttemptOutcome::RetryAfter(DELAY)
            }
            Err(ServiceError::Incomplete(reason)) => {
                self.record_incomplete(due, reason).await;
                AttemptOutcome::Done
            }
            outcome => {
                self.record(due, outcome).await;
                AttemptOutcome::Done
            }
        }
    }
}

impl BackupRunner {
    async fn record(&self, due: &DueOrder, outcome: Result<Option<StoredObject>, ServiceError>) {
        let has_failed = outcome.is_err();
        if has_failed {
            self.clean_up(due).await;
        }

        let stored = outcome.as_ref().ok().and_then(Option::as_ref);
        let is_stored = stored.is_some();
        let restored_size = stored.and_then(|stored| stored.restored_size);
        let reading = stored.and_then(|stored| stored.reading.clone());
        let packs = stored.and_then(|stored| stored.packs.clone());
        let _in_use = stored.and_then(|stored| stored.repeats.clone());

        let outcome = outcome.map(|stored| stored.map(|stored| (stored.content, stored.location)));
        let command = RecordBackup::of(due, outcome.map_err(|error| error.to_string()));
        self.propose_or_log(Command::RecordBackup(RecordBackup { restored_size, reading, packs, ..command })).await;

        if has_failed {
            self.abandon_move(due).await;
        } else if is_stored {
            self.trim_nightly(due).await;
        }
        host::spawn(contain(self.clone().sweep()));
    }

    /// Adds a line to the log of an order's job. For an undelete, a preview or a publication, users follow the job of
    /// the deployment instead, so that job gets the line too.
    async fn log(&self, due: &DueOrder, line: &str) {
        let jobs = self.context.read(|state| {
            let own_job = job_of_order(state, due.application, &due.service, Some(due.order.order));
            [own_job, state.transfers().get(&due.application).map(|transfer| transfer.job)]
        });
        for job in jobs.into_iter().flatten() {
            self.logs.add_line(job, &format!("{line}\n")).await;
        }
    }

    /// Proposes a command without which the work cannot continue.
    async fn propose(&self, command: Command) -> io::Result<()> {
        let applied = self.proposer.propose(command).await.map_err(io::Error::other)?;
        applied.map(drop).map_err(|rejection| io::Error::other(rejection.message))
    }

    /// Tries an order once, and returns what was stored.
    async fn execute(&self, attempt: Attempt<'_>) -> Result<Option<StoredObject>, ServiceError> {
        let due = attempt.due;
        self.server_copies().release_clients(due).await?;
        self.empty_broken_server(due).await?;
        self.wait_until_ready(due).await?;

        let BackupPermits { backups, restores, .. } = &*self.permits;
        match &due.order.kind {
            OrderKind::BackUp(_) => Ok(Some(with_permit(backups, self.back_up(attempt)).await?)),
            OrderKind::Adopt(object) => Ok(Some(with_permit(restores, self.adopt(&object.place)).await?)),
            OrderKind::Restore { .. } | OrderKind::Copy { .. } | OrderKind::Import(_) => {
                with_permit(restores, self.restore(attempt)).await
            }
            OrderKind::Move { moves, .. } => {
                Ok(with_permit(restores, Box::pin(self.move_files(attempt, *moves))).await?)
            }
        }
    }

    /// Records a result. If that fails, the work is repeated later.
    async fn propose_or_log(&self, command: Command) {
        match self.proposer.propose(command).await {
            Ok(Ok(_)) => {}
            Ok(Err(rejection)) => tracing::debug!(%rejection, "a backup order was withdrawn"),
            Err(error) => {
                tracing::debug!(%error, "could not record the result of a backup: trying again later");
            }
        }
    }

    /// Makes a backup. If a change waits for it and the bucket fails, the pacemakers keep it.
    async fn back_up(&self, attempt: Attempt<'_>) -> io::Result<StoredObject> {
        let Attempt { due, tried } = attempt;
        if let Some(repeated) = self.repeat_unchanged(due).await {
            return Ok(repeated);
        }

        let awaited_bucket =
            self.context.read(|state| if is_awaited_by_change(state, due) { state.buckets().current } else { None });
        let Some(bucket) = awaited_bucket else {
            return Box::pin(self.create_backup(Attempt { due, tried }, Destination::Configured)).await;
        };

        let in_bucket = match self.check_bucket_responds(bucket).await {
            Ok(()) => Box::pin(self.create_backup(Attempt { due, tried: &mut *tried }, Destination::Configured)).await,
            Err(error) => Err(error),
        };
        let bucket_error = match in_bucket {
            Ok(stored) => return Ok(stored),
            Err(error) => error,
        };

        tracing::warn!(
            application = %due.application,
            service = %due.service,
            error = %bucket_error,
            "could not back up into the bucket: trying the pacemakers"
        );
        self.log(due, &format!("could not back up into the bucket, so trying the pacemakers: {bucket_error}")).await;
        let on_pacemakers = Box::pin(self.create_backup(Attempt { due, tried }, Destination::Pacemakers)).await;
        on_pacemakers.map_err(|error| {
            if error.to_string() == bucket_error.to_string() {
                return error;
            }
            let prefix = format!("in the bucket: {bucket_error}; on the pacemakers");
            ServiceError::from(error).with_prefix(&prefix).into()
        })
    }

    /// Makes a backup and stores it.
    async fn create_backup(&self, attempt: Attempt<'_>, destination: Destination) -> io::Result<StoredObject> {
        let due = attempt.due;
        let started = self.context.replica.now();
        let transfer = Transfer::new(due.application, &due.service, &self.context)?;
        let size = transfer.size().await?;

        let export = transfer.export().await?;
        let mut bytes = match transfer.copies() {
            ExportedData::Nothing => stream::empty().boxed(),
            ExportedData::Beginning | ExportedData::All => compress(export.content),
        };
        let folder = self.context.read(|state| destination.folder(state, due));
        let offer = if transfer.is_directory() { PackOffer::find(self, due, folder.clone()).await? } else { None };
        let (report_sender, mut report) = oneshot::channel();
        if transfer.has_client() {
            let input = offer.as_ref().map_or_else(|| stream::empty().boxed(), PackOffer::to_input);
            let client = self.backup_client(attempt, &transfer, input).await?;
            let on_end = |line: &str| {
                // Sending fails only if this attempt has already ended.
                report_sender.send(BackupReport::parse(line)).unwrap_or_default();
            };
            bytes = bytes.chain(output(client, on_end)).boxed();
        }

        let mut stored = match offer {
            Some(offer) => offer.store(self, due, bytes).await?,
            None => self.store_in(folder.as_ref(), due, content_of(&due.order.kind), bytes).await?,
        };
        let BackupReport { consistency, mut warnings } = report.try_recv().unwrap_or_default();
        warnings.extend(export.warning);
        for warning in &warnings {
            self.log(due, &format!("warning: {}", warning.message)).await;
        }

        stored.restored_size = size.or(stored.restored_size);
        stored.reading = Some(BackupReadInfo { began: started, consistency, warnings });
        Ok(stored)
    }
}
