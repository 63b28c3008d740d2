//! The age of a decision, by clocks that also count the time for which the machine was suspended or paused.

use std::time::Duration;

use common::time::{Span, Timestamp};
use rustix::time::{ClockId, clock_gettime};

use crate::wall_clock::WallClock;

/// The time for which a decision needs no confirmation from the group. A process that was paused in between may have
/// been replaced, which it can only see from its clock.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// The largest correction of the wall clock that is ignored. Anything beyond that counts as time that has passed: for
/// a virtual machine that was paused, only the wall clock shows the pause.
const SET_FORWARD_MAX: Duration = Duration::from_secs(3);

/// Measures the time since a decision.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stopwatch {
    wall: WallClock,
    /// The wall clock at the time of the decision.
    decided: Timestamp,
    /// The start, by a clock that continues while the machine is suspended, unlike the clock of timers.
    started: Duration,
}

impl Stopwatch {
    /// Starts now; `decided` is the time in the decision.
    pub(super) fn start(wall: WallClock, decided: Timestamp) -> Self {
        Self { wall, decided, started: since_boot() }
    }

    /// Another stopwatch with the same clock, which starts now.
    pub(super) fn restarted(&self) -> Self {
        Self::start(self.wall, self.wall.now())
    }

    /// True while the decision is recent enough to act on.
    pub(super) fn is_fresh(&self) -> bool {
        self.elapsed() < FRESH_FOR
    }

    /// The part of its timeout that an attempt has if it begins now. A late attempt has less, because it must end
    /// before any leader can consider it lost and start another.
    pub(super) fn time_left(&self, timeout: Span) -> Duration {
        let lateness = self.elapsed().saturating_sub(FRESH_FOR);
        self.wall.real_duration(timeout).saturating_sub(lateness)
    }

    fn elapsed(&self) -> Duration {
        let by_wall = self.wall.real_duration(self.wall.now().since(self.decided));
        let by_boot = since_boot().saturating_sub(self.started);
        by_boot.max(by_wall.saturating_sub(SET_FORWARD_MAX))
    }
}

/// The time since the machine was booted, including suspended time.
fn since_boot() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
    let nanoseconds = u32::try_from(now.tv_nsec).unwrap_or(0);
    Duration::new(seconds, nanoseconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stopwatch for which so many seconds have passed by each clock.
    fn after(by_boot: u64, by_wall: u64) -> Stopwatch {
        let wall = WallClock::system();
        Stopwatch {
            wall,
            decided: Timestamp(wall.now().0 - Span::seconds(by_wall).0),
            started: since_boot() - Duration::from_secs(by_boot),
        }
    }

    #[test]
    fn decision_gets_old_by_either_clock() {
        assert!(after(0, 0).is_fresh());
        assert!(!after(2, 0).is_fresh());
        // Setting a clock right by some seconds does not count, but a machine that slept does.
        assert!(after(0, 3).is_fresh());
        assert!(!after(0, 6).is_fresh());
    }

    #[test]
    fn late_attempt_ends_no_later_than_a_punctual_one() {
        let minute = Span::seconds(60);

        assert_eq!(after(0, 0).time_left(minute), minute.duration());
        assert!((45..50).contains(&after(12, 12).time_left(minute).as_secs()));
        assert_eq!(after(0, 3_600).time_left(minute), Duration::ZERO);
    }
}
