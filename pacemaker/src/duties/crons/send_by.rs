//! The latest time at which the request of a recorded attempt may be sent.

use std::time::Duration;

use common::time::Timestamp;
use rustix::time::{ClockId, clock_gettime};

use crate::wall_clock::WallClock;

/// How long after the start of its proposal a request may be sent. A process that was paused in between may have been
/// replaced, which it can only see from its clock.
const SEND_WITHIN: Duration = Duration::from_secs(2);
/// How far the wall clock may be set forward in the meantime. Beyond that, nothing is sent: for a virtual machine that
/// was paused, this is the only clock that shows it.
const SET_FORWARD_MAX: Duration = Duration::from_secs(3);

/// The end of the time for sending.
#[derive(Clone, Copy, Debug)]
pub(super) struct SendBy {
    wall: WallClock,
    /// The wall clock at the time of the decision.
    decided: Timestamp,
    /// The start, by a clock that continues while the machine is suspended, unlike that of timers.
    started: Duration,
}

impl SendBy {
    /// Starts now; `decided` is the time in the decision.
    pub(super) fn begin(wall: WallClock, decided: Timestamp) -> Self {
        Self {
            wall,
            decided,
            started: since_boot(),
        }
    }

    /// The time that is left.
    pub(super) fn remaining(&self) -> Duration {
        let elapsed = since_boot().saturating_sub(self.started);
        let by_wall = self.wall.real_duration(self.wall.now().since(self.decided));
        remaining(elapsed, by_wall)
    }

    /// True if nothing may be sent now.
    pub(super) fn is_past(&self) -> bool {
        self.remaining().is_zero()
    }
}

fn remaining(elapsed: Duration, by_wall: Duration) -> Duration {
    if by_wall > SEND_WITHIN + SET_FORWARD_MAX {
        return Duration::ZERO;
    }
    SEND_WITHIN.saturating_sub(elapsed)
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
    use common::time::Span;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn send_deadline_expires_by_either_clock() {
        assert_eq!(remaining(Duration::ZERO, Duration::ZERO), SEND_WITHIN);
        assert_eq!(remaining(SECOND, SECOND), SECOND);
        assert_eq!(remaining(SEND_WITHIN, Duration::ZERO), Duration::ZERO);
        assert_eq!(remaining(60 * SECOND, SECOND), Duration::ZERO);
        // Setting a clock right by some seconds does not stop anything, but a machine that slept does.
        assert_eq!(remaining(SECOND, 4 * SECOND), SECOND);
        assert_eq!(remaining(SECOND, 6 * SECOND), Duration::ZERO);
    }

    #[test]
    fn request_planned_before_a_long_pause_is_not_sent() {
        let wall = WallClock::system();
        let now = wall.now();

        assert!(!SendBy::begin(wall, now).is_past());
        let paused = Timestamp(now.0 - Span::seconds(3_600).0);
        assert!(SendBy::begin(wall, paused).is_past());
        let asleep = SendBy {
            started: since_boot().saturating_sub(3_600 * SECOND),
            ..SendBy::begin(wall, now)
        };
        assert!(asleep.is_past());
    }
}
