//! Does the same at all other pacemakers at once, until a majority has succeeded.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use crate::consensus::peer_requests::Pacemakers;

/// How long the slower pacemakers are waited for after a majority has succeeded. Most need no more, and those that do
/// must ask later for what they missed.
const STRAGGLER_PATIENCE: Duration = Duration::from_millis(100);

/// Runs requests to the other pacemakers until a majority has succeeded, or all have ended. Returns the members that
/// succeeded, including this pacemaker, and the errors of the others.
pub(super) async fn majority<E>(
    peers: &Pacemakers,
    doing: impl IntoIterator<Item = impl Future<Output = (u64, Result<(), E>)>>,
) -> (BTreeSet<u64>, Vec<E>) {
    let mut doing: FuturesUnordered<_> = doing.into_iter().collect();
    let mut done = BTreeSet::from([peers.group().me]);
    let mut failures = Vec::new();
    let mut enough = None;
    loop {
        // The voters may change in the meantime.
        if enough.is_none() && peers.group().has_majority(&done) {
            enough = Some(Instant::now() + STRAGGLER_PATIENCE);
        }
        let next = match enough {
            None => doing.next().await,
            Some(until) => tokio::time::timeout_at(until, doing.next())
                .await
                .unwrap_or(None),
        };
        match next {
            Some((member, Ok(()))) => {
                done.insert(member);
            }
            Some((_, Err(error))) => failures.push(error),
            None => return (done, failures),
        }
    }
}
