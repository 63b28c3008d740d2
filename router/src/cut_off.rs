//! Decides whether this router tells load balancers that it is cut off from the instances.
//!
//! Only the leader knows whether another router would do better, so its verdict counts. Without a leader, the router
//! leaves the balancer only if it could serve no application at all.

use std::sync::Arc;
use std::time::Duration;

use common::id::InstanceId;
use futures_util::{StreamExt as _, stream};
use node::dialer::Dialer;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::upstream::backend::Backend;
use crate::upstream::reach::{PROBE_TIMEOUT, is_local_error, is_refusal};
use crate::worker::Shared;

/// The leader's verdict counts for this long, which covers an election.
const VERDICT_TTL: Duration = Duration::from_secs(3);
/// The time between two checks without a leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The backends that are checked at once. The first one that responds ends a check.
const CONCURRENCY: usize = 64;
/// The instance that stands for the cluster's API in the table.
const API: InstanceId = InstanceId(0);

/// Follows the leader's verdicts until `shutdown`, and checks the backends while there are none.
pub(crate) async fn run(shared: Arc<Shared>, mut verdicts: watch::Receiver<bool>, shutdown: CancellationToken) {
    let following = async {
        let mut wait = VERDICT_TTL;
        loop {
            let is_cut_off = match timeout(wait, verdicts.changed()).await {
                Ok(Ok(())) => {
                    wait = VERDICT_TTL;
                    *verdicts.borrow_and_update()
                }
                Ok(Err(_)) => return,
                Err(_elapsed) => {
                    wait = CHECK_INTERVAL;
                    reaches_nothing(&shared).await
                }
            };
            shared.tables.set_cut_off(is_cut_off);
        }
    };
    shutdown.run_until_cancelled(following).await;
}

/// True if there are instances, and none of them accepts a connection.
async fn reaches_nothing(shared: &Shared) -> bool {
    let table = shared.tables.current.load_full();
    let backends: Vec<_> = table.backends.iter().filter(|backend| backend.instance != API).cloned().collect();
    let has_doubt = shared.tables.is_cut_off() || backends.iter().any(|backend| backend.reach.is_failing());
    if backends.is_empty() || !has_doubt {
        return false;
    }

    let probes: Vec<_> = backends.iter().map(|backend| could_serve(&shared.dialer, backend)).collect();
    !stream::iter(probes).buffer_unordered(CONCURRENCY).any(std::future::ready).await
}

async fn could_serve(dialer: &Dialer, backend: &Backend) -> bool {
    match dialer.connect_within(backend.address.into(), PROBE_TIMEOUT).await {
        Ok(Ok(_stream)) => true,
        // A sleeping instance refuses connections until a request wakes it.
        Ok(Err(error)) => is_local_error(&error) || (is_refusal(&error) && backend.lease.is_some()),
        Err(_elapsed) => backend.is_overloaded(),
    }
}
