//! When a pacemaker last responded, and what that means for exclusive instances.
//!
//! The TTL starts when a request is *sent*. The pacemaker receives it later, so the pacemaker's TTL for this node ends
//! after ours. The lease of the shims (`shim::lease`) ends at the same time, and they enforce it when this heart
//! cannot.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use common::id::NodeId;
use common::time::Span;
use pacemaker_client::Client;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::crash_point::Crash;
use crate::instances::local::Fence;
use crate::machine::clock::{Clock, Moment};
use crate::machine::directories::Directories;

/// The pause of both tasks after the cluster has removed this node, because there is little left to ask.
pub(crate) const REMOVED_PAUSE: Duration = Duration::from_secs(60);

/// The context of the two tasks that talk to pacemakers.
#[derive(Clone, Debug)]
pub(crate) struct PacemakerContext {
    pub(crate) node: NodeId,
    /// The ID of the cluster; if empty, that of the current assignment.
    pub(crate) cluster: String,
    pub(crate) client: Client,
    pub(crate) directories: Directories,
    pub(crate) contact: Arc<Contact>,
    pub(crate) clock: Clock,
    pub(crate) crash: Crash,
    pub(crate) shutdown: CancellationToken,
}

/// What the tasks that talk to pacemakers share with the main loop.
#[derive(Debug)]
pub(crate) struct Contact {
    known: Mutex<ContactState>,
    /// Wakes the main loop when a pacemaker responds while the fence is not open.
    pub(crate) heard_again: Notify,
    /// Requests the current assignment, without waiting for a newer one.
    pub(crate) confirm: Notify,
}

/// Under one lock, so that a response right after a judgement is not missed.
#[derive(Debug, Default)]
struct ContactState {
    heard: ContactTimes,
    /// The result of the last judgement.
    fence: Fence,
    /// True once the cluster has removed this node.
    is_removed: bool,
}

/// When pacemakers responded.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ContactTimes {
    /// One TTL after the last acknowledged report was sent, by this heart or an earlier one.
    pub(crate) until: Moment,
    /// When this heart sent its last acknowledged report; its start if there is none.
    pub(crate) acknowledged: Moment,
    /// When the last answered request for the assignment was sent.
    pub(crate) confirmed: Option<Moment>,
}

impl Contact {
    /// The state of a heart that is starting; `until` is left from the heart before it.
    pub(crate) fn new(until: Moment) -> Self {
        let heard = ContactTimes {
            until,
            ..ContactTimes::default()
        };
        Self {
            known: Mutex::new(ContactState {
                heard,
                ..ContactState::default()
            }),
            heard_again: Notify::new(),
            confirm: Notify::new(),
        }
    }

    /// Records that a report sent at `sent` was acknowledged, which is valid for one TTL.
    pub(crate) fn note_acknowledged(&self, sent: Moment, ttl: Span) {
        self.change(|heard| {
            heard.acknowledged = heard.acknowledged.max(sent);
            heard.until = heard.until.max(sent.after(ttl));
        });
    }

    /// Records that a request for the assignment, sent at `sent`, was answered.
    pub(crate) fn note_confirmed(&self, sent: Moment) {
        self.change(|heard| heard.confirmed = heard.confirmed.max(Some(sent)));
    }

    /// Records whether the cluster has removed this node.
    pub(crate) fn note_removed(&self, is_removed: bool) {
        self.known().is_removed = is_removed;
    }

    /// True while the cluster says that it has removed this node, so requests are not urgent.
    pub(crate) fn is_removed(&self) -> bool {
        self.known().is_removed
    }

    /// The time since the last acknowledged report was sent.
    pub(crate) fn silence(&self, now: Moment) -> Span {
        now.since(self.heard().acknowledged)
    }

    /// When pacemakers responded so far.
    pub(crate) fn heard(&self) -> ContactTimes {
        self.known().heard
    }

    /// The state of the fence at `now`, according to this rule.
    pub(crate) fn judge(&self, rule: &mut FenceRule, now: Moment) -> Fence {
        let mut known = self.known();
        known.fence = rule.judge(known.heard, now);
        known.fence
    }

    fn change(&self, change: impl FnOnce(&mut ContactTimes)) {
        let mut known = self.known();
        change(&mut known.heard);
        if known.fence != Fence::Open {
            self.heard_again.notify_one();
        }
    }

