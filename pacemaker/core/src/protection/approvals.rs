//! Requests that wait for an approver.
//!
//! The cluster does not carry out an approved request. Its sender repeats it, so the state needs none of its secrets,
//! and a request whose response is a download or a stream works like any other.

use common::digest::Digest;
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::limits::APPROVAL_REQUESTS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::notifications::incidents::{Ending, end_approval};
use crate::protection::is_approver;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::protection::ApprovalRequest;
use crate::state::State;
use crate::transition::Transition;
use crate::users::second_factor;
use crate::users::sessions::{LogIn, Proof};

/// How long a request waits: long enough for a night.
const REQUEST_TTL: Span = Span::seconds(24 * 3_600);
/// How long an approval can be used.
const APPROVAL_TTL: Span = Span::seconds(3_600);

/// Stores a request, unless it is already waiting. The command sets the request's times and its number, which it
/// also appends to the URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskApproval {
    /// The request.
    pub request: Box<ApprovalRequest>,
}

/// Approves or rejects a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecideApproval {
    /// The number of the request.
    pub number: u64,
    /// The login that an approver uses to confirm the request. `None` rejects the request.
    pub login: Option<Box<LogIn>>,
}

/// Uses up the approval of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseApproval {
    /// The digest of the request.
    pub fingerprint: Digest,
    /// The request's idempotency key, under which it may be sent again if the response is lost.
    pub key: String,
}

impl LogCommand for AskApproval {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("asked for an approval to {}", self.request.view.action);
        Some(AuditMessage::new(self.request.scope, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let number = change.index().0;
        if open_request(change.state, &self.request.fingerprint, now).is_some() {
            return Ok(Outcome::Done);
        }

        let mut request = ApprovalRequest::clone(&self.request);
        let view = &mut request.view;
        view.url.push_str(&number.to_string());
        view.number = number;
        view.created = now;
        view.expires = now.after(REQUEST_TTL);

        let requests = &mut change.state.approvals.requests;
        requests.retain(|request| now < request.view.expires);
        requests.push(request);
        requests.drain(..requests.len().saturating_sub(APPROVAL_REQUESTS_MAX));
        Ok(Outcome::Done)
    }
}

impl LogCommand for DecideApproval {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let ApprovalRequest { scope, view, .. } =
            state.approvals.requests.iter().find(|request| request.view.number == self.number)?;
        let verb = if self.login.is_some() { "approved" } else { "rejected" };
        let text = format!("{verb} the request of `{}` to {}", view.by, view.action);
        Some(AuditMessage::new(*scope, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let has_number = |request: &ApprovalRequest| request.view.number == self.number;
        let Some(login) = &self.login else {
            change.state.approvals.requests.retain(|request| !has_number(request));
            end_approval(change, self.number, Ending::Rejected);
            return Ok(Outcome::Done);
        };

        let (name, _) = login.authenticate(change.state, now)?;
        if !is_approver(change.state, &name) || matches!(login.proof, Proof::Invitation(_)) {
            return Err(RejectionCode::Invalid.with(format!("`{name}` is not an approver")));
        }
        if matches!(login.proof, Proof::Password(_)) && second_factor::is_missing(change.state, &name) {
            return Err(RejectionCode::Invalid
                .with(format!("this cluster requires two-factor authentication, which `{name}` has to set up first")));
        }
        if !open_requests(change.state, now).any(has_number) {
            return Err(stale("this request has expired, or was rejected or carried out"));
        }

        if change.state.supports(Feature::History) {
            login.use_proof(change.state, now)?;
        } else {
            login.apply(change)?;
        }
        end_approval(change, self.number, Ending::Approved);
        if let Some(request) = change.state.approvals.requests.iter_mut().find(|request| has_number(request)) {
            request.view.approved_by = Some(name);
            request.view.expires = now.after(APPROVAL_TTL);
        }
        Ok(Outcome::Done)
    }
}

impl LogCommand for UseApproval {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let requests = &mut change.state.approvals.requests;
        let Some(request) = requests.iter_mut().find(|request| allows(request, self, now)) else {
            return Err(stale("the request is not approved"));
        };

        request.used_by = Some(self.key.clone());
        Ok(Outcome::Done)
    }
}

/// True if `repetition` matches an approved request that has neither expired nor been used with another key.
pub fn allows(request: &ApprovalRequest, repetition: &UseApproval, now: Timestamp) -> bool {
    request.fingerprint == repetition.fingerprint
        && request.view.approved_by.is_some()
        && now < request.view.expires
        && request.used_by.as_ref().is_none_or(|key| *key == repetition.key)
}

/// The requests that wait for an approver, or for their repetition.
pub fn open_requests(state: &State, now: Timestamp) -> impl Iterator<Item = &ApprovalRequest> {
    state.approvals.requests.iter().filter(move |request| {
        request.used_by.is_none() && now < request.view.expires && state.has_scope(request.scope)
    })
}

/// The open request with this digest.
pub fn open_request<'a>(state: &'a State, fingerprint: &Digest, now: Timestamp) -> Option<&'a ApprovalRequest> {
    open_requests(state, now).find(|request| request.fingerprint == *fingerprint)
}
