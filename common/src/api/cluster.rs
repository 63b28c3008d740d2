//! The cluster as a whole, and its pacemakers.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Access, AnyJson, Endpoint, Json, NoQuery, Text};
use crate::id::{Generation, HostPattern, NodeId};
use crate::node::Role;
use crate::protocol::ProtocolVersion;
use crate::time::{Span, Timestamp};

/// Check whether this pacemaker serves all acknowledged changes. Outside `/v1`, for supervisors and load balancers.
pub const READY: Endpoint<(), NoQuery, (), Text> = Endpoint::get(
    "/readyz",
    "check whether the pacemaker is ready",
    "Check whether this pacemaker serves all acknowledged changes",
)
.access(Access::Public);

/// Download the OpenAPI document.
pub const DOCUMENT: Endpoint<(), NoQuery, (), AnyJson> =
    Endpoint::get("/v1/openapi.json", "read the OpenAPI document", "Download this document").access(Access::Public);

/// Show an overview of the cluster.
pub const VIEW: Endpoint<(), NoQuery, (), Json<ClusterView>> =
    Endpoint::get("/v1/cluster", "describe the cluster", "Show an overview of the cluster").in_any_scope();

/// Show the newest protocol version that every pacemaker and every live heart has.
pub const PROTOCOL: Endpoint<(), NoQuery, (), Json<ProtocolView>> = Endpoint::get(
    "/v1/cluster/protocol",
    "read the cluster's protocol version",
    "Show the newest protocol version that every pacemaker and every live heart has",
)
.in_any_scope();

/// The protocol version that a whole cluster has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProtocolView {
    /// The version.
    pub protocol: ProtocolVersion,
    /// The version that the pacemakers have adopted, even if a heart lacks it.
    // Upgrade from format 7: its pacemakers do not send it.
    pub adopted: Option<ProtocolVersion>,
}

/// Show the state of each pacemaker, and any problems.
pub const STATUS: Endpoint<(), NoQuery, (), Json<ClusterStatus>> = Endpoint::get(
    "/v1/cluster/status",
    "read the cluster's status",
    "Show the state of each pacemaker, and any problems",
);

/// Remove a pacemaker from the group permanently.
pub const REMOVE_MEMBER: Endpoint<NodeId, NoQuery, (), ()> = Endpoint::delete(
    "/v1/cluster/members/{node}",
    "remove the pacemaker from the group",
    "Remove a pacemaker from the group permanently",
)
.without_idempotency_key();

/// Change the cluster's hostname.
pub const SET_HOSTNAME: Endpoint<HostPattern, NoQuery, (), ()> = Endpoint::put(
    "/v1/cluster/hostnames/{hostname}",
    "change the cluster's hostname",
    "Generate hostnames under this one from now on; those under former ones keep working",
);

/// Stop serving the names under a former hostname.
pub const FORGET_HOSTNAME: Endpoint<HostPattern, NoQuery, (), ()> = Endpoint::delete(
    "/v1/cluster/hostnames/{hostname}",
    "forget the former hostname",
    "Stop serving the names that were generated under a former hostname of the cluster",
);

/// Create a token that lets one node join.
pub const CREATE_JOIN_TOKEN: Endpoint<(), NoQuery, Json<CreateJoinToken>, Json<JoinTokenCreated>> =
    Endpoint::post("/v1/cluster/join-tokens", "create a join token", "Create a token that lets one node join")
        .success_status(201);

/// Connect two pacemakers: the connection is upgraded to the binary protocol of the Raft group. It is authenticated
/// without tokens, because it is needed before there is any state to look them up in.
pub const PEER: Endpoint<(), NoQuery, (), ()> = Endpoint::get(
    "/v1/peer",
    "connect to the pacemaker",
    "Connect pacemakers by the binary protocol of the Raft group",
)
.access(Access::Peer)
.success_status(101);

