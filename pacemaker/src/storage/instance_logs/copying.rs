//! Keeps a second copy of the logs of instances, so that they outlive their machine.
//!
//! Pacemakers pull, and each works out for itself which hearts it copies, so nothing is recorded or agreed. They hold
//! the copies because they may read all logs anyway, while a heart must not see the output of other hearts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use common::api::instances::HEART_LOG;
use common::api::logs::{HEART_LIST, LOG_TIMES, LogList, LogListQuery, LogOwner, TIMES_MAX};
use common::id::{InstanceId, NodeId};
use common::node::{Node, NodeState, Role};
use common::time::Timestamp;
use futures_util::{StreamExt as _, stream};
use host::{blocking, error_chain, remove_if_present};
use logs::{Chunk, StoredLog};
use node::tls::wall_clock;
use pacemaker_client::{LogChunk, LogPosition};
use pacemaker_raft::Proposer;
use reqwest::{RequestBuilder, Response, StatusCode};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::InstanceLogs;
use crate::consensus::peer_requests::ANSWER_TIMEOUT;

/// The time between two rounds, and so the output that a lost machine takes with it.
const COPY_INTERVAL: Duration = Duration::from_secs(5);
/// The time between two checks of the limits.
const PRUNE_INTERVAL: Duration = Duration::from_secs(60);
/// The pieces of one log per round, up to 16 MiB, so that a flood does not hold up the other logs.
const CHUNKS_PER_ROUND: usize = 64;
/// The hearts that are copied at the same time.
const CONCURRENCY: usize = 16;

/// The progress of copying one heart's logs.
#[derive(Debug, Default)]
struct CopyProgress {
    /// The logs of instances that were removed before this time are complete.
    since: Timestamp,
    /// How far each log was copied. The lengths of the copies are not enough, because the limits may remove copies.
    offsets: BTreeMap<InstanceId, u64>,
    /// A failure is logged once, not in every round.
    has_failed: bool,
}

/// The pacemaker that copies a heart's logs; none if no other machine has a pacemaker.
fn copier(heart: NodeId, pacemakers: impl Iterator<Item = u64>) -> Option<u64> {
    let others: Vec<u64> = pacemakers.filter(|member| *member != heart.0).collect();
    let index = heart.0.checked_rem(others.len() as u64)?;
    others.get(usize::try_from(index).ok()?).copied()
}

impl InstanceLogs {
    /// Copies new output until `stop`.
    pub(crate) async fn copy(self, proposer: Proposer, stop: CancellationToken) {
        let mut interval = host::ticker(COPY_INTERVAL);
        let mut progress = BTreeMap::new();
        let mut pruned_at = Instant::now();

        let rounds = async {
            loop {
                interval.tick().await;
                progress = self.run_round(std::mem::take(&mut progress)).await;
                if pruned_at.elapsed() >= PRUNE_INTERVAL && self.copies_dir.is_dir() {
                    pruned_at = Instant::now();
                    if let Err(error) = self.prune(&proposer).await {
                        tracing::warn!(%error, "could not remove old copies of logs");
                    }
                }
            }
        };
        stop.run_until_cancelled(rounds).await;
    }

    async fn run_round(&self, mut previous_progress: BTreeMap<NodeId, CopyProgress>) -> BTreeMap<NodeId, CopyProgress> {
        let group = self.pacemakers.group();
        let mut hearts = self.nodes_with(Role::Heart);
        hearts.retain(|heart| copier(heart.id, group.members.keys().copied()) == Some(group.local_id));

        let copy = |heart: Node| {
            let mut progress = previous_progress.remove(&heart.id).unwrap_or_default();
            async move {
                if !matches!(heart.state, NodeState::Down | NodeState::Stopped) {
                    let failure = self.copy_heart(&heart, &mut progress).await.err();
                    if let Some(error) = &failure
                        && !progress.has_failed
                    {
                        let node = heart.id.0;
                        let error = error_chain(error);
                        tracing::warn!(node, %error, "could not copy the logs of a node's instances");
                    }
                    progress.has_failed = failure.is_some();
                }
                (heart.id, progress)
            }
        };
        stream::iter(hearts).map(copy).buffer_unordered(CONCURRENCY).collect().await
    }

