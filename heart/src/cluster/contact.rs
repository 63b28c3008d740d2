//! When a pacemaker last responded, and what that means for exclusive instances.
//!
//! The TTL starts when a request is *sent*. The pacemaker receives it later, so the pacemaker's TTL for this node ends
//! after ours. The lease of the shims (`shim::lease`) ends at the same time, and they enforce it when this heart
//! cannot.

use std::sync::Arc;
use std::time::Duration;

use common::id::NodeId;
use common::time::Span;
use pacemaker_client::Client;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::crash_point::Crash;
use crate::instances::local::Fence;
use crate::machine::clock::{Clock, Moment};
use crate::machine::directories::Directories;

/// The pause of both tasks after the cluster has removed this node, because there is little left to ask.
pub(crate) const REMOVED_DELAY: Duration = Duration::from_secs(60);

/// The context of the two tasks that talk to pacemakers.
#[derive(Clone, Debug)]
pub(crate) struct PacemakerContext {
    pub(crate) node: NodeId,
    /// The ID of the cluster; if it is empty, the ID in the current assignment applies.
    pub(crate) cluster: String,
    pub(crate) client: Client,
    pub(crate) directories: Directories,
    pub(crate) contact: Arc<Contact>,
    pub(crate) clock: Clock,
    pub(crate) crash: Crash,
    pub(crate) shutdown: CancellationToken,
}

/// The state that the main loop shares with the tasks that talk to pacemakers.
#[derive(Debug)]
pub(crate) struct Contact {
    state: Mutex<ContactState>,
    /// Wakes the main loop when a pacemaker responds while the fence is not open.
    pub(crate) reconnected: Notify,
    /// Requests the current assignment, without waiting for a newer assignment.
    pub(crate) confirm: Notify,
}

/// The state that is under one lock, so that a response right after an evaluation of the fence is not missed.
#[derive(Debug, Default)]
struct ContactState {
    last_contact: ContactTimes,
    /// The result of the last evaluation.
    fence: Fence,
    /// True once the cluster has removed this node.
    is_removed: bool,
}

/// When pacemakers responded.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ContactTimes {
    /// One TTL after the last acknowledged report was sent, by this heart or an earlier one.
    pub(crate) valid_until: Moment,
    /// When this heart sent its last acknowledged report.
    pub(crate) acknowledged: Option<Moment>,
    /// When the last answered request for the assignment was sent.
    pub(crate) confirmed: Option<Moment>,
}

impl Contact {
    /// The state of a heart that is starting; `valid_until` is left from the heart before it.
    pub(crate) fn new(valid_until: Moment) -> Self {
        let last_contact = ContactTimes { valid_until, ..ContactTimes::default() };
        Self {
            state: Mutex::new(ContactState { last_contact, ..ContactState::default() }),
            reconnected: Notify::new(),
            confirm: Notify::new(),
        }
    }

    /// Records that a report sent at `sent` was acknowledged, which is valid for one TTL.
    pub(crate) fn record_acknowledged(&self, sent: Moment, ttl: Span) {
        self.change(|last_contact| {
            last_contact.acknowledged = last_contact.acknowledged.max(Some(sent));
            last_contact.valid_until = last_contact.valid_until.max(sent.after(ttl));
        });
    }

    /// Records that a request for the assignment, sent at `sent`, was answered.
    pub(crate) fn record_confirmed(&self, sent: Moment) {
        self.change(|last_contact| last_contact.confirmed = last_contact.confirmed.max(Some(sent)));
    }

    /// Records whether the cluster has removed this node.
    pub(crate) fn record_removed(&self, is_removed: bool) {
        self.state.lock().is_removed = is_removed;
    }

    /// True while the cluster says that it has removed this node, so requests are not urgent.
    pub(crate) fn is_removed(&self) -> bool {
        self.state.lock().is_removed
    }

    /// The time since the last acknowledged report was sent, or else since the heart's start.
    pub(crate) fn since_contact(&self, now: Moment) -> Span {
        now.since(self.last_contact().acknowledged.unwrap_or(Moment(0)))
    }

    /// When pacemakers responded so far.
    pub(crate) fn last_contact(&self) -> ContactTimes {
        self.state.lock().last_contact
    }

    /// The state of the fence at `now`, according to this rule.
    pub(crate) fn evaluate(&self, rule: &mut FenceRule, now: Moment) -> Fence {
        let mut state = self.state.lock();
        state.fence = rule.evaluate(state.last_contact, now);
        state.fence
    }

    fn change(&self, change: impl FnOnce(&mut ContactTimes)) {
        let mut state = self.state.lock();
        change(&mut state.last_contact);
        if state.fence != Fence::Open {
            self.reconnected.notify_one();
        }
    }
}

/// The node's TTL: the cluster's TTL, or the configured TTL if the cluster's is zero.
pub(crate) fn node_ttl(cluster_ttl: Span, configured: Span) -> Span {
    if cluster_ttl == Span(0) { configured } else { cluster_ttl }
}

/// Decides whether exclusive instances may run. Pure: the time is an argument.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FenceRule {
    /// False if exclusive instances may always run.
    is_needed: bool,
    fence: Fence,
    /// When the node was last known to be cut off; at first, the start of the heart.
    lost_at: Moment,
}

