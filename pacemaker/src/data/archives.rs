//! Archives the write-ahead log of managed PostgreSQL servers, for point-in-time recovery (`recovery`).
//!
//! ```text
//! each minute: does the server continue the chain? ─► store its new log ─► RecordArchive ─► the server may delete it
//! ```
//! The server keeps its log until the state has it, so the next leader continues where this one stopped. An idle
//! database costs a few queries, and neither a file nor a log entry.

mod chain;
mod damage;
pub(super) mod index;
pub(super) mod recovery;

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::time::Timestamp;
use futures_util::{StreamExt as _, TryStreamExt as _};
use pacemaker_core::State;
use pacemaker_core::data::archives::plans::{ArchiveGoal, archive_goal};
use pacemaker_core::data::archives::{self, ArchiveEvent};
use pacemaker_core::data::moves;
use pacemaker_core::lookups::copies;
use pacemaker_core::records::backups::archives::Chain;
use pacemaker_views::data::archives::plans::{archived_services, needs_base};
use pacemaker_views::managed_servers::sleep::SleepingDatabase;
use pacemaker_views::protection;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::chain::{ServiceKey, archive_command, head_at};
use self::damage::LostFileChecks;
use super::BackupRunner;
use super::gzip::compress_in_parallel;
use super::progress::Progress;
use super::repairs::OVERLOAD_WAIT_MAX;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::services::WalReader;
use crate::services::sleep::KnownSleep;

/// The time between two rounds: the most that is lost together with the database's machine.
const ROUND_INTERVAL: host::Interval = host::Interval::new("archive", Duration::from_secs(60));
/// The time between two looks at the state while a server cannot be archived.
const WAIT_INTERVAL: Duration = Duration::from_secs(2);
/// Quick rounds that fail before that is reported: servers and buckets may be unavailable for a moment.
const FAILURES_REPORTED: u32 = 3;
/// The longest pause after a base backup has failed, which may have read a whole database.
const BASE_DELAY_MAX: Duration = Duration::from_secs(3_600);
/// The lower bound of the limit for the log that may wait on a server.
const WAITING_MEGABYTES_MIN: u64 = 32;
/// The upper bound of that limit. Between the bounds, the limit is at most a quarter of the free disk.
const WAITING_MEGABYTES_MAX: u64 = 16 << 10;

/// The duty to archive the log of servers.
#[derive(Clone, Debug)]
pub(crate) struct Archiver {
    runner: BackupRunner,
    /// Each base backup reads a whole server, so they take turns.
    bases: Arc<Semaphore>,
}

/// A service, and what is remembered between its rounds.
#[derive(Debug)]
pub(crate) struct ArchivedService {
    key: ServiceKey,
    /// Rounds that have failed in a row.
    failure_count: u32,
    /// When the first of these rounds began.
    failing_since: Option<Instant>,
    base_failure: Option<BaseFailure>,
    /// Since when a base backup has been due.
    base_due_since: Option<Instant>,
    /// The chains that this task has written to the index; none until it has read the index.
    indexed: Option<Vec<Chain>>,
    /// Only a base backup counts as progress before its end. Log that takes long makes the archive old.
    progress: Progress,
    lost_files: LostFileChecks,
}

/// Why the last base backup failed, and when to try again.
#[derive(Debug)]
struct BaseFailure {
    reason: String,
    retry_at: Instant,
}

/// True if rounds have failed for long enough to report that. Counting them would not do, because a round can spend
/// minutes on repeating its requests.
fn is_lasting(failing_for: Duration) -> bool {
    failing_for >= ROUND_INTERVAL.get().saturating_mul(FAILURES_REPORTED - 1)
}

