//! The protection of applications, and the requests that wait for an approver.

use std::collections::BTreeSet;

use common::api::protection::{ApprovalView, ReturnPoint};
use common::digest::Digest;
use common::time::Timestamp;
use common::user::UserName;
use serde::{Deserialize, Serialize};

use crate::records::users::Scope;

/// The protection of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protection {
    /// When it began.
    pub since: Timestamp,
    /// Oldest first. Those that are older than a week are dropped when the next one is made.
    pub points: Vec<ReturnPoint>,
}

/// The approvers of the cluster, and their work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approvals {
    /// They count only while an application is protected.
    pub approvers: BTreeSet<UserName>,
    /// Oldest first.
    pub requests: Vec<ApprovalRequest>,
}

/// A request that needs an approver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalRequest {
    /// The digest by which its repetition is recognized.
    pub fingerprint: Digest,
    /// The part of the cluster that it concerns.
    pub scope: Scope,
    /// What approvers see of it.
    pub view: ApprovalView,
    /// The idempotency key of the repetition that has used the approval.
    pub used_by: Option<String>,
    /// The users whom it would make approvers. None in requests from before protocol version 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proposed_approvers: Option<BTreeSet<UserName>>,
}
