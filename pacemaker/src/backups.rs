//! Backups of services: the leader carries out the orders to make them and to restore them (`restore`). It also orders
//! those that are due by a schedule, deletes what is left of old ones (`upkeep`), and tests new ones (`test_restore`).
//! The bytes are on the pacemakers or in a bucket (`storage`).
//!
//! ```text
//! pm service client backup ──► a heart ──► a package on a majority ──► NoteBackup
//! ```
//! What a client cannot read or write, because it has no more rights than the application, is copied here
//! (`services::Transfer`): all of a Redis, and the procedures of a MySQL.
//!
//! The client runs in a sandbox of the application, where it finds the service as the application does. If a leader
//! dies before it has recorded a result, the next one starts again: half a backup is never used, and restoring twice
//! has the same result as restoring once.

mod archive;
mod arrival;
pub(crate) mod bucket;
mod chain;
mod client;
mod gzip;
mod recovery;
mod restore;
mod storage;
mod test_restore;
mod upgrade;
mod upkeep;

use std::io;
use std::time::Duration;

use common::assignment::PackageReference;
use common::id::{ApplicationId, NodeId, ServiceName};
use common::manifest::service::Copies;
use common::protocol::ProtocolVersion;
use futures_util::{StreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::command::{Command, NoteBackup};
use pacemaker_core::services::DueBackup;

use crate::blobs::Packages;
use crate::duties::{AttemptOutcome, Duty};
use crate::leader::Leader;
use crate::one_off::OneOffs;
use crate::raft::Proposer;
use crate::services::Transfer;
use pacemaker_core::records::backups::BackupLocation;

pub(crate) use self::archive::Archiver;
use self::client::output;
use self::gzip::packed;
pub(crate) use self::recovery::Recoveries;
pub(crate) use self::storage::read;
pub(crate) use self::test_restore::TestRestores;
pub(crate) use self::upgrade::{OldDataDeletions, Upgrades};
pub(crate) use self::upkeep::{BackupSchedule, Discards};

/// Attempts at an order before it fails: nodes and servers may be unavailable for a moment.
const TRIES: u32 = 3;
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_secs(5);
/// How long an empty server may take to start: seconds, unless a job of the application has to finish first.
const SERVER_PATIENCE: Duration = Duration::from_secs(600);

/// Carries out backup orders; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct BackupKeeper {
    proposer: Proposer,
    leader: Leader,
    one_offs: OneOffs,
    packages: Packages,
}

/// Bytes that an order has stored.
struct StoredObject {
    content: PackageReference,
    place: BackupLocation,
    /// The size of the data in the service at that time, if known.
    restored_size: Option<u64>,
}

/// An order, and the nodes on which it has been tried.
type Attempt<'a> = (&'a DueBackup, &'a mut Vec<NodeId>);

/// An order, and what is remembered between attempts.
#[derive(Debug)]
pub(crate) struct PendingOrder {
    due: DueBackup,
    tries: u32,
    /// The nodes on which it has been tried.
    tried: Vec<NodeId>,
    /// True if a swap was interrupted. It locks the application out, or may be complete: only its server knows.
    is_half_done: bool,
}

impl Duty for BackupKeeper {
    /// The order's number, and whether this is the second half of a move.
    type Key = (ApplicationId, ServiceName, u64, bool);
    type Task = PendingOrder;
    /// Each reads a whole database.
    const AT_ONCE: usize = 2;

    fn due(&mut self, state: &State) -> Vec<(Self::Key, PendingOrder)> {
        let wanted = state.wanted_backups().into_iter();
        let pending = wanted.map(|due| {
            let (order, service) = (&due.order, due.service.clone());
            let is_second = order.moves.is_some() && order.restore.is_some();
            let key = (due.application, service, order.order, is_second);
            let pending = PendingOrder {
                due,
                tries: 0,
                tried: Vec::new(),
                is_half_done: false,
            };
            (key, pending)
        });
        pending.collect()
    }

    async fn attempt(&self, pending: &mut PendingOrder) -> AttemptOutcome {
        let due = &pending.due;
        pending.tries += 1;
        let outcome = self.carry_out((due, &mut pending.tried)).await;
        let failure = outcome.as_ref().err().map(io::Error::kind);
        let swaps = (due.order.restore.is_some() && due.order.copy.is_none())
            || due.order.import.is_some()
            || due.order.moves.is_some();
        pending.is_half_done = match failure {
            // Waiting for a machine that died during a backup would block the restore on another one.
            _ if !swaps => false,
            Some(io::ErrorKind::NotConnected | io::ErrorKind::TimedOut) => pending.is_half_done,
            failure => failure == Some(io::ErrorKind::Interrupted),
        };
        // An application that has moved was already started often enough.
        let has_arrived = due.order.moves.is_some_and(|moves| moves.has_arrived);
        let is_final = has_arrived || failure == Some(io::ErrorKind::StorageFull);
        let may_repeat = pending.tries < TRIES && !is_final;
        match outcome {
            Err(error) if pending.is_half_done || may_repeat => {
                tracing::info!(application = %due.application, service = %due.service, %error, "could not carry out a backup order: trying again");
                AttemptOutcome::RetryAfter(PAUSE)
            }
            outcome => {
                self.record(due, outcome).await;
                AttemptOutcome::Done
            }
        }
    }
}

