//! The finishing workers that a drain or a reboot waits for, and `pm node stop-workers`, which ends that wait.

use std::collections::BTreeMap;
use std::time::Duration;

use common::api::NodeView;
use common::api::background::AwaitedWorker;
use common::api::nodes::STOP_WORKERS;
use common::grace::SHORT_GRACE;
use common::id::{InstanceId, NodeId};
use tokio::time::Instant;

use super::{fetch_node, suggest_list};
use crate::connection::Connection;
use crate::error::CommandResult;

/// The time between two requests for the workers of a node that reboots.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a finishing worker is named. An idle worker ends sooner.
const NOTICE_AFTER: Duration = Duration::from_secs(2);

/// Shortens the grace period of the workers that are finishing on a node.
pub(super) async fn stop(connection: &Connection, node: NodeId) -> CommandResult {
    let action = format!("stop the finishing workers on node {node}");
    connection.change(&STOP_WORKERS, node, &(), &action).await.map_err(suggest_list)?;
    let view = fetch_node(connection, node, &action).await?;

    connection.print(&view, |view| {
        if view.finishing.is_empty() {
            return format!("No worker is finishing on node {node}.");
        }
        let names: Vec<String> = view.finishing.iter().map(AwaitedWorker::describe).collect();
        format!("These workers are killed unless they finish within {SHORT_GRACE}: {}.", names.join(", "))
    })
}

/// Says that a node waits for a worker, and how to end the wait.
pub(super) fn describe_worker_wait(worker: &AwaitedWorker, node: NodeId) -> String {
    format!(
        "waiting for {} to finish its work: `pm node stop-workers {node}` kills it after {SHORT_GRACE}",
        worker.describe()
    )
}

/// Names each worker that a node waits for, once.
#[derive(Debug, Default)]
pub(super) struct WorkerNotices {
    /// When each worker's notice is due; none once it has been printed.
    due: BTreeMap<InstanceId, Option<Instant>>,
}

impl WorkerNotices {
    /// Prints the notices that are due.
    pub(super) fn print(&mut self, connection: &Connection, view: &NodeView) {
        let now = Instant::now();
        for worker in &view.finishing {
            let due = self.due.entry(worker.instance).or_insert_with(|| Some(now + NOTICE_AFTER));
            if due.take_if(|due| *due <= now).is_some() {
                connection.inform(&describe_worker_wait(worker, view.node.id));
            }
        }
    }
}

/// Names the workers that a node waits for before its reboot, until the caller drops the future.
pub(crate) async fn print_waits(connection: &Connection, node: NodeId) -> ! {
    let mut interval = host::ticker(POLL_INTERVAL);
    let mut notices = WorkerNotices::default();
    loop {
        interval.tick().await;
        // The cluster may not respond during a reboot. The caller's health check reports it if that lasts.
        if let Ok(view) = connection.client.node(node).await {
            notices.print(connection, &view);
        }
    }
}