impl FenceRule {
    /// The rule of a node. It is not needed if no other node can start its instances.
    pub(crate) fn new(is_needed: bool) -> Self {
        let fence = if is_needed { Fence::Unconfirmed } else { Fence::Open };
        Self { is_needed, fence, lost_at: Moment(0) }
    }

    /// The state of the fence at `now`.
    pub(crate) fn evaluate(&mut self, last_contact: ContactTimes, now: Moment) -> Fence {
        if !self.is_needed {
            return Fence::Open;
        }

        // The rest of an earlier heart's lease keeps instances running, but it may expire in the middle of a start.
        let has_own_lease = last_contact.acknowledged.is_some();
        let is_confirmed = last_contact.confirmed.is_some_and(|at| at >= self.lost_at);

        self.fence = if now > last_contact.valid_until {
            self.lost_at = now;
            Fence::Closed
        } else if self.fence == Fence::Open || (has_own_lease && is_confirmed) {
            Fence::Open
        } else {
            Fence::Unconfirmed
        };
        self.fence
    }

    /// When the fence closes unless a pacemaker responds.
    pub(crate) fn deadline(&self, last_contact: ContactTimes) -> Option<Moment> {
        if !self.is_needed {
            return None;
        }

        match self.fence {
            Fence::Closed => None,
            Fence::Open | Fence::Unconfirmed => Some(last_contact.valid_until.after(Span(1))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The contact of a node with a TTL of three seconds.
    fn last_contact(acknowledged: u64, confirmed: Option<u64>) -> ContactTimes {
        ContactTimes {
            valid_until: Moment(acknowledged + 3000),
            acknowledged: Some(Moment(acknowledged)),
            confirmed: confirmed.map(Moment),
        }
    }

    #[test]
    fn node_cut_off_for_the_ttl_is_fenced_until_confirmed() {
        let mut rule = FenceRule::new(true);

        assert_eq!(rule.evaluate(last_contact(0, None), Moment(10)), Fence::Unconfirmed);
        assert_eq!(rule.evaluate(last_contact(0, Some(5)), Moment(20)), Fence::Open);
        assert_eq!(rule.evaluate(last_contact(0, Some(5)), Moment(3000)), Fence::Open);
        assert_eq!(rule.evaluate(last_contact(0, Some(5)), Moment(3001)), Fence::Closed);

        // A pacemaker responds again, but the assignment may be outdated.
        let reconnected = last_contact(3900, Some(5));
        assert_eq!(rule.evaluate(reconnected, Moment(4000)), Fence::Unconfirmed);
        let confirmed = last_contact(3900, Some(4000));
        assert_eq!(rule.evaluate(confirmed, Moment(4001)), Fence::Open);
    }

    #[test]
    fn nothing_starts_on_the_rest_of_an_earlier_hearts_lease() {
        let contact = Contact::new(Moment(500));
        let mut rule = FenceRule::new(true);

        contact.record_confirmed(Moment(400));
        assert_eq!(contact.evaluate(&mut rule, Moment(410)), Fence::Unconfirmed);

        contact.record_acknowledged(Moment(420), Span(3000));
        assert_eq!(contact.evaluate(&mut rule, Moment(430)), Fence::Open);
    }

    #[test]
    fn fence_closes_exactly_at_the_deadline() {
        let mut rule = FenceRule::new(true);
        let contact_times = last_contact(100, Some(100));
        assert_eq!(rule.evaluate(contact_times, Moment(200)), Fence::Open);

        let deadline = rule.deadline(contact_times).unwrap();

        assert_eq!(rule.evaluate(contact_times, Moment(deadline.0 - 1)), Fence::Open);
        assert_eq!(rule.evaluate(contact_times, deadline), Fence::Closed);
    }

    #[test]
    fn node_that_cannot_be_replaced_is_never_fenced() {
        let mut rule = FenceRule::new(false);

        assert_eq!(rule.evaluate(ContactTimes::default(), Moment(u64::MAX)), Fence::Open);
        assert_eq!(rule.deadline(ContactTimes::default()), None);
    }

    #[tokio::test]
    async fn contact_wakes_the_loop_only_while_the_fence_is_not_open() {
        let contact = Contact::new(Moment(3000));
        let mut rule = FenceRule::new(true);
        let is_woken = async || {
            let woken = contact.reconnected.notified();
            tokio::time::timeout(Duration::ZERO, woken).await.is_ok()
        };

        assert_eq!(contact.evaluate(&mut rule, Moment(4000)), Fence::Closed);
        contact.record_acknowledged(Moment(4100), Span(3000));
        assert!(is_woken().await);

        assert_eq!(contact.evaluate(&mut rule, Moment(4200)), Fence::Unconfirmed);
        contact.record_confirmed(Moment(4300));
        assert!(is_woken().await);

        assert_eq!(contact.evaluate(&mut rule, Moment(4400)), Fence::Open);
        contact.record_acknowledged(Moment(4500), Span(3000));
        assert!(!is_woken().await);
    }
}
