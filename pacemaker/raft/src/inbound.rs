//! Answers the requests of peers to this pacemaker's Raft.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use openraft::{ReadPolicy, Snapshot};
use pacemaker_core::command::Command;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::peer::{Append, Ballot, PeerResponse, ResponseSender, SnapshotChunk, StoredVote, Transfer};
use crate::snapshot_files::Image;
use crate::types::{TypeConfig, Vote};
use crate::{LocalOutcome, ProposeError, Proposer, wire};

/// The most appends of one stream that wait for openraft. Beyond that, reading the connection waits.
const APPEND_QUEUE_MAX: usize = 64;
/// The largest snapshot to accept. The state of a million instances takes a tenth of this.
const SNAPSHOT_MAX_BYTES: u64 = 1024 * 1024 * 1024;

impl Proposer {
    /// Handles an append that belongs to no stream.
    pub async fn append_single(&self, append: Append) -> PeerResponse {
        let request = match wire::append_request(append) {
            Ok(request) => request,
            Err(error) => return PeerResponse::Refused(error.to_string()),
        };
        match self.raft.append_entries(request).await {
            Ok(result) => wire::append_answer(&result),
            Err(error) => PeerResponse::Unknown(error.to_string()),
        }
    }

    fn vote_request(&self, ballot: &Ballot) -> VoteRequest<TypeConfig> {
        let own_vote = self.raft.metrics().borrow_watched().vote;
        wire::vote_request(ballot, own_vote)
    }

    /// Answers a candidate that asks for a vote.
    pub async fn vote(&self, ballot: Ballot) -> PeerResponse {
        match self.raft.vote(self.vote_request(&ballot)).await {
            Ok(response) => wire::vote_answer(&response),
            Err(error) => PeerResponse::Unknown(error.to_string()),
        }
    }

    /// Answers a candidate that asks whether it would get a vote.
    pub async fn pre_vote(&self, ballot: Ballot) -> PeerResponse {
        match self.raft.pre_vote(self.vote_request(&ballot)).await {
            Ok(response) => wire::vote_answer(&response),
            Err(error) => PeerResponse::Unknown(error.to_string()),
        }
    }

    /// Handles the leader's request that another pacemaker takes over.
    pub async fn take_over(&self, transfer: Transfer) -> PeerResponse {
        let request = wire::transfer_request(&transfer);
        match self.raft.handle_transfer_leader(request).await {
            Ok(Ok(())) => PeerResponse::Done,
            Ok(Err(error)) => PeerResponse::Refused(error.to_string()),
            Err(error) => PeerResponse::Unknown(error.to_string()),
        }
    }

    /// Installs a complete snapshot from the leader.
    pub async fn install_snapshot(&self, received: ReceivedSnapshot) -> PeerResponse {
        let bytes = received.bytes.clone();
        let decoded = host::spawn_blocking(move || Image::decode(&bytes)).await;
        let meta = match decoded {
            Ok(Ok(image)) => image.meta,
            Ok(Err(error)) => return PeerResponse::Refused(error.to_string()),
            Err(error) => return PeerResponse::Unknown(error.to_string()),
        };

        let snapshot = Snapshot { meta, snapshot: received.bytes };
        let vote: Vote = received.vote.into();
        match self.raft.install_full_snapshot(vote, snapshot).await {
            Ok(response) => PeerResponse::Snapshot((&response.vote).into()),
            Err(error) => PeerResponse::Unknown(error.to_string()),
        }
    }

    /// Answers with the entry up to which a state must be applied to include everything that was acknowledged.
    pub async fn read_index(&self) -> PeerResponse {
        match self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => PeerResponse::ReadIndex(linearizer.read_log_id().index()),
            Err(error) => {
                tracing::debug!(%error, "could not confirm a read");
                PeerResponse::NotLeader(self.status().leader.filter(|leader| *leader != self.local_id()))
            }
        }
    }

    /// Proposes a command that a peer forwarded to this pacemaker.
    pub async fn propose_for_peer(&self, command: Arc<Command>) -> PeerResponse {
        match self.admit_and_write_locally(Arc::unwrap_or_clone(command), None).await {
            Ok(LocalOutcome::Done { index, outcome }) => PeerResponse::Proposed { index, outcome },
            Ok(LocalOutcome::NotLeader(leader)) => PeerResponse::NotLeader(leader),
            Ok(LocalOutcome::Unknown) => {
                PeerResponse::Unknown("the leader changed while the command was in progress".to_owned())
            }
            Err(ProposeError::NoLeader) => PeerResponse::NotLeader(None),
            Err(ProposeError::DiskFull) => PeerResponse::DiskFull,
            Err(error) => PeerResponse::Unknown(error.to_string()),
        }
    }
}