/// True if a round has nothing to do on a server that sleeps.
fn can_let_sleep(
    state: &State,
    (application, service): &ServiceKey,
    goal: ArchiveGoal,
    server: SleepingDatabase,
) -> bool {
    let archive = copies::backups_of(state, *application, service).map(|backups| &backups.archive);
    let open_archive = archive.filter(|archive| archive.head.is_some());
    let archived_until = open_archive.and_then(|archive| archive.chains.last()).map(Chain::until);
    match goal {
        ArchiveGoal::Archive => server.is_archived && protection::newest_point(state, *application) <= archived_until,
        ArchiveGoal::Release => archived_until.is_none(),
        ArchiveGoal::Discard | ArchiveGoal::Wait => false,
    }
}

impl Duty for Archiver {
    type Key = ServiceKey;
    type Task = ArchivedService;
    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<(ServiceKey, ArchivedService)> {
        let task = |key: ServiceKey| ArchivedService {
            key,
            failure_count: 0,
            failing_since: None,
            base_failure: None,
            base_due_since: None,
            indexed: None,
            progress: Progress::new(),
            lost_files: LostFileChecks::default(),
        };
        archived_services(state).into_iter().map(|key| (key.clone(), task(key))).collect()
    }

    /// Runs a round, and waits for the next. Both end when the server or its data changes: the old server may never
    /// answer again, and new data needs a new chain at once.
    async fn attempt(&self, task: &mut ArchivedService) -> AttemptOutcome {
        let replica = &self.runner.context.replica;
        let (application, service) = task.key.clone();
        let identity = |state: &State| {
            let node = moves::node_of_data(state, application, &service).map(|(node, _)| node);
            (node, copies::backups_of(state, application, &service).and_then(|backups| backups.replaced_at))
        };
        let initial_identity = replica.read(identity);
        let has_changed = |state: &State| (identity(state) != initial_identity).then_some(());

        let round = async {
            let AttemptOutcome::RetryAfter(delay) = self.reconcile(task).await else {
                return AttemptOutcome::Done;
            };
            host::delay(delay).await;
            AttemptOutcome::RetryAfter(Duration::ZERO)
        };

        tokio::select! {
            outcome = round => outcome,
            () = replica.wait_for(has_changed) => AttemptOutcome::RetryAfter(WAIT_INTERVAL),
        }
    }
}

impl Archiver {
    pub(crate) fn new(runner: &BackupRunner) -> Self {
        Self { runner: runner.clone(), bases: Arc::new(Semaphore::new(1)) }
    }

    async fn reconcile(&self, task: &mut ArchivedService) -> AttemptOutcome {
        let replica = &self.runner.context.replica;
        let key = task.key.clone();
        let application = key.0;
        let service = &key.1;
        let started = Instant::now();
        let now = replica.now();

        let goal = replica.read(|state| archive_goal(state, application, service, now));
        let can_skip_round = match (goal, self.runner.known_sleep(application, service).await) {
            (Some(_), KnownSleep::Unknown) => return AttemptOutcome::RetryAfter(WAIT_INTERVAL),
            (Some(goal), KnownSleep::Asleep(server)) => replica.read(|state| can_let_sleep(state, &key, goal, server)),
            _ => false,
        };

        let outcome = match goal {
            Some(_) if can_skip_round => Ok(()),
            None => return AttemptOutcome::Done,
            Some(ArchiveGoal::Wait) => return AttemptOutcome::RetryAfter(WAIT_INTERVAL),
            Some(ArchiveGoal::Discard) => self.runner.record_event(&key, ArchiveEvent::Discarded).await,
            Some(ArchiveGoal::Release) => self.release(task).await,
            Some(ArchiveGoal::Archive) => self.run_watched_round(task).await,
        };

        let failure = outcome.err().map(|error| error.to_string());
        if let Some(error) = &failure {
            task.failure_count = task.failure_count.saturating_add(1);
            task.failing_since.get_or_insert(started);
            tracing::info!(%application, %service, error, "could not archive the log of a database: trying again");
        } else {
            task.failure_count = 0;
            task.failing_since = None;
        }

        let is_certain = task.failing_since.is_none_or(|since| is_lasting(since.elapsed()));
        let is_news = replica.read(|state| {
            let backups = copies::backups_of(state, application, service);
            backups.and_then(|backups| backups.archive.failure.as_ref()) != failure.as_ref()
                || backups.is_some_and(|backups| archives::expired_chains(backups, now) > 0)
        });
        if is_certain && is_news {
            let command = archive_command(&key, ArchiveEvent::Status(failure));
            self.runner.propose_or_log(command).await;
        }

        AttemptOutcome::RetryAfter(ROUND_INTERVAL.get().saturating_sub(started.elapsed()))
    }