impl BackupKeeper {
    pub(crate) fn new(
        proposer: &Proposer,
        leader: &Leader,
        one_offs: &OneOffs,
        packages: &Packages,
    ) -> Self {
        Self {
            proposer: proposer.clone(),
            leader: leader.clone(),
            one_offs: one_offs.clone(),
            packages: packages.clone(),
        }
    }

    async fn record(&self, due: &DueBackup, outcome: io::Result<Option<StoredObject>>) {
        if outcome.is_err() {
            self.clean_up(due).await;
        }
        let is_told = self.one_offs.replica.read(State::protocol) >= ProtocolVersion::THIRD;
        let stored = outcome.as_ref().ok().and_then(Option::as_ref);
        let is_stored = stored.is_some();
        let restored_size = stored.and_then(|stored| stored.restored_size);
        let outcome = outcome.map(|stored| stored.map(|stored| (stored.content, stored.place)));
        let command = Command::NoteBackup(NoteBackup {
            application: due.application,
            service: due.service.clone(),
            order: due.order.order,
            restored_size: restored_size.filter(|_| is_told),
            outcome: outcome.map_err(|error| error.to_string()),
        });
        self.note(command).await;
        if is_stored {
            self.trim_nightly(due).await;
        }
        tokio::spawn(self.clone().sweep());
    }

    /// Tries an order once, and returns what was stored.
    async fn carry_out(&self, attempt: Attempt<'_>) -> io::Result<Option<StoredObject>> {
        let due = attempt.0;
        if let Some(moves) = due.order.moves {
            if moves.has_arrived {
                return self.arrive(due.application).await.map(|()| None);
            }
            self.still(due.application, moves.from).await?;
        }
        if due.order.restore.is_some() {
            self.server_runs(due).await?;
        }
        if let Some(object) = &due.order.adopts {
            return self.adopt(&object.place).await.map(Some);
        }
        match (&due.order.restore, due.order.import) {
            (None, None) => self.make(attempt).await.map(Some),
            (Some(backup), _) if due.order.moves.is_some() => {
                self.feed(attempt, &["unpack"], backup).await.map(|_| None)
            }
            _ => self.restore(attempt).await,
        }
    }

    /// Resolves when no process of an application is running. If the node does not answer, this cannot be known.
    async fn still(&self, application: ApplicationId, node: NodeId) -> io::Result<()> {
        let look = |state: &State| {
            if state.is_still(application) {
                return Some(Ok(()));
            }
            let is_silent = state.is_silent(node);
            is_silent.then(|| Err(io::Error::other("its machine does not answer")))
        };
        self.one_offs.replica.wait_for(look).await
    }

    /// Resolves when there is a server to restore to: that of a lost database first starts on another machine.
    async fn server_runs(&self, due: &DueBackup) -> io::Result<()> {
        let runs = |state: &State| {
            let is_awaited = state.awaits_server(due.application, &due.service);
            (!is_awaited).then_some(())
        };
        let starting = self.one_offs.replica.wait_for(runs);
        let late = |_| {
            let why =
                "its new server did not start in time: `pm why` says more about the application";
            io::Error::new(io::ErrorKind::TimedOut, why)
        };
        tokio::time::timeout(SERVER_PATIENCE, starting)
            .await
            .map_err(late)
    }

    /// Records a result. If that fails, the work is repeated later.
    async fn note(&self, command: Command) {
        match self.proposer.propose(command).await {
            Ok(Ok(_)) => {}
            Ok(Err(rejection)) => tracing::debug!(%rejection, "a backup order was withdrawn"),
            Err(error) => {
                tracing::debug!(%error, "could not record the result of a backup: trying again later");
            }
        }
    }

    /// Makes a backup and stores it.
    async fn make(&self, attempt: Attempt<'_>) -> io::Result<StoredObject> {
        let due = attempt.0;
        let word = match due.order.moves {
            Some(_) => "pack",
            None => "backup",
        };
        let transfer = self.transfer(due)?;
        let copies = transfer.as_ref().map_or(Copies::Nothing, Transfer::copies);
        let size = match &transfer {
            Some(transfer) => transfer.size().await?,
            None => None,
        };
        let first = match transfer {
            Some(transfer) if copies != Copies::Nothing => packed(transfer.export(None).await?),
            _ => stream::empty().boxed(),
        };
        let rest = match copies {
            Copies::All => stream::empty().boxed(),
            Copies::Nothing | Copies::Beginning => {
                output(self.client(attempt, &[word], stream::empty()).await?)
            }
        };
        let mut stored = self.store(due, first.chain(rest).boxed()).await?;
        stored.restored_size = size.or(stored.restored_size);
        Ok(stored)
    }

    /// Copies the service, unless it moves together with all files of its application.
    fn transfer(&self, due: &DueBackup) -> io::Result<Option<Transfer>> {
        if due.order.moves.is_some() {
            return Ok(None);
        }
        Transfer::of(due.application, &due.service, &self.one_offs.means()).map(Some)
    }
}
