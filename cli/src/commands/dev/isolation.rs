//! Tells the user of `pm dev` if applications run without sandboxes.

use std::time::Duration;

use common::assignment::{Files, Isolation};

use crate::connection::Connection;

/// The longest wait for the heart's first report, and the time between two looks.
const PATIENCE: Duration = Duration::from_secs(2);
const LOOK_INTERVAL: Duration = Duration::from_millis(25);

/// Prints one sentence about what is missing. `pm node show` has the details.
pub(super) async fn warn_without_sandboxes(connection: &Connection) {
    if let Ok(Some(isolation)) = tokio::time::timeout(PATIENCE, reported(connection)).await
        && isolation.files == Files::Shared
        && let Some(lack) = isolation.lacks.last()
    {
        connection.progress.line(&format!("notice: {lack}"));
    }
}

async fn reported(connection: &Connection) -> Option<Isolation> {
    let node = connection.client.nodes().await.ok()?.first()?.id;
    let mut looks = tokio::time::interval(LOOK_INTERVAL);
    loop {
        looks.tick().await;
        if let Some(isolation) = connection.client.node(node).await.ok()?.isolation {
            return Some(isolation);
        }
    }
}