    fn known(&self) -> MutexGuard<'_, ContactState> {
        // Each update is a single assignment, so a panic elsewhere leaves the state consistent.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The node's TTL: that of the cluster (`said`), or else the configured one (`told`).
pub(crate) fn node_ttl(said: Span, told: Span) -> Span {
    if said == Span(0) { told } else { said }
}

/// Decides whether exclusive instances may run. Pure: the time is an argument.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FenceRule {
    /// False: they may always run.
    is_needed: bool,
    fence: Fence,
    /// When the node was last known to be cut off; at first, the start of the heart.
    lost_at: Moment,
}

impl FenceRule {
    /// The rule of a node. It is not needed if no other node can start its instances.
    pub(crate) fn new(is_needed: bool) -> Self {
        let fence = if is_needed {
            Fence::Unconfirmed
        } else {
            Fence::Open
        };
        Self {
            is_needed,
            fence,
            lost_at: Moment(0),
        }
    }

    /// The state of the fence at `now`.
    pub(crate) fn judge(&mut self, heard: ContactTimes, now: Moment) -> Fence {
        if !self.is_needed {
            return Fence::Open;
        }
        self.fence = if now > heard.until {
            self.lost_at = now;
            Fence::Closed
        } else if self.fence == Fence::Open || heard.confirmed.is_some_and(|at| at >= self.lost_at)
        {
            Fence::Open
        } else {
            Fence::Unconfirmed
        };
        self.fence
    }

    /// When the fence closes unless a pacemaker responds.
    pub(crate) fn deadline(&self, heard: ContactTimes) -> Option<Moment> {
        match self.fence {
            _ if !self.is_needed => None,
            Fence::Closed => None,
            Fence::Open | Fence::Unconfirmed => Some(heard.until.after(Span(1))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The contact of a node with a TTL of three seconds.
    fn heard(acknowledged: u64, confirmed: Option<u64>) -> ContactTimes {
        ContactTimes {
            until: Moment(acknowledged + 3000),
            acknowledged: Moment(acknowledged),
            confirmed: confirmed.map(Moment),
        }
    }

    #[test]
    fn a_node_that_is_cut_off_for_the_ttl_closes_and_opens_only_when_confirmed() {
        let mut rule = FenceRule::new(true);

        assert_eq!(rule.judge(heard(0, None), Moment(10)), Fence::Unconfirmed);
        assert_eq!(rule.judge(heard(0, Some(5)), Moment(20)), Fence::Open);
        assert_eq!(rule.judge(heard(0, Some(5)), Moment(3000)), Fence::Open);
        assert_eq!(rule.judge(heard(0, Some(5)), Moment(3001)), Fence::Closed);

        // A pacemaker responds again, but the assignment may be outdated.
        let again = heard(3900, Some(5));
        assert_eq!(rule.judge(again, Moment(4000)), Fence::Unconfirmed);
        let confirmed = heard(3900, Some(4000));
        assert_eq!(rule.judge(confirmed, Moment(4001)), Fence::Open);
    }

    #[test]
    fn the_deadline_is_the_first_moment_of_a_closed_fence() {
        let mut rule = FenceRule::new(true);
        let heard = heard(100, Some(100));
        assert_eq!(rule.judge(heard, Moment(200)), Fence::Open);

        let deadline = rule.deadline(heard).unwrap();

        assert_eq!(rule.judge(heard, Moment(deadline.0 - 1)), Fence::Open);
        assert_eq!(rule.judge(heard, deadline), Fence::Closed);
    }

    #[test]
    fn a_node_that_nobody_could_replace_is_never_fenced() {
        let mut rule = FenceRule::new(false);

        assert_eq!(
            rule.judge(ContactTimes::default(), Moment(u64::MAX)),
            Fence::Open
        );
        assert_eq!(rule.deadline(ContactTimes::default()), None);
    }

    #[tokio::test]
    async fn what_is_heard_wakes_the_loop_only_while_the_fence_is_not_open() {
        let contact = Contact::new(Moment(3000));
        let mut rule = FenceRule::new(true);
        let is_woken = async || {
            let woken = contact.heard_again.notified();
            tokio::time::timeout(Duration::ZERO, woken).await.is_ok()
        };

        assert_eq!(contact.judge(&mut rule, Moment(4000)), Fence::Closed);
        contact.note_acknowledged(Moment(4100), Span(3000));
        assert!(is_woken().await);

        assert_eq!(contact.judge(&mut rule, Moment(4200)), Fence::Unconfirmed);
        contact.note_confirmed(Moment(4300));
        assert!(is_woken().await);

        assert_eq!(contact.judge(&mut rule, Moment(4400)), Fence::Open);
        contact.note_acknowledged(Moment(4500), Span(3000));
        assert!(!is_woken().await);
    }
}
