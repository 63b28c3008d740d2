//! Applications that recently lacked capacity for requests of crons.
//!
//! A slot that has been due for longer than [`CRON_GRACE`] is missed, unless it was noticed in time and only had to
//! wait. The leader remembers such waits. It also records a lasting shortage from time to time, so that the next leader
//! knows about it.

use std::collections::BTreeMap;

use common::id::ApplicationId;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::limits::{CRON_CLOCK_SLACK, CRON_GRACE};

/// A period in which something that was due lacked capacity, by the wall clocks of leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortage {
    /// The time when the shortage began.
    pub since: Timestamp,
    /// The last known time of the shortage.
    pub until: Timestamp,
}

/// Recent shortages of one application, or of all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortages(BTreeMap<Option<ApplicationId>, Shortage>);

impl Shortages {
    /// Drops shortages that ended so long ago that they cannot explain anything that is due.
    pub fn forget_old(&mut self, wall: Timestamp) {
        self.0.retain(|_, shortage| {
            if shortage.until > wall.after(CRON_CLOCK_SLACK) {
                // The clock was ahead, so the real time of this shortage is unknown.
                return false;
            }

            // The wall clock may have been set back.
            shortage.since = shortage.since.min(wall);
            shortage.until = shortage.until.min(wall);
            wall.since(shortage.until) <= CRON_GRACE
        });
    }

    /// Records a shortage that began at `since`, or extends a known shortage. No key means all applications.
    pub fn record(&mut self, key: Option<ApplicationId>, since: Timestamp, now: Timestamp) {
        let shortage = self.0.entry(key).or_insert(Shortage { since, until: now });
        shortage.since = shortage.since.min(since);
        shortage.until = now;
    }

    /// Drops the shortage of an application that is being removed.
    pub(crate) fn forget(&mut self, application: ApplicationId) {
        self.0.remove(&Some(application));
    }

    /// The shortage of an application, or of all applications if `key` is None.
    pub fn get(&self, key: Option<ApplicationId>) -> Option<Shortage> {
        self.0.get(&key).copied()
    }

    /// Every shortage, with its application if it concerns only one.
    pub fn iter(&self) -> impl Iterator<Item = (Option<ApplicationId>, Shortage)> {
        self.0.iter().map(|(key, shortage)| (*key, *shortage))
    }

    /// True if a slot or run that became due at this time was noticed in time, and has lacked capacity ever since.
    pub fn covers(&self, application: ApplicationId, due: Timestamp) -> bool {
        [Some(application), None]
            .into_iter()
            .filter_map(|key| self.get(key))
            .any(|shortage| shortage.since.since(due) <= CRON_GRACE)
    }
}
