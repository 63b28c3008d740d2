//! The answering side of a connection between pacemakers: see [`pacemaker_raft::peer`].

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use pacemaker_core::command::Command;
use pacemaker_raft::peer::{PeerResponse, Request, ResponseSender, SharedCommand, frame};
use pacemaker_raft::{AppendStream, Proposer, SnapshotReceiver};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::membership::Members;
use crate::leader::{Leader, ReportError, ReportReceipt};

/// The most requests of one connection in progress. Beyond that, reading waits.
const IN_FLIGHT_MAX: usize = 4_096;
/// The most answers that wait to be written.
const ANSWERS_LENGTH: usize = 1_024;

/// The parts of a pacemaker that answer the requests of peers.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    /// Answers requests about the log.
    pub(crate) proposer: Proposer,
    /// Answers requests about reports.
    pub(crate) leader: Leader,
    /// Answers requests about the group.
    pub(crate) members: Members,
}

/// Answers the peer until it disconnects, or until `stop`.
pub(crate) async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, service: Service, stop: CancellationToken) {
    let (reader, writer) = tokio::io::split(stream);
    let (answers, queued_answers) = mpsc::channel(ANSWERS_LENGTH);

    let ended = tokio::select! {
        biased;
        () = stop.cancelled() => Ok(()),
        ended = read(reader, service, answers) => ended,
        ended = write(writer, queued_answers) => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection from a pacemaker ended");
    }
}

async fn read(mut reader: impl AsyncRead + Unpin, service: Service, answers: mpsc::Sender<Bytes>) -> io::Result<()> {
    let answers = ResponseSender(answers);
    let service = Arc::new(service);
    let mut buffer = BytesMut::new();
    let mut tasks = JoinSet::new();
    let mut appends = AppendStream::new(service.proposer.clone(), answers.clone());
    let mut snapshots = SnapshotReceiver::default();

    while let Some((number, bytes)) = frame::next(&mut reader, &mut buffer).await? {
        // Remove the tasks that have finished, so that only requests in progress are counted.
        while tasks.try_join_next().is_some() {}
        if tasks.len() >= IN_FLIGHT_MAX {
            tasks.join_next().await;
        }

        let request = match frame::body(&bytes) {
            Ok(request) => request,
            Err(error) => {
                let answer = PeerResponse::Refused(format!("could not decode the request: {error}"));
                answers.send(number, &answer).await;
                continue;
            }
        };

        match request {
            Request::Ping => answers.send(number, &PeerResponse::Done).await,
            Request::Append(append) if append.stream != 0 => appends.receive(number, append).await,
            Request::Snapshot(chunk) => match snapshots.receive(&chunk) {
                Ok(None) => answers.send(number, &PeerResponse::Done).await,
                Ok(Some(snapshot)) => {
                    let service = Arc::clone(&service);
                    let answers = answers.clone();
                    tasks.spawn(async move {
                        let answer = service.proposer.install_snapshot(snapshot).await;
                        answers.send(number, &answer).await;
                    });
                }
                Err(reason) => answers.send(number, &PeerResponse::Refused(reason)).await,
            },
            request => {
                let service = Arc::clone(&service);
                let answers = answers.clone();
                tasks.spawn(async move {
                    let answer = service.handle(request).await;
                    answers.send(number, &answer).await;
                });
            }
        }
    }

    Ok(())
}

async fn write(mut writer: impl AsyncWrite + Unpin, mut queued: mpsc::Receiver<Bytes>) -> io::Result<()> {
    while let Some(first) = queued.recv().await {
        let bytes = frame::coalesce(first, || queued.try_recv().ok());
        writer.write_all(&bytes).await?;
        writer.flush().await?;
    }
    Ok(())
}

impl Service {
    async fn handle(&self, request: Request) -> PeerResponse {
        match request {
            Request::Append(append) => self.proposer.append_single(append).await,
            Request::Vote(ballot) => self.proposer.vote(ballot).await,
            Request::PreVote(ballot) => self.proposer.pre_vote(ballot).await,
            Request::TransferLeader(transfer) => self.proposer.take_over(transfer).await,
            Request::Propose(SharedCommand(command)) => self.propose(command).await,
            Request::ReadIndex => self.proposer.read_index().await,
            Request::Report(report) => match self.leader.report_locally(*report).await {
                Ok(ReportReceipt::Received) => PeerResponse::Done,
                Ok(ReportReceipt::RouterCutOff) => PeerResponse::RouterCutOff,
                Ok(ReportReceipt::WholeNeeded) => PeerResponse::WholeReportNeeded,
                Err(error) => self.refuse(&error),
            },
            Request::Sightings => match self.leader.local_reports().await {
                Ok(reports) => PeerResponse::Sightings(Box::new(reports)),
                Err(error) => self.refuse(&error),
            },
            Request::RemoveMember(node) => self.members.remove_as_leader(node).await,
            Request::Status => PeerResponse::Status(Box::new(self.members.local_status())),
            Request::Group => PeerResponse::Group(Box::new(self.proposer.group())),
            Request::Heard => PeerResponse::Heard(self.leader.report_ages()),
            Request::Ping => PeerResponse::Done,
            Request::Snapshot(_) => PeerResponse::Refused("a part of a snapshot came out of order".to_owned()),
        }
    }

    async fn propose(&self, command: Arc<Command>) -> PeerResponse {
        self.proposer.propose_for_peer(command).await
    }

    fn refuse(&self, error: &ReportError) -> PeerResponse {
        match error {
            ReportError::NoLeader => PeerResponse::NotLeader(self.proposer.status().leader),
            ReportError::Gone => PeerResponse::Refused(error.to_string()),
        }
    }
}
