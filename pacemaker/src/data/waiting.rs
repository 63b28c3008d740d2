//! Makes an order wait for its machine, its turn and its switch, and writes the reason for each wait to the job's log.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use common::id::{ApplicationId, JobId, NodeId};
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordLoaded};
use pacemaker_core::data::jobs::{self, DueOrder};
use pacemaker_core::records::backups::orders::OrderStage;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_raft::Replica;
use pacemaker_views::data::server_copies::CopyHost;
use pacemaker_views::data::{backups, moves, obstacles};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::BackupRunner;
use super::repairs::RepairBudget;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::services::ServiceError;
use crate::storage::blobs::JobLogs;

/// The time after which running work no longer keeps other work waiting, because it may be stuck.
const PERMIT_HOLD_MAX: Duration = Duration::from_secs(30);
/// The longest wait of an attempt to restore. A new server starts in seconds, and a machine reboots in minutes.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(200);
/// The longest wait of an attempt at any other order. A waiting backup would block a restore, and a move may have
/// stopped its application.
const OTHER_TIMEOUT: Duration = Duration::from_secs(1);

/// Limits the work that begins at once, because each reads or writes a whole service.
#[derive(Debug)]
pub(crate) struct BackupPermits {
    pub(super) backups: Semaphore,
    /// Also for moves. Users wait for restores and moves, so they do not queue behind backups.
    pub(super) restores: Semaphore,
    /// The permits for the rounds of standbys. Most rounds find little to copy.
    pub(super) rounds: Semaphore,
    pub(crate) repairs: RepairBudget,
    /// The permit to move copies between the servers of a pair.
    pub(super) gathering: Semaphore,
    /// The bases that follow their archives. The next leader finds them again, with a copy or the nightly test.
    pub(super) bases: Mutex<BTreeSet<(ServiceReference, CopyHost)>>,
    /// The permits for the bases of templates. The first clone makes a base, and the others wait for it.
    template_bases: Mutex<BTreeMap<CopyHost, Weak<Semaphore>>>,
}

impl BackupPermits {
    /// The permit to make the base of a template on a node.
    pub(super) fn template_base(&self, host: CopyHost) -> Arc<Semaphore> {
        let mut bases = self.template_bases.lock();
        bases.retain(|_, permit| permit.strong_count() > 0);

        let permit = bases.get(&host).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(1)));
        bases.insert(host, Arc::downgrade(&permit));
        permit
    }
}

impl Default for BackupPermits {
    fn default() -> Self {
        Self {
            backups: Semaphore::new(2),
            restores: Semaphore::new(4),
            rounds: Semaphore::new(8),
            repairs: RepairBudget::default(),
            gathering: Semaphore::new(1),
            bases: Mutex::default(),
            template_bases: Mutex::default(),
        }
    }
}

/// Does work when its turn has come.
pub(super) async fn with_permit<T>(permits: &Semaphore, work: impl Future<Output = T>) -> T {
    let permit = permits.acquire().await;
    let mut work = Box::pin(work);
    let outcome_in_time = tokio::time::timeout(PERMIT_HOLD_MAX, &mut work).await;
    drop(permit);

    match outcome_in_time {
        Ok(outcome) => outcome,
        Err(_) => work.await,
    }
}

impl BackupRunner {
    /// Resolves when an order can begin.
    pub(super) async fn wait_until_ready(&self, due: &DueOrder) -> Result<(), ServiceError> {
        let replica = &self.context.replica;
        let is_restore = due.order.loads_backup();
        replica.wait_for(|state| (is_restore || !backups::waits_for_set(state, due)).then_some(())).await;

        let cleared = replica.wait_for(|state| obstacles::blocker_of(state, due).is_none().then_some(()));
        let timeout = if is_restore { RESTORE_TIMEOUT } else { OTHER_TIMEOUT };
        if tokio::time::timeout(timeout, cleared).await.is_ok() {
            return Ok(());
        }

        match replica.read(|state| obstacles::blocker_of(state, due)) {
            Some(reason) => Err(ServiceError::NotReady(reason)),
            None => Ok(()),
        }
    }

    /// Records that the bulk of the data is copied, and resolves when the live data may be replaced.
    pub(super) async fn switch(&self, due: &DueOrder) -> io::Result<()> {
        let application = due.application;
        let service = &due.service;
        let order = due.order.order;
        let replica = &self.context.replica;

        replica.wait_for(|state| obstacles::cron_before_move(state, due).is_none().then_some(())).await;
        self.propose(Command::RecordLoaded(RecordLoaded::of(due))).await?;
        let stage = |state: &State| {
            jobs::pending_order(state, application, service, order).filter(|pending| pending.is_switching())?.stage
        };
        let must_stop = replica.wait_for(stage).await == OrderStage::Holding;

        if must_stop {
            let node = replica.read(|state| state.applications().get(&application)?.data_node);
            self.await_stopped(application, due.order.moves().map(|moves| moves.from).or(node)).await?;
        }
        if let Some(server) = self.image_server(due) {
            let node = replica.read(|state| state.applications().get(&server)?.data_node);
            self.await_stopped(server, node).await?;
        }
        Ok(())
    }

    /// Resolves when no process of an application is running. If its node does not answer, this cannot be known.
    pub(super) async fn await_stopped(&self, application: ApplicationId, node: Option<NodeId>) -> io::Result<()> {
        let check = |state: &State| {
            if moves::is_stopped(state, application) {
                return Some(Ok(()));
            }
            let is_silent = node.is_some_and(|node| state.is_silent(node));
            is_silent.then(|| Err(io::Error::other("its machine does not answer")))
        };
        self.context.replica.wait_for(check).await
    }
}

/// The duty to write what each job on data is doing or waiting for into its log.
#[derive(Clone)]
pub(crate) struct JobProgress {
    pub(crate) replica: Arc<Replica>,
    pub(crate) logs: JobLogs,
}

impl Duty for JobProgress {
    type Key = JobId;
    type Task = JobId;

    fn due(&mut self, state: &State) -> Vec<(JobId, JobId)> {
        obstacles::data_jobs(state).map(|job| (job, job)).collect()
    }

    async fn attempt(&self, job: &mut JobId) -> AttemptOutcome {
        let progress = |state: &State| obstacles::progress_of(state, *job);
        if let Some(line) = self.replica.read(progress) {
            self.logs.add_line(*job, &format!("{line}\n")).await;
            self.replica.wait_for(|state| (progress(state).as_ref() != Some(&line)).then_some(())).await;
        }
        AttemptOutcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stuck_work_delays_the_next_for_one_turn() {
        let permits = Semaphore::new(1);
        let started = tokio::time::Instant::now();

        let waited = tokio::select! {
            biased;
            never = with_permit(&permits, std::future::pending()) => never,
            waited = with_permit(&permits, async { started.elapsed() }) => waited,
        };

        assert_eq!(waited, PERMIT_HOLD_MAX);
    }
}
