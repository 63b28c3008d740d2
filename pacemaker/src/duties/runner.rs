//! One loop for the leader's work: it finds what is due, does it, and tries again after a failure.
//!
//! To add a duty, implement [`Duty`] next to its subject, and add its line to `start_duties` in `start/duties.rs`.
//!
//! A duty's tasks run only while this pacemaker leads a majority. The next leader finds what is still due in the state,
//! and starts again. So a task must be repeatable, and must record its result in the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::bugs::contain;
use host::{BoxedTask, boxed};
use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_core::records::users::{Author, PLATFORM};
use pacemaker_raft::{Proposer, Replica};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;

use crate::auth::random::random_key;

/// The longest time between two looks at the state: some tasks become due without a change.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The pause before a new leader tries again to catch up with earlier leaders.
const CATCH_UP_DELAY: Duration = Duration::from_millis(100);
/// The pause after a panic: long, because it probably happens again.
const PANIC_DELAY: Duration = Duration::from_secs(60);
/// The time between two checks whether a majority follows this leader.
const MAJORITY_INTERVAL: Duration = Duration::from_secs(1);
/// After this many failed checks in a row, the duties end. Raft lets a leader that hears nothing keep its title.
const MAJORITY_CHECKS: u32 = 5;

/// Work of one kind that the leader does.
pub(crate) trait Duty: Clone + Send + Sync + 'static {
    /// Identifies a task: two with the same key never run at once.
    type Key: Clone + Ord + Send + 'static;
    /// A task, and what it remembers between attempts.
    type Task: Send + 'static;

    /// The most tasks at once, including those that wait for another attempt.
    const CONCURRENCY: usize = usize::MAX;
    /// The time between a change and the next look at the state, which changes constantly under load.
    const POLL_DELAY: Duration = Duration::from_millis(100);

    /// Called on a new clone whenever this pacemaker begins to lead.
    fn begin(&mut self, _term: u64) {}

    /// Finds the tasks that are due. Tasks that are already running may be among them.
    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)>;

    /// Tries to complete a task. After a pause, it may no longer be due.
    fn attempt(&self, task: &mut Self::Task) -> impl Future<Output = AttemptOutcome> + Send;
}

/// Proposes a command that a duty has decided on, with the platform as its author in the audit log.
pub(crate) async fn propose_as_platform(proposer: &Proposer, command: Command) -> Result<(), String> {
    let key = random_key().ok_or("could not generate a key")?;
    let author = Author { name: PLATFORM.to_owned(), address: None };
    match proposer.propose(command.with_key(key).with_author(Some(author))).await {
        Ok(outcome) => outcome.map(drop).map_err(|rejection| rejection.to_string()),
        Err(error) => Err(error.to_string()),
    }
}

/// The next step after an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AttemptOutcome {
    /// The task ends. If it is still due, it starts again.
    Done,
    /// Another attempt, after this pause.
    RetryAfter(Duration),
}

/// Starts the loops of duties.
#[derive(Debug)]
pub(crate) struct Duties<'a> {
    tasks: &'a mut JoinSet<()>,
    proposer: &'a Proposer,
    replica: &'a Arc<Replica>,
    shutdown: &'a CancellationToken,
    /// The number of times that this pacemaker has lost its majority as the leader.
    lost_majorities: watch::Receiver<u64>,
}

/// The work of a duty in one term, without the duty's type.
type TermWork = Box<dyn Fn(u64) -> BoxedTask + Send + Sync>;

impl<'a> Duties<'a> {
    pub(crate) fn new(
        tasks: &'a mut JoinSet<()>,
        proposer: &'a Proposer,
        replica: &'a Arc<Replica>,
        shutdown: &'a CancellationToken,
    ) -> Self {
        let (losses, lost_majorities) = watch::channel(0);
        let watching = shutdown.clone().run_until_cancelled_owned(watch_majority(proposer.clone(), losses));
        tasks.spawn(boxed(async { watching.await.unwrap_or_default() }));
        Self { tasks, proposer, replica, shutdown, lost_majorities }
    }

    /// Carries out a duty whenever this pacemaker leads, until `shutdown`.
    pub(crate) fn start(&mut self, duty: impl Duty) {
        let replica = Arc::clone(self.replica);
        let work: TermWork = Box::new(move |term| {
            let mut duty = duty.clone();
            let replica = Arc::clone(&replica);
            duty.begin(term);
            Box::pin(async move { work(duty, &replica).await })
        });

        let running = run(work, self.proposer.clone(), Arc::clone(self.replica), self.lost_majorities.clone());
        let running = self.shutdown.clone().run_until_cancelled_owned(running);
        self.tasks.spawn(boxed(async { running.await.unwrap_or_default() }));
    }
}

