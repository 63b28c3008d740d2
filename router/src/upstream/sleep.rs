//! Backends that sleep while they get no requests.
//!
//! A heart stops such an instance when nothing has asked for it for a while. So a request is sent only after the heart
//! has recently promised to keep the instance awake, and that promise is renewed for as long as requests are in flight.

use std::net::SocketAddr;
use std::time::Instant;

use common::application::renewal;
use common::id::InstanceId;
use common::routing_table::Sleep;
use pacemaker_client::Waker;
use parking_lot::Mutex;

/// The promise of a backend's heart.
#[derive(Debug)]
pub(crate) struct AwakeLease {
    sleep: Sleep,
    waker: Waker,
    until: Mutex<Instant>,
    /// Held while the heart is being asked, so that all workers wait for one response.
    renewal: tokio::sync::Mutex<()>,
}

impl AwakeLease {
    pub(crate) fn new(sleep: Sleep, waker: Waker) -> Self {
        Self { sleep, waker, until: Mutex::new(Instant::now()), renewal: tokio::sync::Mutex::default() }
    }

    /// True if [`renew`](Self::renew) must be called before a request.
    pub(crate) fn is_expired(&self) -> bool {
        *self.until.lock() <= Instant::now()
    }

    /// True while the heart is being asked.
    pub(crate) fn is_being_renewed(&self) -> bool {
        self.renewal.try_lock().is_err()
    }

    /// Waits until the instance runs, or cannot be started.
    pub(crate) async fn renew(&self, instance: InstanceId, address: SocketAddr) {
        let _guard = self.renewal.lock().await;
        if self.is_expired() {
            let requested_at = Instant::now();
            let is_granted = self.waker.wake(instance, address, &self.sleep).await;
            // Without a promise, wait long enough that few requests are delayed by a frozen agent.
            let since = if is_granted { requested_at } else { Instant::now() };
            *self.until.lock() = since + renewal(self.sleep.after).duration();
        }
    }
}
