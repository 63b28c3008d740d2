//! Separate capacity for each kind of order, so that no kind delays a more important one.

use std::collections::VecDeque;

use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::records::certificates::Acme;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The hostnames that are looked up at once, in each of the two lanes. Most of that time is spent waiting.
const LOOKUPS_AT_ONCE: usize = 32;
/// The orders in progress, in the lane of renewals and in that of first certificates.
const ORDERS_AT_ONCE: usize = 8;
/// The orders in progress for hostnames at which nothing answers. Most of them fail after a timeout.
const DOUBTFUL_ORDERS_AT_ONCE: usize = 2;

/// The beginning of the URLs of Let's Encrypt. Other authorities say so when their limit is reached.
const LIMITED_AUTHORITY: &str = "https://acme-v02.api.letsencrypt.org/";
/// Let's Encrypt accepts 300 orders of an account in this time.
const LIMIT_PERIOD: Span = Span::seconds(3 * 3_600);
/// Let's Encrypt dates its certificates back by this time.
const BACKDATING: Span = Span::seconds(3_600);

/// The kinds of orders, the most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OrderKind {
    /// The hostname has a certificate, whose expiry would break it.
    Renewal,
    /// The hostname leads here, and has no certificate.
    First,
    /// Nothing answers at the hostname from here, and its addresses are not those of routers.
    Doubtful,
}

impl OrderKind {
    /// The orders of all kinds in [`LIMIT_PERIOD`] at which this kind must wait. The rest is for the kinds before it.
    const fn share(self) -> usize {
        match self {
            Self::Renewal => 300,
            Self::First => 240,
            Self::Doubtful => 30,
        }
    }
}

/// Whether a hostname was looked up before, without success.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LookupKind {
    First,
    Repeated,
}

/// The capacity of this leader.
#[derive(Debug)]
pub(super) struct Lanes {
    first_lookups: Semaphore,
    repeated_lookups: Semaphore,
    renewals: Semaphore,
    first_orders: Semaphore,
    doubtful_orders: Semaphore,
    /// When this leader has placed its recent orders, including those that have failed.
    ordered: Mutex<VecDeque<Timestamp>>,
}

impl Default for Lanes {
    fn default() -> Self {
        Self {
            first_lookups: Semaphore::new(LOOKUPS_AT_ONCE),
            repeated_lookups: Semaphore::new(LOOKUPS_AT_ONCE),
            renewals: Semaphore::new(ORDERS_AT_ONCE),
            first_orders: Semaphore::new(ORDERS_AT_ONCE),
            doubtful_orders: Semaphore::new(DOUBTFUL_ORDERS_AT_ONCE),
            ordered: Mutex::default(),
        }
    }
}

impl Lanes {
    /// Waits for the turn of a lookup.
    pub(super) async fn lookup(&self, kind: LookupKind) -> Option<SemaphorePermit<'_>> {
        let lane = match kind {
            LookupKind::First => &self.first_lookups,
            LookupKind::Repeated => &self.repeated_lookups,
        };
        lane.acquire().await.ok()
    }

    /// Waits for the turn of an order.
    pub(super) async fn order(&self, kind: OrderKind) -> Option<SemaphorePermit<'_>> {
        let lane = match kind {
            OrderKind::Renewal => &self.renewals,
            OrderKind::First => &self.first_orders,
            OrderKind::Doubtful => &self.doubtful_orders,
        };
        lane.acquire().await.ok()
    }

    /// Counts an order against the authority's limit, unless its kind has used its share. `signed` is the number of
    /// recent certificates, which includes those of earlier leaders.
    pub(super) fn take_share(&self, kind: OrderKind, signed: usize, now: Timestamp) -> bool {
        let mut ordered = self.ordered.lock();
        ordered.retain(|at| *at <= now && now.since(*at) < LIMIT_PERIOD);

        let has_room = ordered.len().max(signed) < kind.share();
        if has_room {
            ordered.push_back(now);
        }
        has_room
    }
}

/// The number of certificates that count against the limit of an authority. None if it has no known limit.
pub(super) fn recently_signed(state: &State, acme: &Acme, now: Timestamp) -> Option<usize> {
    if !acme.directory.starts_with(LIMITED_AUTHORITY) {
        return None;
    }

    let own = state.certificates().known.values().filter(|known| known.signer.as_ref() == Some(&acme.directory));
    Some(own.filter(|known| now.since(known.from.after(BACKDATING)) < LIMIT_PERIOD).count())
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn each_kind_of_order_leaves_room_for_the_more_important_kinds() {
        let lanes = Lanes::default();
        let now = Timestamp(1_000_000);
        let accepted = |kind, now| (0..2_000).filter(|_| lanes.take_share(kind, 0, now)).count();

        let counts = [OrderKind::Doubtful, OrderKind::First, OrderKind::Renewal].map(|kind| accepted(kind, now));

        assert_eq!(counts, [30, 210, 60]);
        assert_eq!(accepted(OrderKind::First, now.after(LIMIT_PERIOD)), 240);
        assert!(!Lanes::default().take_share(OrderKind::First, 240, now), "a new leader counts earlier certificates");
    }

    #[test]
    fn hostnames_that_do_not_answer_delay_no_other() {
        let lanes = Lanes::default();

        let lookups = Vec::from_iter(std::iter::from_fn(|| lanes.lookup(LookupKind::Repeated).now_or_never()));
        let orders = Vec::from_iter(std::iter::from_fn(|| lanes.order(OrderKind::Doubtful).now_or_never()));

        assert_eq!([lookups.len(), orders.len()], [LOOKUPS_AT_ONCE, DOUBTFUL_ORDERS_AT_ONCE]);
        assert!(lanes.lookup(LookupKind::First).now_or_never().is_some());
        assert!(lanes.order(OrderKind::First).now_or_never().is_some());
        assert!(lanes.order(OrderKind::Renewal).now_or_never().is_some());
    }
}
