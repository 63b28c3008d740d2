//! The network that openraft uses: translates its requests into the requests of [`crate::peer`].
//!
//! If a peer cannot be reached, openraft is told immediately, and waits before it tries again. Appends of one stream
//! are sent one after the other, without waiting for answers.

use std::future::Future;
use std::io;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};

use crate::peer::{CallError, Lane, Link, PeerResponse, Peers, Request, SnapshotChunk};
use crate::types::{MemberNode, SnapshotBytes, TypeConfig};
use crate::wire::{self, RaftAppendResult};

/// The most appends in progress to one peer: enough to fill the line, few enough to limit memory.
const PIPELINE_DEPTH: usize = 32;
/// How long an append may take. A disk that stalls answers within seconds, and nothing else waits for the append. If
/// the peer is gone, its connection shows that.
const APPEND_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a part of a snapshot may take on a slow line.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the peer may take to install a snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Bytes of a snapshot in one frame: half a second on a line with one megabit per second.
const CHUNK_BYTES: usize = 64 * 1024;
/// The most parts of a snapshot in progress.
const CHUNKS_IN_FLIGHT: usize = 16;
/// The pauses before openraft tries an unreachable peer again.
const PEER_BACKOFF: host::Backoff = host::Backoff::new(Duration::from_millis(25), Duration::from_millis(200));
/// The pause after a stream could not begin. openraft pauses between requests, not between streams, and would try
/// thousands of times a second. This is short compared to an election.
const STREAM_DELAY: Duration = Duration::from_millis(50);

/// Creates a [`Peer`] for each member of the group.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    peers: Peers,
}

impl Network {
    /// A network that uses these links.
    pub(crate) fn new(peers: Peers) -> Self {
        Self { peers }
    }

    fn peer(&self, target: u64, member: &MemberNode, lane: Lane) -> Peer {
        let address = member.peer_address();
        Peer {
            local_id: self.peers.credentials().member,
            target,
            quick: self.peers.link(target, &address, Lane::Quick),
            appends: self.peers.link(target, &address, lane),
            is_heartbeat: lane == Lane::Quick,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, member: &MemberNode) -> Peer {
        self.peer(target, member, Lane::Large)
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &MemberNode) -> Peer {
        self.peer(target, member, Lane::Quick)
    }
}

/// The connections to one peer.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    local_id: u64,
    target: u64,
    quick: Link,
    appends: Link,
    is_heartbeat: bool,
}

impl Peer {
    fn rpc_error(&self, error: &CallError, action: RPCTypes, timeout: Duration) -> RPCError<TypeConfig> {
        match error {
            CallError::NotSent { .. } => RPCError::Unreachable(Unreachable::new(error)),
            CallError::Lost(_) => RPCError::Network(NetworkError::new(error)),
            CallError::TimedOut(_) => {
                RPCError::Timeout(Timeout { action, id: self.local_id, target: self.target, timeout })
            }
        }
    }

    async fn call(
        &self,
        request: &Request,
        option: &RPCOption,
        action: RPCTypes,
    ) -> Result<PeerResponse, RPCError<TypeConfig>> {
        let timeout = option.soft_ttl();
        self.quick.call(request, timeout).await.map_err(|error| self.rpc_error(&error, action, timeout))
    }

    async fn request_vote(
        &self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer = self.call(request, option, RPCTypes::Vote).await?;
        wire::vote_response(answer).map_err(|answer| unexpected_answer_error(&answer))
    }

