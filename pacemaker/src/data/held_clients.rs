//! The wait before a planned switchover or a swap: until new connections are held, and short transactions have finished.
//!
//! Nothing here can prevent either. A machine that shuts down does not wait, so each wait has a limit.

use std::borrow::Borrow;
use std::time::Duration;

use common::id::{Generation, NodeId};
use common::node::Role;
use pacemaker_core::State;
use tokio::time::timeout;
use tokio_postgres::Client;

use crate::leader::Leader;

/// The longest wait for hearts to report the assignment with the hold. A heart may have died a moment ago.
const HEARTS_TIMEOUT: Duration = Duration::from_millis(1_700);
/// The time that forwarders get to follow their heart, and that their last connections get to log in. A forwarder looks
/// at its peers every 100 ms.
const FORWARDERS_DELAY: Duration = Duration::from_millis(300);
/// The time between two looks at the reports, or at the database.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A query for whether an application is using the database. A new session counts even between two transactions,
/// because it probably belongs to a request that is not over. An older, idle session belongs to a pool.
const IS_BUSY_QUERY: &str = "SELECT EXISTS (SELECT FROM pg_stat_activity \
    WHERE backend_type = 'client backend' AND usename <> current_user \
    AND (state <> 'idle' OR backend_start > now() - interval '5 seconds'))";

/// A hold of new connections that the state has just recorded.
#[derive(Debug)]
pub(crate) struct HeldClients {
    pub(crate) leader: Leader,
    /// The assignment that each live heart must report.
    pub(crate) assignments: Vec<(NodeId, Generation)>,
}

/// The current assignment of each live heart.
pub(crate) fn current_assignments(state: &State) -> Vec<(NodeId, Generation)> {
    state
        .node_records()
        .values()
        .filter(|record| record.is_reporting(Role::Heart))
        .map(|record| (record.node.id, record.assignment_generation))
        .collect()
}

impl HeldClients {
    /// Returns when the primary may stop. `connect` gives the administrator's session on it. Visitors wait too, for
    /// up to `transactions_timeout`.
    pub(crate) async fn wait(
        self,
        connect: impl Future<Output = Result<impl Borrow<Client>, tokio_postgres::Error>>,
        transactions_timeout: Duration,
    ) {
        if timeout(HEARTS_TIMEOUT, self.wait_for_hearts()).await.is_err() {
            tracing::info!("not every node has confirmed that it holds new connections: continuing anyway");
        }
        host::delay(FORWARDERS_DELAY).await;

        let transactions = async { wait_for_transactions(connect.await?.borrow()).await };
        match timeout(transactions_timeout, transactions).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "could not wait for the transactions of a database"),
            Err(_) => tracing::info!("a database is still in use: continuing anyway"),
        }
    }

    async fn wait_for_hearts(&self) {
        for (node, generation) in &self.assignments {
            while self.leader.fresh_report(*node).await.is_none_or(|report| report.assignment < *generation) {
                host::delay(POLL_INTERVAL).await;
            }
        }
    }
}

async fn wait_for_transactions(client: &Client) -> Result<(), tokio_postgres::Error> {
    while client.query_one(IS_BUSY_QUERY, &[]).await?.try_get(0)? {
        host::delay(POLL_INTERVAL).await;
    }
    Ok(())
}
