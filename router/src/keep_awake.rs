//! Keeps backends that may sleep awake during downloads and WebSockets.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::table::Tables;

/// The time between two checks for long requests.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Renews the leases of backends with requests in flight, until `shutdown`.
pub(crate) async fn run(tables: Arc<Tables>, shutdown: CancellationToken) {
    let mut ticker = host::aligned_ticker(CHECK_INTERVAL);
    while shutdown.run_until_cancelled(ticker.tick()).await.is_some() {
        for backend in tables.with_registry(|registry| registry.to_keep_awake()) {
            if backend.lease.as_ref().is_some_and(|lease| !lease.is_being_renewed()) {
                tokio::spawn(async move { backend.wake().await });
            }
        }
    }
}
