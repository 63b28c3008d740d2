//! Tells the user of `pm dev` if applications run without sandboxes.

use std::time::Duration;

use client::connection::Connection;
use common::assignment::{Files, Isolation};

/// The longest wait for the heart's first report.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two requests for that report.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Prints one sentence about what is missing. `pm node show` has the details.
pub(super) async fn warn_without_sandboxes(connection: &Connection) {
    if let Ok(Some(isolation)) = tokio::time::timeout(FIRST_REPORT_TIMEOUT, poll_isolation(connection)).await
        && isolation.files == Files::Shared
        && let Some(missing) = isolation.lacks.last()
    {
        connection.inform(&format!("notice: {missing}"));
    }
}

async fn poll_isolation(connection: &Connection) -> Option<Isolation> {
    let node = connection.client.nodes().await.ok()?.first()?.id;
    let mut ticker = tokio::time::interval(POLL_INTERVAL);
    loop {
        ticker.tick().await;
        if let Some(isolation) = connection.client.node(node).await.ok()?.isolation {
            return Some(isolation);
        }
    }
}
