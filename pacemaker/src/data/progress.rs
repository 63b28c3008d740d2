//! Notices work that makes no progress. Failures say nothing about a request that never ends, or that only crawls.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use common::time::Span;
use futures_util::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::services::Content;

/// The time without progress that is reported. With the minute before a round, users hear of it within five minutes.
const STALL_LIMIT: host::Interval = host::Interval::new("stall", Duration::from_mins(3));

/// When some work last made progress; clones share it.
#[derive(Clone, Debug)]
pub(super) struct Progress(Arc<Mutex<Instant>>);

impl Progress {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    fn record(&self) {
        *self.0.lock() = Instant::now();
    }

    /// Counts each part of a large upload as progress.
    pub(super) fn counting(&self, bytes: Content) -> Content {
        let progress = self.clone();
        bytes.inspect_ok(move |_| progress.record()).boxed()
    }

    /// Does the work. If it stalls, `report` gets the reason in words once, and the work continues.
    pub(super) async fn watch<T>(&self, work: impl Future<Output = T>, report: impl AsyncFnOnce(String)) -> T {
        self.record();
        let mut work = pin!(work);
        let reporting = async {
            self.until_stalled().await;
            let limit = Span::seconds(STALL_LIMIT.get().as_secs()).rounded();
            report(format!("it has made no progress for {limit}, probably because the bucket is too slow")).await;
        };

        tokio::select! {
            outcome = &mut work => return outcome,
            () = reporting => {}
        }
        work.await
    }

    async fn until_stalled(&self) {
        loop {
            let deadline = *self.0.lock() + STALL_LIMIT.get();
            if deadline <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(deadline).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::stream;

    use super::*;

    /// True if an upload with this time between its parts is reported.
    async fn is_reported(pause: Duration) -> bool {
        let progress = Progress::new();
        let parts = stream::iter(0..5).then(move |_| async move {
            host::delay(pause).await;
            Ok(Bytes::new())
        });

        let mut reason = None;
        let count = progress.watch(progress.counting(parts.boxed()).count(), async |text| reason = Some(text)).await;

        assert_eq!(count, 5, "the work continues");
        reason.is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn long_upload_is_only_reported_if_it_stalls() {
        assert!(!is_reported(Duration::from_mins(2)).await);
        assert!(is_reported(Duration::from_mins(4)).await);
    }
}
