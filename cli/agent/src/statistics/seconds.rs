//! The seconds of the last hour, in memory.

use std::collections::VecDeque;
use std::sync::Arc;

use common::statistics::Moment;

use super::chunks::{Chunk, split};

/// How many seconds are kept.
const RETAINED_SECONDS: u64 = 3600;
/// The limit on their total size in bytes: with 1,000 busy instances behind a router, it is enough for half an hour.
const MAX_BYTES: usize = 64 << 20;

/// The recent seconds, ordered by time. Encoded seconds need a tenth of the memory.
#[derive(Debug, Default)]
pub(super) struct Seconds {
    entries: VecDeque<Second>,
    bytes: usize,
    /// The first second since which none is missing.
    since: Option<u64>,
}

/// The time of a second, and its encoded content.
pub(super) type Second = (u64, Arc<[Chunk]>);

fn size(chunks: &[Chunk]) -> usize {
    chunks.iter().map(|chunk| size_of::<Chunk>() + chunk.bytes.len()).sum()
}

impl Seconds {
    /// Adds a second, and drops the oldest seconds if there is no room.
    pub(super) fn add(&mut self, second: u64, moment: &Moment) {
        // If the clock was set back, drop the seconds that are now in the future.
        while let Some((_, chunks)) = self.entries.pop_back_if(|(newest, _)| *newest > second) {
            self.bytes -= size(&chunks);
        }

        let chunks = split(moment);
        self.bytes += size(&chunks);
        self.entries.push_back((second, chunks.into()));

        let since = self.since.get_or_insert(second);
        *since = (*since).min(second);
        while let Some((oldest, chunks)) = self.entries.front()
            && (oldest.saturating_add(RETAINED_SECONDS) <= second || self.bytes > MAX_BYTES)
        {
            self.bytes -= size(chunks);
            *since = (*since).max(oldest.saturating_add(1));
            self.entries.pop_front();
        }
    }

    /// The first second since which none is missing; `None` if there is none yet.
    pub(super) fn since(&self) -> Option<u64> {
        self.since
    }

    /// The seconds between two times. They are filtered one by one, because the clock may have been set.
    pub(super) fn between(&self, from: u64, until: u64) -> Vec<Second> {
        self.entries.iter().filter(|(second, _)| (from..until).contains(second)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_hour_of_samples_is_kept() {
        let mut seconds = Seconds::default();
        assert_eq!(seconds.since(), None);
        for second in 1000..=9000 {
            seconds.add(second, &Moment::default());
        }

        assert_eq!(seconds.since(), Some(5401));
        assert_eq!(seconds.between(0, u64::MAX).len(), 3600);
        assert_eq!(seconds.between(8990, 8995).len(), 5);
    }

    #[test]
    fn future_samples_are_dropped_when_the_clock_is_set_back() {
        let mut seconds = Seconds::default();
        for second in (9000..9010).chain(5000..5005) {
            seconds.add(second, &Moment::default());
        }

        assert_eq!(seconds.since(), Some(5000));
        assert_eq!(seconds.between(0, u64::MAX).len(), 5);
    }
}