    async fn release(&self, task: &mut ArchivedService) -> io::Result<()> {
        let key = &task.key;
        if self.runner.archive(key).head.is_some() {
            self.runner.record_event(key, ArchiveEvent::Ended).await?;
        }
        self.runner.wal_reader(key).await?.release().await?;
        self.runner.write_index(key, &mut task.indexed).await
    }

    /// Runs a round, and reports it as soon as it stalls.
    async fn run_watched_round(&self, task: &mut ArchivedService) -> io::Result<()> {
        let key = task.key.clone();
        let progress = task.progress.clone();
        let stall = OnceLock::new();
        let report = |reason: String| async {
            // The reason of an earlier round says more than that of a stall.
            let reason = self.runner.archive(&key).failure.unwrap_or(reason);
            let status = ArchiveEvent::Status(Some(stall.get_or_init(|| reason).clone()));
            self.runner.propose_or_log(archive_command(&key, status)).await;
        };

        let outcome = progress.watch(Box::pin(self.run_round(task)), report).await;
        self.runner.check_lost_files(&key, &mut task.lost_files).await;
        outcome?;
        // The problem is over once a round is in time again.
        stall.into_inner().map_or(Ok(()), |reason| Err(io::Error::other(reason)))
    }

    async fn run_round(&self, task: &mut ArchivedService) -> io::Result<()> {
        let runner = &self.runner;
        let key = &task.key;
        let reader = runner.wal_reader(key).await?;
        reader.retain(self.waiting_megabytes(key).await).await?;
        if task.indexed.is_none() {
            runner.read_index(key).await?;
            task.indexed = Some(Vec::new());
        }

        // Extend the chain up to the newest point. Otherwise, the archive of an idle database would end before it.
        let point = runner.context.read(|state| protection::newest_point(state, key.0));
        let extended = runner.extend(key, &reader, point).await;
        // Merged files are deleted, so the index must not wait for a base backup.
        runner.write_index(key, &mut task.indexed).await?;

        let now = runner.context.replica.now();
        let last_failure = task.base_failure.as_ref();
        // A chain without the database would only hide the chains that have it.
        if !needs_base(&runner.archive(key), now) || !reader.has_database().await? {
            task.base_failure = None;
            task.base_due_since = None;
        } else if last_failure.is_none_or(|failure| failure.retry_at <= Instant::now())
            && self.can_bear_base(key, *task.base_due_since.get_or_insert_with(Instant::now))
            && let Ok(_permit) = self.bases.try_acquire()
        {
            let delay = ROUND_INTERVAL.get().saturating_mul(task.failure_count).min(BASE_DELAY_MAX);
            let failure = self.begin_chain(key, &reader, &task.progress, &mut task.indexed).await.err();
            task.base_failure =
                failure.map(|error| BaseFailure { reason: error.to_string(), retry_at: Instant::now() + delay });
        }

        match runner.archive(key).head {
            Some(head) => reader.release_before(&head).await?,
            None => reader.release().await?,
        }
        runner.write_index(key, &mut task.indexed).await?;

        match &task.base_failure {
            Some(BaseFailure { reason, .. }) => Err(io::Error::other(format!("its base backup failed: {reason}"))),
            None => extended,
        }
    }

