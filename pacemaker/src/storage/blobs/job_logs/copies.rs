//! The copies of a job's log on the other pacemakers.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use common::api::{LOG_OFFSET, jobs};
use common::id::JobId;
use http::{HeaderMap, Method, StatusCode};
use reqwest::{RequestBuilder, Response};
use tokio::time::Instant;

use super::{CHUNK_MAX_BYTES, CompleteLogs, JOB_LOG_MAX_BYTES, JobLogs, ShareError};
use crate::consensus::peer_requests::{FORWARDED_HEADER, Group, LOG_LENGTH, Peer, job_log_path};
use crate::storage::blobs::growing::AppendError;
use crate::storage::blobs::majority::majority;

/// How long a peer may take to store or to send one piece.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the leader may take for a forwarded append.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(6);
/// The most requests to one peer about one log: all pieces of the longest log, and a few questions.
const EXCHANGES_MAX: u64 = JOB_LOG_MAX_BYTES / CHUNK_MAX_BYTES + 16;
/// How long a follower that did not accept a piece in time is left out: otherwise, a build would wait for it at each
/// piece.
const LAGGING_TIME: Duration = Duration::from_secs(1);
/// How many logs are remembered as complete; beyond that, peers are asked again.
const COMPLETE_MAX: usize = 10_000;

/// Which copy of a log is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// The peer's copy as it is. Leaders use this, so that two pacemakers do not ask each other in circles.
    AsItIs,
    /// The leader's copy, after the leader has completed it.
    Completed,
}

/// The leader's answer to a forwarded append.
#[derive(Debug)]
pub(crate) struct ForwardOutcome {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl JobLogs {
    /// Forwards an append to the leader; none if the leader does not answer.
    pub(crate) async fn forward(&self, leader: &Peer, job: JobId, offset: u64, chunk: Bytes) -> Option<ForwardOutcome> {
        let path = jobs::APPEND_LOG.path_to(&job);
        let peers = &self.inner.peers;
        let request = peers.request(leader, Method::POST, &path).ok()?;
        let response = request
            .query(&[("offset", offset)])
            .header(FORWARDED_HEADER, "true")
            .timeout(FORWARD_TIMEOUT)
            .body(chunk)
            .send()
            .await
            .ok()?;

        let status = response.status();
        let headers = response.headers().clone();
        let body = response.bytes().await.ok()?;
        Some(ForwardOutcome { status, headers, body })
    }

    /// On the leader: fetches what a majority has beyond this copy, once for each job and term.
    pub(super) async fn catch_up(&self, job: JobId, group: &Group) -> Result<(), ShareError> {
        let is_complete = {
            let complete = self.inner.complete.lock();
            complete.term == group.term && complete.jobs.contains(&job)
        };
        if is_complete {
            return Ok(());
        }

        let others = group.others();
        let fetches = others.iter().map(|peer| async move {
            let fetched = self.fetch(peer, Extent::AsItIs, job, group.term).await;
            (peer.member, fetched)
        });
        self.by_majority(job, group, fetches).await?;

        let mut complete = self.inner.complete.lock();
        if complete.term != group.term || complete.jobs.len() >= COMPLETE_MAX {
            *complete = CompleteLogs { term: group.term, jobs: BTreeSet::new() };
        }
        complete.jobs.insert(job);
        Ok(())
    }

    /// Sends the bytes from `from` on to the followers.
    pub(super) async fn replicate(&self, job: JobId, from: u64, length: u64, group: &Group) -> Result<(), ShareError> {
        let others = self.responsive_peers(group);
        let sends = others.iter().map(|peer| async move {
            let sent = self.send(peer, job, from, length, group.term).await;
            (peer.member, sent)
        });
        let done = self.by_majority(job, group, sends).await?;

        let late = others.iter().filter(|peer| !done.contains(&peer.member)).map(|peer| (peer.member, Instant::now()));
        self.inner.lagging.lock().extend(late);
        Ok(())
    }