/// Counts the times that a leader loses its majority. Never returns.
async fn watch_majority(proposer: Proposer, losses: watch::Sender<u64>) {
    let mut failed_checks = 0_u32;
    loop {
        tokio::time::sleep_until(host::next_aligned_tick(MAJORITY_INTERVAL)).await;
        let is_alone = proposer.status().is_leader && !proposer.has_quorum();
        failed_checks = if is_alone { failed_checks.saturating_add(1) } else { 0 };

        if failed_checks == MAJORITY_CHECKS {
            tracing::warn!("no majority answers this leader: ending its duties");
            losses.send_modify(|count| *count += 1);
        }
    }
}

/// Carries out a duty in each term that this pacemaker leads. Never returns.
async fn run(work: TermWork, proposer: Proposer, replica: Arc<Replica>, mut lost_majorities: watch::Receiver<u64>) {
    // Refusing the commands of a duty is not enough, because it also acts on servers, buckets and files.
    replica.until_adopted().await;

    loop {
        let status = proposer.status();
        tokio::select! {
            () = proposer.leadership_changed(status) => {}
            // The duty begins again once a majority has confirmed this leader.
            Ok(()) = lost_majorities.changed() => {}
            () = lead(&work, &proposer, status.term), if status.is_leader => {}
        }
    }
}

async fn lead(work: &TermWork, proposer: &Proposer, term: u64) {
    // What earlier leaders have done must not be done again.
    while let Err(error) = proposer.barrier_as_leader().await {
        tracing::debug!(%error, "could not catch up with earlier leaders yet: trying again");
        host::delay(CATCH_UP_DELAY).await;
    }

    // The panic hook has logged the bug. Afterwards, the duty begins again.
    if contain(work(term)).await.is_err() {
        host::delay(PANIC_DELAY).await;
    }
}

/// Starts the tasks that are due. Dropping the future stops all tasks.
async fn work<D: Duty>(mut duty: D, replica: &Replica) {
    let mut changes = replica.changes();
    let mut clock = host::ticker(POLL_INTERVAL);
    let mut tasks = JoinSet::new();
    let mut running = BTreeMap::<D::Key, AbortHandle>::new();

    loop {
        // A task that has ended may be due again, and a duty may name it only once.
        while tasks.try_join_next().is_some() {}
        running.retain(|_, task| !task.is_finished());

        for (key, task) in replica.read(|state| duty.due(state)) {
            if running.len() < D::CONCURRENCY && !running.contains_key(&key) {
                running.insert(key, tasks.spawn(boxed(attempt_until_done(duty.clone(), task))));
            }
        }

        tokio::select! {
            Some(_) = tasks.join_next() => {}
            _ = changes.changed() => {}
            _ = clock.tick() => {}
        }
        host::delay(D::POLL_DELAY).await;
    }
}

async fn attempt_until_done<D: Duty>(duty: D, mut task: D::Task) {
    loop {
        let delay = match contain(duty.attempt(&mut task)).await {
            Ok(AttemptOutcome::Done) => return,
            Ok(AttemptOutcome::RetryAfter(delay)) => delay,
            Err(_) => {
                tracing::error!("a task of the leader panicked: trying again in a minute");
                PANIC_DELAY
            }
        };
        host::delay(delay).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// Three tasks, of which the first attempt panics and the second fails.
    #[derive(Clone)]
    struct FailingDuty(Arc<[AtomicU32; 3]>);

    impl Duty for FailingDuty {
        type Key = usize;
        type Task = usize;
        const CONCURRENCY: usize = 2;

        fn due(&mut self, _: &State) -> Vec<(usize, usize)> {
            self.0
                .iter()
                .enumerate()
                .filter(|(_, attempts)| attempts.load(Ordering::Relaxed) < 3)
                .map(|(number, _)| (number, number))
                .collect()
        }

        async fn attempt(&self, task: &mut usize) -> AttemptOutcome {
            match self.0[*task].fetch_add(1, Ordering::Relaxed) {
                0 => panic!("a defect"),
                1 => AttemptOutcome::RetryAfter(PANIC_DELAY),
                _ => AttemptOutcome::Done,
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn tasks_are_retried_until_done_with_limited_concurrency() {
        let duty = FailingDuty(Arc::default());
        let attempts = || duty.0.iter().map(|attempts| attempts.load(Ordering::Relaxed)).collect::<Vec<_>>();
        let replica = Replica::default();
        let mut working = std::pin::pin!(work(duty.clone(), &replica));

        let early = tokio::time::timeout(PANIC_DELAY / 2, &mut working).await;
        assert!(early.is_err());
        assert_eq!(attempts(), [1, 1, 0], "only two at once");

        let late = tokio::time::timeout(PANIC_DELAY * 10, &mut working).await;
        assert!(late.is_err());
        assert_eq!(attempts(), [3, 3, 3], "none after it was done");
    }
}
