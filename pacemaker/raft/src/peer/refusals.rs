//! Limits how often the refusal of a peer is logged.
//!
//! A peer that was refused tries again for as long as it runs. One line a minute is enough to notice it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Time between two log lines about the same refusal.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// How many members and codes to remember: more than any group has, but limited, because a peer could make up numbers.
const ENTRIES_MAX: usize = 256;

/// When each refusal was last logged.
#[derive(Debug, Default)]
pub struct Refusals {
    logged: Mutex<BTreeMap<(u64, &'static str), Instant>>,
}

impl Refusals {
    /// True if this refusal should be logged now.
    pub fn should_log(&self, member: u64, code: &'static str, now: Instant) -> bool {
        let mut logged = self.logged.lock();
        let is_recent = |at: &Instant| now.saturating_duration_since(*at) < LOG_INTERVAL;
        if logged.get(&(member, code)).is_some_and(is_recent) {
            return false;
        }

        if logged.len() >= ENTRIES_MAX {
            logged.retain(|_, at| is_recent(at));
        }
        if logged.len() >= ENTRIES_MAX {
            return false;
        }

        logged.insert((member, code), now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_distinct_refusal_is_logged_once_a_minute() {
        let refusals = Refusals::default();
        let start = Instant::now();

        assert!(refusals.should_log(4, "member_removed", start));
        assert!(refusals.should_log(4, "log_lost", start));
        assert!(refusals.should_log(5, "member_removed", start));
        let later = start + LOG_INTERVAL - Duration::from_millis(1);
        assert!(!refusals.should_log(4, "member_removed", later));
        assert!(refusals.should_log(4, "member_removed", start + LOG_INTERVAL));
    }

    #[test]
    fn bogus_member_ids_expire_and_cannot_flood_the_log() {
        let refusals = Refusals::default();
        let start = Instant::now();

        let logged = (0..10_000).filter(|member| refusals.should_log(*member, "not_a_member", start));

        assert_eq!(logged.count(), ENTRIES_MAX);
        assert!(refusals.should_log(10_001, "not_a_member", start + LOG_INTERVAL));
    }
}