/// A request with the number that its answer carries.
type NumberedAppend = (u64, AppendEntriesRequest<TypeConfig>);

/// The appends of one connection. They are taken in order, while answers to earlier appends are still in progress.
#[derive(Debug)]
pub struct AppendStream {
    proposer: Proposer,
    answers: ResponseSender,
    current: Option<OpenStream>,
}

/// The stream whose appends are being fed to openraft.
#[derive(Debug)]
struct OpenStream {
    id: u64,
    sender: mpsc::Sender<NumberedAppend>,
}

impl AppendStream {
    /// Creates the receiver of a connection's appends. The first append opens a stream.
    pub fn new(proposer: Proposer, answers: ResponseSender) -> Self {
        Self { proposer, answers, current: None }
    }

    /// Takes the next append. Its answer is sent once the append is on disk.
    pub async fn receive(&mut self, number: u64, append: Append) {
        let stream = append.stream;
        let request = match wire::append_request(append) {
            Ok(request) => request,
            Err(error) => {
                let answer = PeerResponse::Refused(error.to_string());
                return self.answers.send(number, &answer).await;
            }
        };

        let is_current = self.current.as_ref().is_some_and(|current| current.id == stream);
        if !is_current {
            let (sender, receiver) = mpsc::channel(APPEND_QUEUE_MAX);
            host::spawn(run(self.proposer.clone(), receiver, self.answers.clone()));
            self.current = Some(OpenStream { id: stream, sender });
        }

        if let Some(current) = &self.current
            && current.sender.send((number, request)).await.is_err()
        {
            // The stream has ended with an answer other than a success, so what follows is meaningless.
            let answer = PeerResponse::Refused("the stream of appends has ended".to_owned());
            self.answers.send(number, &answer).await;
        }
    }
}

/// Feeds one stream to openraft and sends its answers, until the stream ends.
async fn run(proposer: Proposer, receiver: mpsc::Receiver<NumberedAppend>, answers: ResponseSender) {
    let numbers = Arc::new(Mutex::new(VecDeque::new()));
    let submitted = Arc::clone(&numbers);
    let requests = futures_util::stream::unfold(receiver, move |mut receiver| {
        let submitted = Arc::clone(&submitted);
        async move {
            let (number, request) = receiver.recv().await?;
            submitted.lock().push_back(number);
            Some((request, receiver))
        }
    });

    let results = proposer.raft.stream_append(requests);
    futures_util::pin_mut!(results);
    while let Some(result) = results.next().await {
        let number = numbers.lock().pop_front();
        let Some(number) = number else { return };
        let answer = match result {
            Ok(result) => wire::append_answer(&result),
            Err(error) => PeerResponse::Unknown(error.to_string()),
        };
        answers.send(number, &answer).await;
    }
}

/// A snapshot that has arrived completely.
#[derive(Debug)]
pub struct ReceivedSnapshot {
    vote: StoredVote,
    bytes: Bytes,
}

/// Assembles a snapshot from its parts.
#[derive(Debug, Default)]
pub struct SnapshotReceiver {
    transfer: u64,
    bytes: BytesMut,
}

impl SnapshotReceiver {
    /// Takes the next part, and returns the snapshot after the last part. If a part does not fit, returns the reason.
    pub fn receive(&mut self, chunk: &SnapshotChunk) -> Result<Option<ReceivedSnapshot>, String> {
        if chunk.offset == 0 {
            self.transfer = chunk.transfer;
            self.bytes = BytesMut::new();
        }

        let received = self.bytes.len() as u64;
        let end = chunk.offset.saturating_add(chunk.bytes.0.len() as u64);
        if chunk.transfer != self.transfer || chunk.offset != received || end > chunk.total {
            return Err(format!("a part begins at byte {}, but {received} bytes have arrived", chunk.offset));
        }
        if chunk.total > SNAPSHOT_MAX_BYTES {
            return Err(format!("a snapshot of {} bytes is too large: the limit is {SNAPSHOT_MAX_BYTES}", chunk.total));
        }

        self.bytes.extend_from_slice(&chunk.bytes.0);
        if end < chunk.total {
            return Ok(None);
        }
        Ok(Some(ReceivedSnapshot { vote: chunk.vote, bytes: std::mem::take(&mut self.bytes).freeze() }))
    }
}
