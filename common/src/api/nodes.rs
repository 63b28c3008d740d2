//! Nodes: joining, reporting, and administration.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::background::AwaitedWorker;
use super::conditions::Condition;
use super::data_copies::DataCopy;
use super::runs::RunningCommand;
use super::services::BackupView;
use super::{Access, CUT_OFF, ClockAnswer, ClockRequest, DRAINING, Endpoint, Json, NoQuery, Watch, WatchQuery};
use crate::assignment::{Assignment, Isolation, Load, Report};
use crate::id::{ApplicationId, ApplicationName, NodeId, ServiceName, WorkspaceStub};
use crate::node::{Node, NodeDescription, Role};
use crate::protocol::ProtocolVersion;
use crate::rights::UserRole;
use crate::secret::Secret;
use crate::time::{Span, Timestamp};

/// List the nodes. `pm up` asks through a server's own certificate, because its user may not be logged in yet.
pub const LIST: Endpoint<(), NoQuery, (), Json<Vec<NodeEntry>>> =
    Endpoint::get("/v1/nodes", "list the nodes", "List the nodes").access(Access::ViewerOrPacemaker).linearizable();

/// Register a node, or update it.
pub const REGISTER: Endpoint<(), NoQuery, Json<NodeDescription>, Json<NodeRegistered>> =
    Endpoint::post("/v1/nodes", "register the node", "Register a node, or update it")
        .access(Access::Node)
        .with_idempotency_key();

/// Show a node.
pub const VIEW: Endpoint<NodeId, NoQuery, (), Json<NodeView>> =
    Endpoint::get("/v1/nodes/{node}", "read the node", "Show a node").linearizable();

/// Remove a node. Its certificate is refused from then on.
pub const DELETE: Endpoint<NodeId, NodeRemoval, (), ()> =
    Endpoint::delete("/v1/nodes/{node}", "remove the node", "Remove a node and refuse its certificate from then on")
        .role(UserRole::Operator);

/// Readmit a node that was removed although it had the only copy of some data.
pub const READMIT: Endpoint<NodeId, NoQuery, (), ()> = Endpoint::post(
    "/v1/nodes/{node}/readmit",
    "readmit the node",
    "Readmit a node that was removed although it had the only copy of some data",
)
.role(UserRole::Operator);

/// Drain a node: move all instances to other nodes.
pub const DRAIN: Endpoint<NodeId, NoQuery, (), ()> =
    Endpoint::post("/v1/nodes/{node}/drain", "drain the node", "Drain a node: move all instances to other nodes")
        .role(UserRole::Operator);

/// Let a drained node run instances again.
pub const UNDRAIN: Endpoint<NodeId, NoQuery, (), ()> =
    Endpoint::post("/v1/nodes/{node}/undrain", "undrain the node", "Let a drained node run instances again")
        .role(UserRole::Operator);

/// Give the workers that are finishing on a node only 30 more seconds.
pub const STOP_WORKERS: Endpoint<NodeId, NoQuery, (), ()> = Endpoint::post(
    "/v1/nodes/{node}/stop-workers",
    "stop the finishing workers",
    "Give the workers that are finishing on a node only 30 more seconds",
)
.role(UserRole::Operator);

/// Drain a node until its agent starts again. The node repeats this to learn how many instances are left.
pub const SHUTDOWN: Endpoint<(), NoQuery, Json<ShutdownNotice>, Json<ShutdownProgress>> =
    Endpoint::post("/v1/shutdowns", "drain the node for its shutdown", "Drain a node until its agent starts again")
        .access(Access::Node);

/// Watch what a node should run.
pub const ASSIGNMENT: Endpoint<NodeId, WatchQuery, (), Watch<Assignment>> =
    Endpoint::get("/v1/nodes/{node}/assignment", "watch the node's assignment", "Watch what a node should run")
        .access(Access::Roles(&[Role::Heart]))
        .long_running();

