//! One instance at one address, and its requests in flight.
//!
//! All workers share a [`Backend`]. It outlives the tables that name it while it has requests in flight. Instance and
//! address together identify it: if another instance gets the same address later, that is another backend, with its
//! own connections and counters.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use common::id::{InstanceId, VersionNumber};
use node::dialer::Destination;
use tokio::sync::Notify;

use crate::statistics::tally::Tallies;
use crate::upstream::reach::Reachability;
use crate::upstream::sleep::AwakeLease;
use crate::upstream::trouble::Trouble;

/// One instance at one address.
#[derive(Debug)]
pub(crate) struct Backend {
    /// Never reused within this process.
    pub(crate) number: u64,
    /// The index at which workers keep their state for this backend; reused after the backend is gone.
    pub(crate) slot: usize,
    pub(crate) instance: InstanceId,
    pub(crate) version: VersionNumber,
    pub(crate) address: SocketAddr,
    /// Whether the backend accepts connections.
    pub(crate) reach: Reachability,
    /// The backend's recent failures.
    pub(crate) trouble: Trouble,
    /// Request counts for the node's statistics.
    pub(crate) tallies: Tallies,
    /// Set if the backend sleeps while it gets no requests.
    pub(crate) lease: Option<Box<AwakeLease>>,
    in_flight: AtomicU64,
    is_draining: AtomicBool,
    is_overloaded: AtomicBool,
    /// Notified when a leaving backend has finished its last request.
    report: Arc<Notify>,
}

impl Backend {
    pub(crate) const fn destination(&self) -> Destination {
        Destination { address: self.address, instance: Some(self.instance), inner_port: None }
    }

    /// True if [`wake`](Self::wake) must be called before a request.
    pub(crate) fn may_sleep(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.is_expired())
    }

    /// Waits until the instance runs, or cannot be started.
    pub(crate) async fn wake(&self) {
        if let Some(lease) = &self.lease {
            lease.renew(self.instance, self.address).await;
        }
    }

    pub(crate) fn new(
        number: u64,
        slot: usize,
        source: &common::routing_table::Backend,
        tallies: Tallies,
        report: Arc<Notify>,
    ) -> Self {
        Self {
            number,
            slot,
            instance: source.instance,
            version: source.version,
            address: source.address,
            reach: Reachability::default(),
            trouble: Trouble::default(),
            tallies,
            lease: None,
            in_flight: AtomicU64::new(0),
            is_draining: AtomicBool::new(false),
            is_overloaded: AtomicBool::new(source.is_overloaded),
            report,
        }
    }

    /// Requests of all workers, from selection to the end of the response.
    pub(crate) fn in_flight(&self) -> u64 {
        self.in_flight.load(Ordering::SeqCst)
    }

    /// Records whether the newest table has dropped this backend.
    pub(crate) fn set_draining(&self, is_draining: bool) {
        self.is_draining.store(is_draining, Ordering::SeqCst);
    }

    /// True when the newest table has dropped this backend.
    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    /// Takes over what a newer table says about this backend.
    pub(crate) fn update(&self, source: &common::routing_table::Backend) {
        self.is_overloaded.store(source.is_overloaded, Ordering::Relaxed);
    }

    /// True if the table says that the backend drops connections because it is too slow. Its machine is alive then.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.is_overloaded.load(Ordering::Relaxed) && !self.is_draining()
    }

    /// Counts the start of a request; only for [`InFlight`](crate::upstream::in_flight::InFlight).
    pub(crate) fn start_request(&self) {
        self.in_flight.fetch_add(1, Ordering::SeqCst);
    }

    /// Counts the end of a request.
    pub(crate) fn end_request(&self) {
        // Both sides are sequentially consistent. Either this call sees that the backend is leaving, or the reporter,
        // woken by the table that dropped it, sees the count without this request.
        let previous = self.in_flight.fetch_sub(1, Ordering::SeqCst);
        if previous == 1 && self.is_draining.load(Ordering::SeqCst) {
            self.report.notify_one();
        }
    }
}
