//! Writes the log: everything that waits goes into one frame.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use tokio::sync::mpsc;

use super::appender::Appender;
use super::write::Write;
#[cfg(test)]
use crate::simulation::runtime::advance;

/// The most writes in one frame, which limits how long the first of them waits.
const BATCH_LENGTH: usize = 1024;
/// Once a frame has this many bytes of entries, it takes no more writes.
const BATCH_BYTES: usize = 4 * 1024 * 1024;

/// Time between two checks whether a full disk has room again.
const DISK_FULL_RETRY: Duration = Duration::from_millis(100);

/// Wakes the writing thread.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Carries out the queued writes. The writer runs on a thread; in a simulation, it is a task.
pub(crate) struct Writer {
    appender: Appender,
    waiting: mpsc::Receiver<Write>,
    /// The writes that go into the next frame.
    batch: Vec<Write>,
}

impl Writer {
    pub(super) fn new(appender: Appender, waiting: mpsc::Receiver<Write>) -> Self {
        Self { appender, waiting, batch: Vec::new() }
    }

    /// Writes until the last log store is gone.
    pub(super) fn run(mut self) {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut context = Context::from_waker(&waker);
        loop {
            let timeout = match self.waiting.poll_recv(&mut context) {
                Poll::Ready(Some(first)) => {
                    self.write(first);
                    continue;
                }
                Poll::Ready(None) => return self.appender.close(),
                Poll::Pending => self.appender.seal_if_idle(),
            };
            match timeout {
                Some(timeout) => thread::park_timeout(timeout),
                None => thread::park(),
            }
        }
    }

    fn write(&mut self, first: Write) {
        self.take(first);
        while !self.appender.write(&mut self.batch, self.waiting.is_closed()) {
            #[expect(clippy::disallowed_methods, reason = "a disk that has room again gives no event to wait for")]
            thread::sleep(DISK_FULL_RETRY);
        }
    }

    /// Like [`Self::run`], on a simulated machine. `flushing` takes as long as a flush of its disk, and `is_idle`
    /// says whether there is time for a seal afterwards.
    #[cfg(test)]
    pub(crate) async fn run_simulated<F: Future<Output = ()>>(
        mut self,
        flushing: impl Fn() -> F,
        is_idle: impl Fn() -> bool,
    ) {
        while let Some(first) = self.waiting.recv().await {
            self.take(first);
            flushing().await;
            while !self.appender.write(&mut self.batch, self.waiting.is_closed()) {
                advance(DISK_FULL_RETRY).await;
            }
            if self.waiting.is_empty() && is_idle() {
                self.appender.seal();
            }
        }
        self.appender.close();
    }

    fn take(&mut self, first: Write) {
        let mut bytes = first.bytes();
        self.batch.push(first);
        while self.batch.len() < BATCH_LENGTH && bytes < BATCH_BYTES {
            let Ok(next) = self.waiting.try_recv() else {
                break;
            };
            bytes += next.bytes();
            self.batch.push(next);
        }
    }
}
