//! An instance: one process tree of one instance type, on one node.
//!
//! ```text
//! Allocated → Registered → Starting → Running → Stopping → Stopped
//!                 │           │         │
//!                 └───────────┴─────────┴────→ Failed (exit, unhealthy, lost port)
//!            any state on a node that is down → Lost
//! ```
//! The usual course: the planner assigns an instance to a node. The heart there fetches and unpacks the package, and
//! runs the startup commands (Registered). It starts the process (Starting), which then listens on its port (Running).
//! To stop it, the heart drains it first (Stopping, Stopped). A stopped instance keeps its directory and may start
//! again. When it is no longer assigned, the directory is deleted and the instance removed from the State
//! (Deregistered in the catalogue of states).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{InstanceId, InstanceTypeName, NodeId, VersionNumber};
use crate::time::Timestamp;

/// The state of an instance, as reported by its heart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum InstanceState {
    /// Assigned to a node, where the heart is still preparing its directory.
    Allocated,
    /// The directory is ready, and the startup commands have run or are not needed yet. There is no process.
    Registered,
    /// The process is running, but has not passed its start check yet.
    Starting,
    /// The process has passed its start check.
    Running,
    /// The stop signal has been sent, or is about to be sent.
    Stopping,
    /// The process has ended, and the directory is kept.
    Stopped,
    /// The last start failed or the process exited. The heart will restart it after a delay.
    Failed,
    /// The state is unknown, because the node is down.
    Lost,
}

/// The intended state of an instance that is assigned to a node.
///
/// Instances that are missing from the assignment are stopped and removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum InstanceGoal {
    /// Ready to start, without a process.
    Registered,
    /// Running, and restarted if the process exits.
    Running,
}

/// Why an instance is not running: a sentence for users, and a code for programs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Failure {
    /// The kind of failure.
    pub code: FailureCode,
    /// One sentence: what was tried, and why it failed.
    pub message: String,
    /// The last lines of the output, at most [`OUTPUT_TAIL_MAX_BYTES`]. Invalid UTF-8 is replaced.
    #[serde(default)]
    pub output_tail: String,
    /// The facts in the message that programs act on.
    #[serde(default, skip_serializing_if = "FailureFields::is_empty")]
    pub fields: FailureFields,
}

/// The facts of a failure that programs act on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FailureFields {
    /// The port on which the process serves HTTP instead of its assigned port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_port: Option<u16>,
    /// True if the process listens only on a loopback address, where no requests arrive.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_on_loopback: bool,
    /// True if the process was ended because its machine ran out of memory, and its application used the most.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub used_most_memory: bool,
    /// The paths that would keep the SQLite databases that release commands have created.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub new_databases: Vec<String>,
}

impl FailureFields {
    /// True if the failure has no fields.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Failure {
    /// A failure without output or fields.
    pub fn new(code: FailureCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), output_tail: String::new(), fields: FailureFields::default() }
    }
}

/// How much output a failure includes: about a screen.
pub const OUTPUT_TAIL_MAX_BYTES: usize = 4096;

/// An instance that was removed from its node. Its log is kept there for a while.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GoneInstance {
    /// The ID of the instance.
    pub id: InstanceId,
    /// The instance type that it belonged to.
    pub instance_type: InstanceTypeName,
    /// The version that it belonged to.
    pub version: VersionNumber,
    /// The node that the instance ran on, which has its log.
    pub node: NodeId,
    /// When it was removed.
    pub at: Timestamp,
}

/// How many removed instances of an application are remembered: enough for the last few changes, which people ask
/// about. A search finds the logs of earlier instances.
pub const GONE_INSTANCES_KEPT: usize = 20;

/// The kinds of failure that hearts report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FailureCode {
    /// The package could not be fetched.
    FetchFailed,
    /// The package's bytes do not match its digest.
    PackageDamaged,
    /// The package was refused while unpacking: it contains a path outside it or a device, or is too large.
    PackageRefused,
    /// The disk is full or faulty.
    Disk,
    /// A prepare command failed.
    PrepareFailed,
    /// A release command failed or was interrupted.
    ReleaseFailed,
    /// A startup command failed.
    StartupFailed,
    /// The launch command could not be executed.
    LaunchFailed,
    /// All ports in the node's range are in use.
    NoPort,
    /// Another process uses the instance's port.
    PortTaken,
    /// The process exited.
    Exited,
    /// The process did not listen on its port in time.
    NotListening,
    /// The health path did not respond in time.
    Unhealthy,
    /// The node cannot run this kind of program.
    Unsupported,
    /// The start was aborted.
    Aborted,
}

/// How a one-off command ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunEnd {
    /// The exit code, or 128 plus the number of the signal that ended it. None if it did not start.
    pub code: Option<u8>,
    /// Why it did not start, or was ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl RunEnd {
    /// An end without an exit code, with the reason.
    pub fn failed(message: impl Into<String>) -> Self {
        Self { code: None, message: Some(message.into()) }
    }
}