/// An overview of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterView {
    /// The cluster's ID: random, and generated once.
    pub id: String,
    /// The suffix of every generated hostname.
    pub hostname: String,
    /// Earlier suffixes, whose hostnames still work.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_hostnames: Vec<String>,
    /// The console's URL at the routers: with HTTPS if its hostname has a certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console_url: Option<String>,
    /// The URL of the answering pacemaker at its public address, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_api: Option<String>,
    /// The node of the leader, if known.
    pub leader: Option<NodeId>,
    /// The Raft term.
    pub term: u64,
    /// The last log index that this pacemaker has applied.
    pub applied: Generation,
    /// The version of the program that answered.
    pub release: String,
}

/// The state of the Raft group, as seen by the pacemaker that answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The cluster's id.
    pub id: String,
    /// The node that answered.
    pub answered_by: NodeId,
    /// The node of the leader, if known.
    pub leader: Option<NodeId>,
    /// The Raft term.
    pub term: u64,
    /// The last log index known to be stored by a majority.
    pub committed: Generation,
    /// The last log index that the answering pacemaker has applied.
    pub applied: Generation,
    /// The protocol version in use. Features of later ones are refused until every pacemaker supports them.
    #[serde(rename = "release", default)]
    pub protocol: ProtocolVersion,
    /// The pacemakers, ordered by node.
    pub members: Vec<MemberView>,
    /// The problems, one sentence each; empty if there are none.
    pub problems: Vec<String>,
    /// The applications that are down, slow or failing requests, in words. Upgrades do not wait for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub application_problems: Vec<String>,
    /// The things that need an update. They do not count as problems.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outdated: Vec<super::outdated::Outdated>,
    /// Suggestions, one sentence each. Only the risk of losing data with one machine is also among the problems.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advice: Vec<String>,
}

/// A pacemaker of the Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberView {
    /// The ID of the node.
    pub node: NodeId,
    /// The hostname of the machine.
    pub name: String,
    /// The URL of its API.
    pub api: String,
    /// The member's role in the Raft group.
    pub part: MemberPart,
    /// True for the leader.
    pub is_leader: bool,
    /// True if the leader can reach it.
    pub is_reachable: bool,
    /// How many log entries it lacks; none if the answering pacemaker is not the leader.
    pub lag: Option<u64>,
    /// Free space on the disk that holds its log, in bytes.
    pub disk_available: Option<u64>,
    /// When its certificate expires.
    pub certificate_expires: Option<Timestamp>,
    /// The version of its program.
    pub release: Option<String>,
    /// The protocol version that it last reported.
    #[serde(rename = "known_release", default)]
    pub known_protocol: Option<ProtocolVersion>,
    /// How far its clock is ahead of the leader's, in milliseconds, if both respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// The nodes that it cannot reach at their API port; none if that is unknown. Every pacemaker checks the other
    /// pacemakers, and the one that answers checks the other nodes too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cannot_reach: Option<Vec<NodeId>>,
}

/// The role of a pacemaker in the Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberPart {
    /// It votes, and changes are acknowledged once a majority of voters has stored them.
    Voter,
    /// The member is catching up, or waits until it can make the number of voters odd.
    Learner,
    /// The pacemaker has joined the cluster, but is not in the Raft group yet.
    Joining,
}

/// A request for a token that lets one node join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateJoinToken {
    /// The roles that the node may have; at least one.
    pub roles: BTreeSet<Role>,
    /// How long the token is valid; at most [`JOIN_TOKEN_TTL_MAX`].
    pub ttl: Span,
}

/// The longest validity of a join token. Most are used within minutes; a week is enough to hand one to a colleague who
/// sets up the machine.
pub const JOIN_TOKEN_TTL_MAX: Span = Span::seconds(7 * 24 * 3600);

/// A token that lets one node join.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinTokenCreated {
    /// The token for `pm agent --join`; see [`JoinToken`](crate::join_token::JoinToken).
    pub token: String,
    /// When the token expires.
    pub expires: Timestamp,
}

// Leaves out the token.
crate::debug_fields!(JoinTokenCreated, expires);
