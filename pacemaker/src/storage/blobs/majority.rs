//! Sends a request to all other pacemakers at once, until a majority has succeeded.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use crate::consensus::peer_requests::Pacemakers;

/// How long the slower pacemakers are waited for after a majority has succeeded. Most need no more time. A pacemaker
/// that is even slower must ask later for what it missed.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(100);

/// Runs requests to the other pacemakers until a majority has succeeded, or all have ended. Returns the members that
/// succeeded, including this pacemaker, and the errors of the others.
pub(super) async fn majority<E>(
    peers: &Pacemakers,
    requests: impl IntoIterator<Item = impl Future<Output = (u64, Result<(), E>)>>,
) -> (BTreeSet<u64>, Vec<E>) {
    let mut requests: FuturesUnordered<_> = requests.into_iter().collect();
    let mut done = BTreeSet::from([peers.group().local_id]);
    let mut failures = Vec::new();
    let mut deadline = None;

    loop {
        // The voters may change in the meantime.
        if deadline.is_none() && peers.group().has_majority(&done) {
            deadline = Some(Instant::now() + STRAGGLER_TIMEOUT);
        }
        let outcome = match deadline {
            None => requests.next().await,
            Some(until) => tokio::time::timeout_at(until, requests.next()).await.unwrap_or(None),
        };

        match outcome {
            Some((member, Ok(()))) => {
                done.insert(member);
            }
            Some((_, Err(error))) => failures.push(error),
            None => return (done, failures),
        }
    }
}
