//! Converts between openraft's requests and the requests of [`crate::peer`].

use std::io;

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest, VoteResponse};

use crate::peer::{Append, AppendResult, Ballot, Blob, PeerResponse, Transfer, VoteResult};
use crate::types::{self, TypeConfig, Vote};

/// The result of an append in openraft's form.
pub(super) type RaftAppendResult = openraft::raft::AppendResult<TypeConfig>;

pub(super) fn blob(bytes: Bytes) -> Blob {
    Blob(bytes)
}

pub(super) fn append(stream: u64, request: &AppendEntriesRequest<TypeConfig>) -> io::Result<Append> {
    let entries = request.entries.iter().map(|entry| Ok(Blob(types::encode_entry(entry)?)));
    Ok(Append {
        stream,
        vote: (&request.vote).into(),
        previous: request.prev_log_id.map(Into::into),
        committed: request.leader_commit.map(Into::into),
        entries: entries.collect::<io::Result<_>>()?,
    })
}

pub(super) fn append_request(append: Append) -> io::Result<AppendEntriesRequest<TypeConfig>> {
    Ok(AppendEntriesRequest {
        vote: append.vote.into(),
        prev_log_id: append.previous.map(Into::into),
        leader_commit: append.committed.map(Into::into),
        entries: append
            .entries
            .into_iter()
            .map(|Blob(bytes)| {
                let mut entry = types::decode_entry(&bytes)?;
                types::attach(&mut entry, &bytes);
                Ok(entry)
            })
            .collect::<io::Result<_>>()?,
    })
}

pub(super) fn append_answer(result: &RaftAppendResult) -> PeerResponse {
    PeerResponse::Append(match result {
        Ok(matched) => AppendResult::Matched(matched.map(Into::into)),
        // Without a hint, the leader finds the last common entry by binary search.
        Err(AppendError::Conflict { log_id, hint: _ }) => AppendResult::Conflict(Some((*log_id).into())),
        Err(AppendError::HigherVote(vote)) => AppendResult::HigherVote(vote.into()),
    })
}

/// Converts the answer to an append into openraft's form. Any other answer is returned as the error.
pub(super) fn append_result(answer: PeerResponse) -> Result<RaftAppendResult, PeerResponse> {
    match answer {
        PeerResponse::Append(AppendResult::Matched(matched)) => Ok(Ok(matched.map(Into::into))),
        PeerResponse::Append(AppendResult::Conflict(Some(at))) => {
            Ok(Err(AppendError::Conflict { log_id: at.into(), hint: None }))
        }
        PeerResponse::Append(AppendResult::HigherVote(vote)) => Ok(Err(AppendError::HigherVote(vote.into()))),
        answer => Err(answer),
    }
}

pub(super) fn ballot(request: &VoteRequest<TypeConfig>) -> Ballot {
    Ballot {
        vote: (&request.vote).into(),
        last: request.last_log_id.map(Into::into),
        is_transfer: request.leadership_transfer_from.is_some(),
    }
}

/// Converts a ballot for a member whose current vote is `own_vote`.
///
/// A ballot does not name the leader that asked for a transfer. But a term has only one leader, and its successor
/// stands in the next term. So only a member that follows the leader of the previous term gives up its lease.
pub(super) fn vote_request(ballot: &Ballot, own_vote: Vote) -> VoteRequest<TypeConfig> {
    let follows_predecessor = own_vote.committed && own_vote.leader_id.term + 1 == ballot.vote.term;
    VoteRequest {
        vote: ballot.vote.into(),
        last_log_id: ballot.last.map(Into::into),
        leadership_transfer_from: (ballot.is_transfer && follows_predecessor).then_some(own_vote),
    }
}

pub(super) fn vote_answer(response: &VoteResponse<TypeConfig>) -> PeerResponse {
    PeerResponse::Ballot(VoteResult {
        vote: (&response.vote).into(),
        is_granted: response.vote_granted,
        last: response.last_log_id.map(Into::into),
    })
}

pub(super) fn vote_response(answer: PeerResponse) -> Result<VoteResponse<TypeConfig>, PeerResponse> {
    match answer {
        PeerResponse::Ballot(result) => Ok(VoteResponse {
            vote: result.vote.into(),
            vote_granted: result.is_granted,
            last_log_id: result.last.map(Into::into),
        }),
        answer => Err(answer),
    }
}

pub(super) fn transfer(request: &TransferLeaderRequest<TypeConfig>) -> Transfer {
    Transfer {
        from: request.from_leader().into(),
        to: *request.to_node_id(),
        last: request.last_log_id().copied().map(Into::into),
    }
}

pub(super) fn transfer_request(transfer: &Transfer) -> TransferLeaderRequest<TypeConfig> {
    TransferLeaderRequest::new(transfer.from.into(), transfer.to, transfer.last.map(Into::into))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::StoredVote;

    #[test]
    fn transfer_ends_only_the_lease_of_the_leader_of_the_term_before() {
        let ballot =
            |is_transfer| Ballot { vote: StoredVote { term: 5, node: 2, committed: false }, last: None, is_transfer };
        let authority = |ballot, own_vote| vote_request(&ballot, own_vote).leadership_transfer_from;
        let predecessor = Vote::new_committed(4, 1);

        assert_eq!(authority(ballot(true), predecessor), Some(predecessor));
        assert_eq!(authority(ballot(false), predecessor), None);
        assert_eq!(authority(ballot(true), Vote::new_committed(5, 3)), None);
        assert_eq!(authority(ballot(true), Vote::new(4, 3)), None);
    }
}