/// Report what a node is running.
pub const REPORT: Endpoint<(), NoQuery, Json<Report>, ()> =
    Endpoint::post("/v1/reports", "report", "Report what a node is running")
        .access(Access::Node)
        .response_headers(&[DRAINING, CUT_OFF]);

/// Join the cluster as a node. The secret of the join token is the only credential.
pub const JOIN: Endpoint<(), NoQuery, Json<JoinRequest>, Json<JoinAnswer>> =
    Endpoint::post("/v1/join", "join the cluster", "Join the cluster as a node").access(Access::Public);

/// Renew a node's certificate, even if it has expired.
pub const RENEW: Endpoint<(), NoQuery, Json<CertificateRequest>, Json<CertificateAnswer>> =
    Endpoint::post("/v1/certificates", "renew the certificate", "Renew a node's certificate, even if it has expired")
        .access(Access::Renewal);

/// List the URLs of the pacemakers, as `https://host:port`.
pub const PACEMAKERS: Endpoint<(), NoQuery, (), Json<Vec<String>>> =
    Endpoint::get("/v1/pacemakers", "list the pacemakers", "List the URLs of the pacemakers")
        .access(Access::Authenticated);

/// Read the key that a node sends with [`VISITOR`](super::VISITOR), so that pacemakers trust the client address.
/// Refused to users.
pub const API_PROXY_KEY: Endpoint<(), NoQuery, (), Json<ApiProxyKey>> = Endpoint::get(
    "/v1/door",
    "read the key for forwarded requests",
    "Read the key that a node sends with the requests that its router forwards",
)
.access(Access::Node);

/// Read the leader's clock.
pub const CLOCK: Endpoint<(), NoQuery, Json<ClockRequest>, Json<ClockAnswer>> =
    Endpoint::post("/v1/clock", "compare clocks", "Read the leader's clock").access(Access::Node);

/// The key that proves that a request was forwarded by a node.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DoorKey")]
pub struct ApiProxyKey {
    /// The key: the same on all pacemakers until one is removed.
    pub key: Secret,
}

/// The response to a registration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeRegistered {
    /// The ID of the node.
    pub node: NodeId,
}

/// A node's notice that its machine is shutting down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShutdownNotice {
    /// The ID of the node.
    pub node: NodeId,
}

/// The progress of the drain before a shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShutdownProgress {
    /// False if the node is not drained, because no other machine could take over.
    pub is_draining: bool,
    /// The instances that still run on the node, and that another node can take.
    pub moving: u64,
}

/// A request to join the cluster as a node.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinRequest {
    /// The secret of the join token, which works once.
    pub secret: String,
    /// A certificate signing request in PEM. Only its key is used, not its subject.
    pub signing_request: String,
    /// The node's description of itself. The join token must allow its roles.
    pub description: NodeDescription,
}

// Leaves out the secret.
crate::debug_fields!(JoinRequest, description);

/// What a new node needs to take part in the cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinAnswer {
    /// The ID of the node.
    pub node: NodeId,
    /// The ID of the cluster.
    pub cluster: String,
    /// The node's certificate in PEM.
    pub certificate: String,
    /// The certificate of the cluster's authority in PEM.
    pub authority: String,
    /// The authority's private key in PEM. Only for pacemakers, which sign certificates.
    #[serde(default)]
    pub authority_key: Option<String>,
    /// The URLs of the pacemakers, as `https://host:port`.
    pub pacemakers: Vec<String>,
}

// Leaves out the key.
crate::debug_fields!(JoinAnswer, node, cluster);

/// A request to renew the certificate that the node presents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateRequest {
    /// A certificate signing request in PEM, for the same key or a new one.
    pub signing_request: String,
}

/// A new certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateAnswer {
    /// The certificate in PEM.
    pub certificate: String,
    /// The current URLs of the pacemakers, as `https://host:port`.
    pub pacemakers: Vec<String>,
}

/// How to treat data that exists only on the node to remove.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NodeRemoval {
    /// `true`: remove the node even if it has the only copy of some data, as listed in its `data`. Otherwise such a
    /// request is refused with the code `only_copy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lose_data: Option<bool>,
}

