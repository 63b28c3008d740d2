//! The protection of applications, and the requests that wait for an approver.

use std::collections::{BTreeMap, BTreeSet};

use common::api::protection::{ApprovalView, ReturnPoint};
use common::application::keep::KeptPath;
use common::digest::Digest;
use common::id::ServiceName;
use common::rules::is_default;
use common::time::Timestamp;
use common::user::UserName;
use serde::{Deserialize, Serialize};

use crate::limits::WAITING_REQUEST_TTL;
use crate::records::definitions::Definition;
use crate::records::services::Lenders;
use crate::records::users::Scope;

/// The protection of an application.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Protection {
    /// When it began.
    pub since: Timestamp,
    /// Oldest first. Points that are older than a week are dropped at the application's next change.
    pub points: Vec<ReturnPoint>,
    /// The number of the last point, which may have been dropped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) last: u64,
    /// The definitions of the points, each under the number of the first point that has it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) definitions: BTreeMap<u64, OwnedDefinition>,
    /// The services without backups that a person has accepted. None if the protection began before protocol version 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) accepted: Option<BTreeSet<ServiceName>>,
    /// The requests that wait for the backups of their points.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) waiting: Vec<WaitingRequest>,
    /// The paths that the cluster has begun to keep by itself. Their files are older, so they stay kept at any point.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) found_paths: Vec<KeptPath>,
}

impl Protection {
    pub(crate) fn next_number(&self) -> u64 {
        let newest = self.points.last().map_or(0, |point| point.number);
        newest.max(self.last).saturating_add(1)
    }

    pub(crate) fn definition_at(&self, point: u64) -> Option<&OwnedDefinition> {
        Some(self.definitions.range(..=point).next_back()?.1)
    }

    /// When a request that is being repeated was first sent.
    pub(crate) fn waiting_since(&self, id: &Digest, now: Timestamp) -> Option<Timestamp> {
        Some(self.waiting.iter().find(|request| request.id == *id && request.is_alive(now))?.since)
    }
}

/// The definition of one or more points.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct OwnedDefinition {
    pub(crate) definition: Definition,
    /// The origins of attached services. A definition has only their names, which may be reused for other services.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) lenders: Lenders,
    /// The definition's size as JSON.
    pub(crate) bytes: u64,
}

impl OwnedDefinition {
    pub(crate) fn new(definition: Definition, lenders: Lenders) -> Self {
        let length = serde_json::to_vec(&definition).map_or(0, |json| json.len());
        Self { definition, lenders, bytes: u64::try_from(length).unwrap_or(u64::MAX) }
    }
}

/// A request that is repeated until the backups of its point are made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WaitingRequest {
    pub(crate) id: Digest,
    /// The request's point may use the backups that began at this time or later.
    pub(crate) since: Timestamp,
    /// When it was last repeated.
    pub(crate) seen: Timestamp,
}

impl WaitingRequest {
    pub(crate) fn is_alive(&self, now: Timestamp) -> bool {
        now.since(self.seen) <= WAITING_REQUEST_TTL
    }
}

/// The approvers of the cluster, and the requests that wait for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approvals {
    /// The approvers. They count only while an application is protected.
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
    /// What approvers see of the request.
    pub view: ApprovalView,
    /// The idempotency key of the repetition that has used the approval.
    pub used_by: Option<String>,
    /// The users whom it would make approvers. None in requests from before protocol version 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proposed_approvers: Option<BTreeSet<UserName>>,
}
