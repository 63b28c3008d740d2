//! The record of an instance.

use std::collections::BTreeSet;

use common::assignment::InstanceReport;
use common::grace::ShorteningReason;
use common::id::{ApplicationId, Generation, InstanceId, InstanceTypeName, NodeId, VersionNumber};
use common::instance::{Failure, InstanceGoal, InstanceState};
use common::isolation::Confinement;
use common::rules::is_default;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

/// One process tree of one instance type, on one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Instance {
    /// The ID.
    pub id: InstanceId,
    /// The application.
    pub application: ApplicationId,
    /// The version.
    pub version: VersionNumber,
    /// The instance type.
    pub instance_type: InstanceTypeName,
    /// The node on which the instance is placed. It never moves.
    pub node: NodeId,
    /// The desired state.
    pub goal: InstanceGoal,
    /// False once the instance's heart has been told to remove it.
    pub assigned: bool,
    /// The last change to `goal` or `assigned`.
    pub goal_generation: Generation,
    /// When `goal` or `assigned` last changed.
    pub goal_at: Timestamp,
    /// The last change by an action. An action that was planned against another generation is stale.
    pub generation: Generation,
    /// The last report about it.
    pub seen: ObservedState,
    /// When the state last changed.
    pub since: Timestamp,
    /// Whether routers may send requests to it.
    pub exposure: Exposure,
    /// The log index at which it last left the table.
    pub left: Generation,
    /// When it last left the table.
    pub left_at: Timestamp,
    /// When every live router had acknowledged that it left the table, if requests were still running. The drain limit
    /// begins here, because until then a router may have sent new requests.
    #[serde(default)]
    pub draining_since: Option<Timestamp>,
    /// True if no process is wanted and none can exist: its heart has confirmed this, or has been cut off for so long
    /// that it has stopped what is exclusive.
    pub quiet: bool,
    /// True while a replacement starts on another node, for a better spread.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_moving: bool,
    /// The isolation that applied when the cluster last started it. Restarts after a crash keep it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub confinement: Confinement,
    /// Set if it is a stopping worker that does not get its whole grace period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shortened_grace: Option<ShorteningReason>,
}

impl Instance {
    /// True if the instance should run, but its node's load does not show yet what it needs.
    pub fn is_starting(&self) -> bool {
        match self.seen.state {
            InstanceState::Allocated | InstanceState::Registered | InstanceState::Starting => self.wants_process(),
            InstanceState::Running
            | InstanceState::Stopping
            | InstanceState::Stopped
            | InstanceState::Failed
            | InstanceState::Lost => false,
        }
    }

    /// True if the instance runs, but is too slow for its load.
    pub fn is_overloaded(&self) -> bool {
        self.seen.is_overloaded && self.seen.state == InstanceState::Running
    }

    /// True if the heart should keep a process of this instance running.
    pub fn wants_process(&self) -> bool {
        self.assigned && self.goal == InstanceGoal::Running
    }
}

/// The last reports of its heart and of routers about an instance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ObservedState {
    /// The reported state.
    pub state: InstanceState,
    /// The instance's port.
    pub port: Option<u16>,
    /// The ID of the instance's process.
    pub pid: Option<u32>,
    /// Restarts since it last ran well.
    pub restarts: u32,
    /// Why it is not running.
    pub failure: Option<Failure>,
    /// Set while the instance runs but routers cannot connect to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable: Option<Unreachable>,
    /// Why other instances should get the requests although it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unready: Option<String>,
    /// True while connections arrive faster than the instance accepts them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_overloaded: bool,
}

impl From<&InstanceReport> for ObservedState {
    fn from(report: &InstanceReport) -> Self {
        Self {
            state: report.state,
            port: report.port,
            pid: report.pid,
            restarts: report.restarts,
            failure: report.failure.clone(),
            unreachable: None,
            unready: report.unready.clone(),
            is_overloaded: false,
        }
    }
}

/// Describes a running instance that routers cannot connect to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unreachable {
    /// The nodes of the first few of these routers.
    pub from: BTreeSet<NodeId>,
    /// True if another instance will replace it.
    pub is_replaced: bool,
}

/// Whether an instance serves. If it does, routers may send requests to it, unless it is standalone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exposure {
    /// The instance has not passed its start check since its goal was set, or has ended since.
    Out,
    /// The instance has passed its start check, and was not withdrawn.
    In,
    /// The instance is about to be stopped, and its last requests are finishing.
    Withdrawn,
}
