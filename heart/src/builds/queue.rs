//! Limits the number of builds at once, and knows which jobs the waiting builds wait for.
//!
//! Builds start in the order of their arrival, but previews give way: they start last, and never hold all places. On a
//! node with one place, another build therefore starts next to a preview's.

use common::assignment::PreviewBuild;
use common::id::JobId;
use tokio::sync::watch;

/// The builds of a heart.
#[derive(Debug)]
pub(crate) struct BuildQueue {
    places: usize,
    /// All builds, in the order of their arrival.
    builds: watch::Sender<Vec<QueuedBuild>>,
}

/// The rank of a build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    Normal,
    Preview,
}

#[derive(Clone, Copy, Debug)]
struct QueuedBuild {
    job: JobId,
    priority: Priority,
    is_running: bool,
}

/// A place in the queue, and then the right to build, until it is dropped.
#[derive(Debug)]
pub(crate) struct BuildPermit<'queue> {
    queue: &'queue BuildQueue,
    job: JobId,
}

impl BuildQueue {
    /// A queue that runs at least one build: it may have been assigned before the node was excluded from builds.
    pub(crate) fn new(concurrency: u16) -> Self {
        Self { places: usize::from(concurrency.max(1)), builds: watch::Sender::default() }
    }

    /// Waits for a job's turn. If that takes time, `on_wait` gets the jobs that are being built.
    pub(crate) async fn acquire<F: Future<Output = ()>>(
        &self,
        job: JobId,
        priority: Priority,
        on_wait: impl FnOnce(Vec<JobId>) -> F,
    ) -> BuildPermit<'_> {
        let permit = BuildPermit { queue: self, job };
        self.change(|builds| builds.push(QueuedBuild { job, priority, is_running: false }));

        let mut builds = self.builds.subscribe();
        let running = Vec::from_iter(builds.borrow().iter().filter(|build| build.is_running).map(|build| build.job));
        if !running.contains(&job) {
            on_wait(running).await;
            let has_started =
                |builds: &Vec<QueuedBuild>| builds.iter().any(|build| build.job == job && build.is_running);
            drop(builds.wait_for(has_started).await.expect("the queue has the sender"));
        }
        permit
    }

    /// Changes the list, and starts the builds whose turn has come.
    fn change(&self, change: impl FnOnce(&mut Vec<QueuedBuild>)) {
        self.builds.send_modify(|builds| {
            change(builds);
            while let Some(next) = self.next_to_start(builds) {
                builds[next].is_running = true;
            }
        });
    }

    fn next_to_start(&self, builds: &[QueuedBuild]) -> Option<usize> {
        let running = |priority| builds.iter().filter(|build| build.is_running && build.priority == priority).count();
        let first_waiting = |priority| builds.iter().position(|build| !build.is_running && build.priority == priority);
        let has_free_place = running(Priority::Normal) + running(Priority::Preview) < self.places;

        if let Some(next) = first_waiting(Priority::Normal) {
            return (has_free_place || running(Priority::Normal) == 0).then_some(next);
        }
        let has_place_for_preview = has_free_place && running(Priority::Preview) < PreviewBuild::places(self.places);
        if has_place_for_preview { first_waiting(Priority::Preview) } else { None }
    }
}

impl Drop for BuildPermit<'_> {
    fn drop(&mut self) {
        self.queue.change(|builds| {
            // A job that was assigned again may be listed twice, and its earlier build ends first.
            if let Some(position) = builds.iter().position(|build| build.job == self.job) {
                builds.remove(position);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// G7
    #[test]
    fn build_for_production_never_waits_for_previews() {
        for places in [1, 2] {
            let queue = BuildQueue::new(places);
            let enter = |job, priority| Box::pin(queue.acquire(JobId(job), priority, async |_| ()));

            let first_preview = enter(1, Priority::Preview).now_or_never();
            let mut second_preview = enter(2, Priority::Preview);
            assert!(first_preview.is_some() && (&mut second_preview).now_or_never().is_none());

            let fix = enter(3, Priority::Normal).now_or_never();
            let mut next_fix = enter(4, Priority::Normal);
            assert!(fix.is_some() && (&mut next_fix).now_or_never().is_none());

            drop(fix);
            let next_fix = next_fix.now_or_never();
            assert!(next_fix.is_some() && (&mut second_preview).now_or_never().is_none());

            drop((first_preview, next_fix));
            assert!(second_preview.now_or_never().is_some());
        }
    }
}