/// The data of a service, and its last backup.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredData {
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The application.
    pub application: ApplicationName,
    /// The service that the data belongs to.
    pub service: ServiceName,
    /// The last backup; omitted if there is none.
    pub backup: Option<BackupView>,
    /// The best copy that survives the loss of the node.
    pub fallback: Option<DataCopy>,
}

/// A node in the list of nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeEntry {
    /// The node as recorded in the cluster's state.
    #[serde(flatten)]
    pub node: Node,
    /// The protocol version of its program, if it has reported one to the leader.
    #[serde(rename = "release", default)]
    pub protocol: Option<ProtocolVersion>,
    /// Set while the node is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage: Option<NodeOutage>,
}

/// A node and its current condition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeView {
    /// The node as recorded in the cluster's state.
    pub node: Node,
    /// Milliseconds since its last report, if the leader responded and has received one.
    pub silent_for: Option<Span>,
    /// The node's free resources, if it runs a heart.
    pub load: Option<Load>,
    /// How the node isolates applications, if it runs a heart.
    #[serde(default)]
    pub isolation: Option<Isolation>,
    /// The number of instances assigned to it.
    pub instances: u64,
    /// Services whose data exists only on this node, apart from backups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<StoredData>,
    /// True while a drain has data to move to other nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_moving_data: bool,
    /// The one-off commands, release commands and commands of crons that are running there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<RunningCommand>,
    /// The workers on this node that are finishing their tasks before they stop.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub finishing: Vec<AwaitedWorker>,
    /// When its certificate expires.
    pub certificate_expires: Option<Timestamp>,
    /// The protocol version of its program, if it has reported one to the leader.
    #[serde(rename = "release", default)]
    pub protocol: Option<ProtocolVersion>,
    /// Set while the node is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage: Option<NodeOutage>,
}

/// The most applications and services that a sentence names. Nobody reads a longer list.
const NAMED_MAX: usize = 10;

/// The time since which a node is down, and the applications and data that depend on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeOutage {
    /// The time of its last report; omitted if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The applications whose current release or managed server has instances there.
    pub applications: Vec<AffectedApplication>,
    /// The services whose data is only there, apart from backups.
    pub data: Vec<StoredData>,
}

/// An application with instances on a node that is down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AffectedApplication {
    /// The application's ID.
    pub id: ApplicationId,
    /// The application's name.
    pub name: ApplicationName,
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The application's state. It is running if other nodes have replaced the instances.
    pub state: Condition,
}

impl NodeOutage {
    /// The words with which every description of this node's outage begins.
    pub fn headline(node: &Node) -> String {
        format!("Node {} ({}) is down", node.id, node.description.name)
    }

    /// The two ways to end the outage.
    pub fn remedy(node: &Node) -> String {
        format!("Run `systemctl start paasmaker` there, or `pm node remove {}` if it is gone for good.", node.id)
    }

    /// The whole outage, in a few sentences.
    pub fn describe(&self, node: &Node) -> String {
        let headline = Self::headline(node);
        let mut sentences = vec![match self.since {
            Some(since) => format!("{headline}: it has not reported since {since}."),
            None => format!("{headline}: it has stopped reporting."),
        }];

        if !self.applications.is_empty() {
            let names = self.applications.iter().map(|affected| format!("`{}` ({})", affected.name, affected.state));
            sentences.push(format!("It had instances of {}.", list(names)));
        }
        if !self.data.is_empty() {
            let names = self.data.iter().map(|data| format!("`{}` of `{}`", data.service, data.application));
            sentences.push(format!("It has the only live copy of {}.", list(names)));
        }

        sentences.push(Self::remedy(node));
        sentences.join(" ")
    }
}

fn list(names: impl ExactSizeIterator<Item = String>) -> String {
    let omitted = names.len().saturating_sub(NAMED_MAX);
    let named = Vec::from_iter(names.take(NAMED_MAX)).join(", ");
    if omitted == 0 { named } else { format!("{named} and {omitted} more") }
}
