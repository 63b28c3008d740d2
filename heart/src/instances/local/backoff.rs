//! How long an instance waits before it is started again.

use common::time::Span;
use host::Backoff;

/// The first delay after the immediate restart.
pub const BACKOFF_FIRST: Span = Span::seconds(1);
/// The longest delay.
pub const BACKOFF_LIMIT: Span = Span::seconds(300);
/// How long an instance must run to be considered well, so that its next crash counts as the first.
pub const STABLE_AFTER: Span = Span::seconds(300);

/// The delay before restart number `restarts + 1`: none, then 1 s, doubling up to 5 min.
///
/// A process that never passed its start check, or never started, waits at least one second: an immediate restart
/// would only fail again, and users would hardly notice the failure.
pub fn delay_before_restart(restarts: u32, had_run: bool) -> Span {
    let step = if had_run { restarts } else { restarts.max(1) };
    if step == 0 {
        return Span(0);
    }
    let wait = Backoff::new(BACKOFF_FIRST.duration(), BACKOFF_LIMIT.duration()).wait_after(step);
    u64::try_from(wait.as_millis()).map_or(BACKOFF_LIMIT, Span)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_restart_is_immediate_and_then_the_delay_doubles() {
        let waits: Vec<u64> = (0..12).map(|restarts| delay_before_restart(restarts, true).0 / 1000).collect();

        assert_eq!(waits, [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
    }

    #[test]
    fn failed_start_is_not_retried_immediately() {
        assert_eq!(delay_before_restart(0, false), BACKOFF_FIRST);
        assert_eq!(delay_before_restart(1, false), BACKOFF_FIRST);
        assert_eq!(delay_before_restart(2, false), Span::seconds(2));
    }

    #[test]
    fn restart_delay_never_exceeds_the_limit() {
        for restarts in [63, 64, 65, u32::MAX] {
            assert_eq!(delay_before_restart(restarts, true), BACKOFF_LIMIT);
        }
    }
}
