//! Tells from the cluster's answers whether this node was removed.

use std::time::{Duration, Instant};

use crate::error::Error;

/// How long every answer must report the removal before the node believes it.
const CONFIRM_AFTER: Duration = Duration::from_secs(3);

/// What the pacemakers' answers say about the removal of this node.
///
/// A single answer stops no applications, even if no pacemaker can be reached after it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Removal {
    /// The time of the first answer in an unbroken series of answers that report the removal.
    since: Option<Instant>,
}

impl Removal {
    /// Records an answer at `now`. Returns true if the node was removed beyond doubt.
    pub fn is_confirmed<T>(&mut self, answer: &Result<T, Error>, now: Instant) -> bool {
        match answer {
            Err(error) if error.is_removal() => {
                let since = *self.since.get_or_insert(now);
                now.saturating_duration_since(since) >= CONFIRM_AFTER
            }
            // An unreachable pacemaker says nothing about the removal.
            Err(error) if error.is_unreachable() => false,
            Ok(_) | Err(_) => {
                self.since = None;
                false
            }
        }
    }

    /// True if the last answer reported the removal.
    pub fn is_reported(self) -> bool {
        self.since.is_some()
    }
}

#[cfg(test)]
mod tests {
    use common::api::Problem;

    use super::*;

    fn refused(status: u16, code: &str) -> Result<(), Error> {
        Err(Error::Refused {
            action: "watch",
            problem: Box::new(Problem {
                status,
                code: code.to_owned(),
                title: String::new(),
                detail: String::new(),
                faults: Vec::new(),
                dry_run: None,
            }),
        })
    }

    #[test]
    fn node_accepts_its_removal_only_after_persistent_refusals() {
        let removed = refused(403, "node_removed");
        let unavailable = refused(503, "not_ready");
        let start = Instant::now();
        let mut removal = Removal::default();

        assert!(!removal.is_confirmed(&removed, start));
        assert!(removal.is_reported());
        assert!(!removal.is_confirmed(&unavailable, start + 2 * CONFIRM_AFTER));
        assert!(removal.is_confirmed(&removed, start + CONFIRM_AFTER));

        assert!(!removal.is_confirmed(&Ok(()), start + CONFIRM_AFTER));
        assert!(!removal.is_reported());
        assert!(!removal.is_confirmed(&removed, start + 2 * CONFIRM_AFTER));
    }
}