    async fn copy_heart(&self, heart: &Node, progress: &mut CopyProgress) -> io::Result<()> {
        let query = LogListQuery { since: progress.since };
        // A heart that is still starting cannot list its logs.
        let Some(response) = send(self.get(heart, HEART_LIST.path)?.query(&query)).await? else {
            return Ok(());
        };
        let mut list: LogList = response.json().await.map_err(io::Error::other)?;

        self.replica.read(|state| {
            let exists = |owner: &LogOwner| state.applications().contains_key(&owner.application);
            list.logs.retain(|(owner, _)| exists(owner));
        });
        let listed_instances: BTreeSet<_> = list.logs.iter().map(|(owner, _)| owner.instance).collect();
        progress.offsets.retain(|instance, _| listed_instances.contains(instance));

        let mut is_complete = true;
        for (mut owner, length) in list.logs {
            owner.node = Some(heart.id);
            let offset = progress.offsets.entry(owner.instance).or_default();
            if *offset < length {
                is_complete &= self.copy_log(heart, &owner, offset, length).await?;
            }
        }

        if is_complete {
            progress.since = list.next;
        }
        Ok(())
    }

    /// Continues a copy from `offset`. True if it has reached `length`, or the original is gone.
    async fn copy_log(&self, heart: &Node, owner: &LogOwner, offset: &mut u64, length: u64) -> io::Result<bool> {
        let path = StoredLog::path_for(&self.copies_dir, owner);
        *offset = blocking(move || logs::length(&path)).await?.max(*offset);

        for _ in 0..CHUNKS_PER_ROUND {
            if *offset >= length {
                return Ok(true);
            }

            let request = self
                .get(heart, &HEART_LOG.path_to(&owner.instance))?
                .query(&[("after", *offset)])
                .header(LOG_TIMES, TIMES_MAX);
            let Some(response) = send(request).await? else {
                return Ok(true);
            };
            let log_chunk = LogChunk::read(response, LogPosition::After(*offset)).await.map_err(io::Error::other)?;
            if log_chunk.bytes.is_empty() {
                return Ok(true);
            }

            let chunk = Chunk {
                next_offset: log_chunk.next_offset.max(log_chunk.bytes.len() as u64),
                bytes: log_chunk.bytes.into(),
            };
            let root = self.copies_dir.clone();
            let owner = owner.clone();
            blocking(move || logs::append_to_copy(&root, &owner, &chunk, &log_chunk.times)).await?;
            *offset = log_chunk.next_offset;
        }
        Ok(*offset >= length)
    }

    fn get(&self, heart: &Node, path: &str) -> io::Result<RequestBuilder> {
        self.nodes.get(heart, path).map_err(io::Error::other)
    }

    /// Applies the limits, and removes the copies of deleted applications.
    async fn prune(&self, proposer: &Proposer) -> io::Result<()> {
        let root = self.copies_dir.clone();
        let paths = blocking(move || StoredLog::all_paths(&root)).await?;
        // A state that is behind would lack applications that exist.
        let is_current = proposer.has_leader() && proposer.barrier().await.is_ok();
        let applications: BTreeSet<_> = self.replica.read(|state| state.applications().keys().copied().collect());

        let root = self.copies_dir.clone();
        blocking(move || {
            let mut copies: Vec<_> = paths.into_iter().filter_map(StoredLog::at).collect();
            let is_deleted = |copy: &mut StoredLog| is_current && !applications.contains(&copy.owner.application);
            for copy in copies.extract_if(.., is_deleted) {
                remove_if_present(&root.join(copy.owner.application.to_string()))?;
            }
            logs::enforce_retention(&copies, wall_clock(), logs::disk_share(&root))
        })
        .await
    }
}

/// The successful response; none for 404.
async fn send(request: RequestBuilder) -> io::Result<Option<Response>> {
    match request.timeout(ANSWER_TIMEOUT).send().await.and_then(Response::error_for_status) {
        Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(None),
        response => response.map(Some).map_err(io::Error::other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_never_on_the_machine_of_its_original() {
        let copiers = [1, 2, 3, 4, 5, 6].map(|heart| copier(NodeId(heart), 1..=3));

        assert_eq!(copiers, [3, 1, 2, 2, 3, 1].map(Some));
        assert_eq!(copier(NodeId(1), 1..=1), None);
        assert_eq!(copier(NodeId(2), 1..=1), Some(1));
    }
}
