//! The random numbers that decide what the network, the disks and the faults do.

use std::ops::Range;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// `SplitMix64`: small, and the same on every machine.
#[derive(Debug)]
pub(crate) struct Random(Mutex<u64>);

impl Random {
    /// Starts a sequence, which is always the same for the same seed.
    pub(crate) fn new(seed: u64) -> Self {
        Self(Mutex::new(seed))
    }

    /// Returns any number.
    pub(crate) fn number(&self) -> u64 {
        let mut state = self.state();
        *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = *state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in a range, which must not be empty.
    pub(crate) fn within(&self, range: Range<u64>) -> u64 {
        range.start + self.number() % (range.end - range.start)
    }

    /// Returns a duration in a range of milliseconds.
    pub(crate) fn milliseconds(&self, range: Range<u64>) -> Duration {
        Duration::from_millis(self.within(range))
    }

    /// Returns true in `percent` of 100 cases.
    pub(crate) fn chance(&self, percent: u64) -> bool {
        self.within(0..100) < percent
    }

    /// Returns one of `items`, which must not be empty.
    pub(crate) fn pick<T: Copy>(&self, items: &[T]) -> T {
        items[usize::try_from(self.within(0..items.len() as u64)).expect("an index fits")]
    }

    fn state(&self) -> MutexGuard<'_, u64> {
        self.0.lock().expect("the simulation has a single thread")
    }
}