    /// The followers. Followers that were late a moment ago are left out if the rest is a majority.
    fn responsive_peers(&self, group: &Group) -> Vec<Peer> {
        let mut lagging = self.inner.lagging.lock();
        lagging.retain(|_, since| since.elapsed() < LAGGING_TIME);
        let (late, responsive): (Vec<Peer>, Vec<Peer>) =
            group.others().into_iter().partition(|peer| lagging.contains_key(&peer.member));
        let members = responsive.iter().map(|peer| peer.member).chain([group.local_id]);
        if late.is_empty() || group.has_majority(&members.collect()) { responsive } else { group.others() }
    }

    /// Waits until a majority has succeeded, and returns its members. Fails if a peer knows a newer leader.
    async fn by_majority(
        &self,
        job: JobId,
        group: &Group,
        requests: impl Iterator<Item = impl Future<Output = (u64, Result<(), ShareError>)>>,
    ) -> Result<BTreeSet<u64>, ShareError> {
        let (done, failures) = majority(&self.inner.peers, requests).await;
        for error in failures {
            if matches!(error, ShareError::Deposed) {
                return Err(error);
            }
            tracing::debug!(%job, %error, "could not copy a job's log from or to a peer");
        }
        if group.has_majority(&done) { Ok(done) } else { Err(ShareError::NoMajority) }
    }

    /// Fetches what a peer has beyond this disk's copy.
    pub(super) async fn fetch(&self, peer: &Peer, extent: Extent, job: JobId, term: u64) -> Result<(), ShareError> {
        let silent = |_| ShareError::Silent(peer.member);
        for _ in 0..EXCHANGES_MAX {
            let length = self.length(job).await?;
            let response = self
                .request(peer, Method::GET, job)?
                .query(&[("after", length)])
                .query(&[("completed", extent == Extent::Completed)])
                .send()
                .await
                .and_then(Response::error_for_status)
                .map_err(silent)?;
            let peer_length = number(response.headers(), LOG_LENGTH).unwrap_or(0);
            let bytes = response.bytes().await.map_err(silent)?;

            if !bytes.is_empty() {
                match self.put(job, length, term, bytes).await {
                    // The leader's own piece arrived in the meantime.
                    Ok(_) | Err(ShareError::Append(AppendError::Offset(_))) => {}
                    Err(error) => return Err(error),
                }
            }
            if self.length(job).await? >= peer_length {
                return Ok(());
            }
        }
        Err(ShareError::Silent(peer.member))
    }

    /// Extends a peer's copy to `length`.
    async fn send(&self, peer: &Peer, job: JobId, from: u64, length: u64, term: u64) -> Result<(), ShareError> {
        let mut offset = from;
        for _ in 0..EXCHANGES_MAX {
            let chunk = self.read(job, offset).await.map_err(AppendError::Io)?;
            let response = self
                .request(peer, Method::POST, job)?
                .query(&[("offset", offset), ("term", term)])
                .body(chunk.bytes)
                .send()
                .await
                .map_err(|_| ShareError::Silent(peer.member))?;

            match (response.status(), number(response.headers(), LOG_OFFSET)) {
                (StatusCode::NO_CONTENT, _) if chunk.next >= length => return Ok(()),
                (StatusCode::NO_CONTENT, _) => offset = chunk.next,
                (StatusCode::CONFLICT, Some(peer_length)) if peer_length < offset => offset = peer_length,
                (StatusCode::CONFLICT, None) => return Err(ShareError::Deposed),
                _ => break,
            }
        }
        Err(ShareError::Silent(peer.member))
    }

    fn request(&self, peer: &Peer, method: Method, job: JobId) -> Result<RequestBuilder, ShareError> {
        let request =
            self.inner.peers.request(peer, method, &job_log_path(job)).map_err(|_| ShareError::Silent(peer.member))?;
        Ok(request.timeout(CHUNK_TIMEOUT))
    }
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}
