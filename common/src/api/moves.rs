//! Moving instances for a better spread, and the consequences of losing a node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, JobStarted, Json, NoQuery};
use crate::id::{ApplicationId, ApplicationName, InstanceId, InstanceTypeName, NodeId, WorkspaceStub};
use crate::rights::UserRole;

/// List the moves that would spread the instances evenly.
pub const PLAN: Endpoint<(), NoQuery, (), Json<Vec<InstanceMove>>> = Endpoint::get(
    "/v1/cluster/moves",
    "plan how to spread the instances",
    "List the moves that would spread the instances evenly",
)
.linearizable();

/// Replace an instance by one on another node. It stops once its replacement serves, and stays if that fails.
pub const START: Endpoint<(), NoQuery, Json<InstanceMoveRequest>, ()> =
    Endpoint::post("/v1/cluster/moves", "move the instance", "Replace an instance by one on another node")
        .role(UserRole::Operator);

/// Spread the instances evenly, in a job.
pub const REBALANCE: Endpoint<(), NoQuery, (), Json<JobStarted>> = Endpoint::post(
    "/v1/cluster/rebalancing",
    "spread the instances",
    "Spread the instances evenly, one move at a time",
)
.success_status(202)
.role(UserRole::Operator);

/// Show what would happen if a node were lost now.
pub const LOSS: Endpoint<NodeId, NoQuery, (), Json<NodeLoss>> = Endpoint::get(
    "/v1/nodes/{node}/loss",
    "simulate the loss of the node",
    "Show what would happen if a node were lost now",
)
.linearizable();

/// The request to move an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InstanceMoveRequest {
    /// The instance to replace.
    pub instance: InstanceId,
    /// The node for its replacement.
    pub to: NodeId,
}

/// An instance, and the node where its replacement would run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceMove {
    /// The workspace of the application.
    pub workspace: WorkspaceStub,
    /// The application's ID.
    pub application: ApplicationId,
    /// The application's name.
    pub name: ApplicationName,
    /// The instance's type.
    pub instance_type: InstanceTypeName,
    /// The instance.
    pub instance: InstanceId,
    /// The instance's present node.
    pub from: NodeId,
    /// The node of its replacement.
    pub to: NodeId,
}

/// The consequences of losing a node. The strings are sentences.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeLoss {
    /// Everything that would stop until a person acts.
    pub stops: Vec<String>,
    /// Everything that would be down for some seconds, or continue with fewer instances.
    pub suffers: Vec<String>,
    /// The data that has no second copy.
    pub only_copies: Vec<String>,
    /// The nodes that would lack memory for the replacements.
    pub short_of_memory: Vec<String>,
    /// The instances that would be replaced on other nodes.
    pub moves: Vec<InstanceMove>,
}