    /// False while the server's machine is overloaded. The copies for standbys wait too, and come first.
    fn can_bear_base(&self, (application, service): &ServiceKey, due_since: Instant) -> bool {
        let node = self.runner.context.read(|state| moves::node_of_data(state, *application, service));
        let is_overloaded = node.is_some_and(|(node, _)| self.runner.leader.conditions().has_overloaded(&[node]));
        !is_overloaded || due_since.elapsed() >= OVERLOAD_WAIT_MAX
    }

    /// The limit for the log that waits on a server. It is a power of two, so that the setting rarely changes.
    async fn waiting_megabytes(&self, (application, service): &ServiceKey) -> u64 {
        let reports = self.runner.leader.local_reports().await.ok();
        let node = self.runner.context.read(|state| moves::node_of_data(state, *application, service));
        let load = node.and_then(|(node, _)| Some(reports.as_ref()?.hearts.get(&node)?.report.load));

        // Until a new leader has heard from the node, allow what PostgreSQL may use for its log anyway.
        let quarter = load.map_or(1 << 10, |load| (load.disk_available >> 20) / 4);
        1 << quarter.clamp(WAITING_MEGABYTES_MIN, WAITING_MEGABYTES_MAX).ilog2()
    }

    /// Continues the previous chain until `is_done`, because a base backup may take hours. Reports its failures.
    async fn extend_meanwhile(&self, key: &ServiceKey, indexed: &mut Option<Vec<Chain>>, is_done: &CancellationToken) {
        let runner = &self.runner;
        let report = |failure| runner.propose_or_log(archive_command(key, ArchiveEvent::Status(failure)));
        let mut failure_count = 0;

        while is_done.run_until_cancelled(host::delay(ROUND_INTERVAL.get())).await.is_some() {
            let extending = async {
                runner.extend(key, &runner.wal_reader(key).await?, None).await?;
                runner.write_index(key, indexed).await
            };
            match Progress::new().watch(Box::pin(extending), |reason| report(Some(reason))).await {
                Ok(()) => failure_count = 0,
                Err(error) => {
                    failure_count += 1;
                    if failure_count == FAILURES_REPORTED {
                        report(Some(error.to_string())).await;
                    }
                }
            }
        }
    }

    async fn begin_chain(
        &self,
        key: &ServiceKey,
        reader: &WalReader,
        progress: &Progress,
        indexed: &mut Option<Vec<Chain>>,
    ) -> io::Result<()> {
        let runner = &self.runner;
        runner.check_archive_space().await?;
        let (bytes, end) = reader.base().await?;
        let size = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&size);
        let bytes = bytes.inspect_ok(move |part| {
            counter.fetch_add(part.len() as u64, Ordering::Relaxed);
        });
        let is_stored = CancellationToken::new();
        let storing = async {
            let _stored = is_stored.drop_guard_ref();
            runner.store_file(key, compress_in_parallel(progress.counting(bytes.boxed())), Timestamp(0)).await
        };
        let (base, ()) = tokio::join!(storing, self.extend_meanwhile(key, indexed, &is_stored));
        let mut base = base?;
        base.restored_size = Some(size.load(Ordering::Relaxed));

        let ended = async {
            let end = end.await.map_err(io::Error::other)?;
            // The previous chain recovers the times during the base backup.
            if let Err(error) = runner.extend(key, reader, Some(end.at)).await {
                tracing::warn!(
                    application = %key.0,
                    service = %key.1,
                    %error,
                    "could not archive the log that was written during a base backup"
                );
            }
            io::Result::Ok((end.at, head_at(reader, end).await?))
        };
        let (ended_at, head) = match ended.await {
            Ok(ended) => ended,
            Err(error) => {
                runner.abandon_file(key, base).await;
                return Err(error);
            }
        };

        base.at = ended_at;
        let chain = Chain { major: reader.major, database: reader.database.clone(), files: vec![base], unmerged: 0 };
        runner.record_event(key, ArchiveEvent::Base { chain, head }).await
    }
}
