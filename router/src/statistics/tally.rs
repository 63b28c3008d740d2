//! Request counts per instance, for the node's statistics.
//!
//! Each worker adds to its own copy. The first request since the last reading sends the copy to the reader. So the
//! reader only visits copies with new counts, and misses none whose instance is gone.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::id::ApplicationId;
use common::statistics::{BUCKETS, Counters, Latency, PeriodMetrics, Subject, bucket};

/// A request that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FinishedRequest {
    /// The time from the request's head to the end of its response, or to the response's head if a tunnel followed.
    pub(crate) duration: Duration,
    /// The application failed.
    pub(crate) is_error: bool,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
}

/// The counts of one subject, per worker.
pub(crate) struct Tallies {
    subject: Subject,
    /// Created when a worker first counts.
    workers: Box<[OnceLock<Arc<Tally>>]>,
    reader: TallySender,
}

/// Sends copies with new counts to the reader.
#[derive(Clone)]
pub(crate) struct TallySender(Sender<Arc<Tally>>);

/// One worker's copy, aligned to two cache lines so that copies never share one.
#[repr(align(128))]
struct Tally {
    subject: Subject,
    /// The copy is on its way to the reader.
    is_queued: AtomicBool,
    errors: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    durations: [AtomicU32; BUCKETS],
}

common::debug_fields!(Tallies, subject);

common::debug_fields!(TallySender);

impl Tallies {
    pub(crate) fn new(subject: Subject, workers: usize, reader: TallySender) -> Self {
        Self { subject, workers: (0..workers).map(|_| OnceLock::new()).collect(), reader }
    }

    /// Counts a request that `worker` has handled.
    pub(crate) fn count(&self, worker: usize, request: FinishedRequest) {
        let tally = self.workers[worker].get_or_init(|| Arc::new(Tally::new(self.subject.clone())));
        tally.add(request);
        // Sequentially consistent with `take`: either `take` reads what was just added, or the copy is sent again.
        if !tally.is_queued.load(Ordering::SeqCst) && !tally.is_queued.swap(true, Ordering::SeqCst) {
            self.reader.send(tally);
        }
    }
}

impl TallySender {
    /// Creates the sender, and the function that reads what it sends.
    pub(crate) fn pair() -> (Self, Counters) {
        let (sender, receiver) = mpsc::channel();
        (Self(sender), read(receiver))
    }

    fn send(&self, tally: &Arc<Tally>) {
        // Requests to the API belong to no application.
        if tally.subject.application != ApplicationId(0) && self.0.send(Arc::clone(tally)).is_err() {
            tracing::trace!("dropped request counts: their reader is gone");
        }
    }
}

fn read(channel: Receiver<Arc<Tally>>) -> Counters {
    Box::new(move |_, sample| {
        // Copies that arrive from now on are left for the next reading.
        let tallies: Vec<_> = channel.try_iter().collect();
        for tally in tallies {
            sample.add(tally.subject.clone(), tally.take());
        }
    })
}

impl Tally {
    fn new(subject: Subject) -> Self {
        Self {
            subject,
            is_queued: AtomicBool::new(false),
            errors: AtomicU64::new(0),
            bytes_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
            durations: [const { AtomicU32::new(0) }; BUCKETS],
        }
    }

    fn add(&self, request: FinishedRequest) {
        let counts = [
            (&self.errors, u64::from(request.is_error)),
            (&self.bytes_in, request.bytes_in),
            (&self.bytes_out, request.bytes_out),
        ];
        for (counter, amount) in counts.into_iter().filter(|(_, amount)| *amount > 0) {
            counter.fetch_add(amount, Ordering::SeqCst);
        }

        let microseconds = u64::try_from(request.duration.as_micros()).unwrap_or(u64::MAX);
        self.durations[bucket(microseconds)].fetch_add(1, Ordering::SeqCst);
    }

    /// Returns and resets the counts since the last reading.
    fn take(&self) -> PeriodMetrics {
        self.is_queued.store(false, Ordering::SeqCst);
        let take = |counter: &AtomicU64| counter.swap(0, Ordering::SeqCst);
        let durations = self.durations.iter().map(|count| match count.load(Ordering::SeqCst) {
            0 => 0,
            _ => u64::from(count.swap(0, Ordering::SeqCst)),
        });
        PeriodMetrics {
            latency: Latency::new(durations.collect()),
            errors: take(&self.errors),
            bytes_in: take(&self.bytes_in),
            bytes_out: take(&self.bytes_out),
            ..PeriodMetrics::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use common::statistics::Moment;
    use common::time::Span;

    use super::*;

    const ENDED: FinishedRequest =
        FinishedRequest { duration: Duration::from_millis(5), is_error: false, bytes_in: 10, bytes_out: 100 };

    fn subject(application: u64) -> Subject {
        Subject { application: ApplicationId(application), instance_type: None, version: None, instance: None }
    }

    #[test]
    fn each_request_is_counted_once_even_if_its_instance_is_gone() {
        let (channel, mut counters) = TallySender::pair();
        let tallies = Tallies::new(subject(1), 2, channel.clone());
        let mut read = || {
            let mut sample = Moment::default();
            counters(Span::seconds(1), &mut sample);
            sample.amounts
        };
        assert!(read().is_empty());

        tallies.count(0, ENDED);
        tallies.count(1, ENDED);
        tallies.count(1, FinishedRequest { is_error: true, ..ENDED });
        drop(tallies);
        Tallies::new(subject(0), 1, channel).count(0, ENDED);

        let amounts = read();
        assert_eq!(amounts.len(), 1);
        let amount = &amounts[&subject(1)];
        assert_eq!((amount.latency.requests(), amount.errors), (3, 1));
        assert_eq!((amount.bytes_in, amount.bytes_out), (30, 300));
        assert!(read().is_empty());
    }

    #[test]
    fn no_count_is_lost_during_a_concurrent_read() {
        const REQUESTS: u64 = 20_000;
        let (channel, mut counters) = TallySender::pair();
        let tallies = Tallies::new(subject(1), 2, channel);
        let mut sample = Moment::default();

        std::thread::scope(|scope| {
            let workers = [0, 1].map(|worker| {
                let tallies = &tallies;
                scope.spawn(move || (0..REQUESTS).for_each(|_| tallies.count(worker, ENDED)))
            });
            while !workers.iter().all(std::thread::ScopedJoinHandle::is_finished) {
                counters(Span(0), &mut sample);
            }
        });
        counters(Span(0), &mut sample);

        let amount = &sample.amounts[&subject(1)];
        assert_eq!(amount.latency.requests(), 2 * REQUESTS);
        assert_eq!(amount.bytes_out, 200 * REQUESTS);
    }
}
