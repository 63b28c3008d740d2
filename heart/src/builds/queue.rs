//! Limits the number of builds at once, and knows which jobs the waiting builds wait for.

use std::collections::BTreeSet;

use common::id::JobId;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The builds of a heart, which start in the order of their arrival.
#[derive(Debug)]
pub(crate) struct BuildQueue {
    permits: Semaphore,
    running: Mutex<BTreeSet<JobId>>,
}

/// The right to build, until it is dropped.
#[derive(Debug)]
pub(crate) struct BuildPermit<'queue> {
    queue: &'queue BuildQueue,
    job: JobId,
    _permit: SemaphorePermit<'queue>,
}

impl BuildQueue {
    /// A queue that runs at least one build: it may have been assigned before the node was excluded from builds.
    pub(crate) fn new(concurrency: u16) -> Self {
        Self { permits: Semaphore::new(usize::from(concurrency.max(1))), running: Mutex::default() }
    }

    /// Waits for a job's turn. If that takes time, `on_wait` gets the jobs that are being built.
    pub(crate) async fn acquire<F: Future<Output = ()>>(
        &self,
        job: JobId,
        on_wait: impl FnOnce(Vec<JobId>) -> F,
    ) -> BuildPermit<'_> {
        let permit = if let Ok(permit) = self.permits.try_acquire() {
            permit
        } else {
            let running_jobs = self.running.lock().iter().copied().collect();
            let (permit, ()) = tokio::join!(self.permits.acquire(), on_wait(running_jobs));
            permit.expect("the semaphore is never closed")
        };
        self.running.lock().insert(job);
        BuildPermit { queue: self, job, _permit: permit }
    }
}

impl Drop for BuildPermit<'_> {
    fn drop(&mut self) {
        self.queue.running.lock().remove(&self.job);
    }
}