    async fn send_chunks(
        &self,
        vote: &VoteOf<TypeConfig>,
        bytes: SnapshotBytes,
    ) -> Result<VoteOf<TypeConfig>, RPCError<TypeConfig>> {
        let deadline = tokio::time::Instant::now() + CHUNK_TIMEOUT;
        let to_rpc_error = |error: CallError| self.rpc_error(&error, RPCTypes::InstallSnapshot, CHUNK_TIMEOUT);
        self.appends.wait_connected(deadline).await.map_err(to_rpc_error)?;

        let total = bytes.len();
        let transfer = self.appends.stream_number();
        let mut answers = futures_util::stream::iter((0..total).step_by(CHUNK_BYTES))
            .map(|offset| {
                let end = total.min(offset + CHUNK_BYTES);
                let chunk = Request::Snapshot(SnapshotChunk {
                    transfer,
                    vote: vote.into(),
                    offset: offset as u64,
                    total: total as u64,
                    bytes: wire::blob(bytes.slice(offset..end)),
                });
                let timeout = if end == total { INSTALL_TIMEOUT } else { CHUNK_TIMEOUT };
                let pending = self.appends.start_call(&chunk);
                async move {
                    let target = self.target;
                    tokio::time::timeout(timeout, pending?).await.unwrap_or(Err(CallError::TimedOut(target)))
                }
            })
            .buffered(CHUNKS_IN_FLIGHT);

        while let Some(answer) = answers.next().await {
            match answer.map_err(to_rpc_error)? {
                PeerResponse::Done => {}
                PeerResponse::Snapshot(vote) => return Ok(vote.into()),
                answer => return Err(unexpected_answer_error(&answer)),
            }
        }
        Err(unexpected_answer_error(&PeerResponse::Done))
    }
}

/// The error for an answer that does not fit its request.
fn unexpected_answer_error(answer: &PeerResponse) -> RPCError<TypeConfig> {
    let error = io::Error::other(format!("unexpected answer: {answer:?}"));
    RPCError::Unreachable(Unreachable::new(&error))
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotBytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<RaftAppendResult, RPCError<TypeConfig>> {
        let append = wire::append(0, &request).map_err(|error| RPCError::Network(NetworkError::new(&error)))?;
        let answer = self.call(&Request::Append(append), &option, RPCTypes::AppendEntries).await?;
        wire::append_result(answer).map_err(|answer| unexpected_answer_error(&answer))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> futures_util::future::BoxFuture<
        's,
        Result<BoxStream<'s, Result<RaftAppendResult, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let this = &*self;
        let (stream, timeout, pipeline_depth) = if this.is_heartbeat {
            (0, option.soft_ttl(), 1)
        } else {
            (this.appends.stream_number(), APPEND_TIMEOUT, PIPELINE_DEPTH)
        };

        async move {
            let to_rpc_error = move |error: CallError| this.rpc_error(&error, RPCTypes::AppendEntries, timeout);
            let deadline = tokio::time::Instant::now() + option.soft_ttl();
            if let Err(error) = this.appends.wait_connected(deadline).await {
                if !this.is_heartbeat {
                    host::delay(STREAM_DELAY).await;
                }
                return Err(to_rpc_error(error));
            }

            let answers = input
                .map(move |request| {
                    let pending = wire::append(stream, &request)
                        .map_err(|error| CallError::NotSent { target: this.target, reason: error.to_string().into() })
                        .and_then(|append| this.appends.start_call(&Request::Append(append)));
                    async move {
                        tokio::time::timeout(timeout, pending?).await.unwrap_or(Err(CallError::TimedOut(this.target)))
                    }
                })
                .buffered(pipeline_depth)
                .map(move |answer| {
                    wire::append_result(answer.map_err(to_rpc_error)?)
                        .map_err(|answer| unexpected_answer_error(&answer))
                });

            // End the stream after the first unsuccessful answer, because later answers are meaningless.
            let answers = answers.scan(false, |has_ended, answer| {
                let item = (!*has_ended).then_some(answer);
                *has_ended = !matches!(item, Some(Ok(Ok(_))));
                std::future::ready(item)
            });
            Ok(answers.boxed())
        }
        .boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = Request::Vote(wire::ballot(&request));
        self.request_vote(&request, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = Request::PreVote(wire::ballot(&request));
        self.request_vote(&request, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotBytes>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sending = self.send_chunks(&vote, snapshot.snapshot);
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sending => Ok(SnapshotResponse::new(sent?)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = Request::TransferLeader(wire::transfer(&request));
        match self.call(&request, &option, RPCTypes::TransferLeader).await? {
            PeerResponse::Done => Ok(Ok(())),
            answer => Err(unexpected_answer_error(&answer)),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let mut backoff = PEER_BACKOFF;
        Some(Backoff::new(std::iter::repeat_with(move || backoff.next_wait())))
    }
}
