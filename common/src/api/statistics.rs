//! The metrics of applications and machines over time.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, Octets};
use crate::id::{ApplicationId, ApplicationName, InstanceId, InstanceTypeName, NodeId, VersionNumber, WorkspaceStub};
use crate::time::{Span, Timestamp};

/// Read the metrics of applications.
pub const APPLICATIONS: Endpoint<(), StatisticsQuery, (), Json<Statistics>> = Endpoint::get(
    "/v1/statistics",
    "read the statistics",
    "Read the requests, errors, latency, traffic, memory and processor time of applications over time",
)
.in_any_scope();

/// Read the metrics of machines.
pub const NODES: Endpoint<(), StatisticsQuery, (), Json<NodeStatistics>> = Endpoint::get(
    "/v1/statistics/nodes",
    "read the statistics of the nodes",
    "Read the processor time, memory and disk use of machines over time",
);

/// Read the metrics of one node, which serves them itself as a [`Record`](crate::statistics::Record).
pub const QUERY_NODE: Endpoint<(), Question, (), Octets> =
    Endpoint::get("/v1/node/statistics", "read the statistics of a node", "Read the metrics that a node has recorded");

/// The longest period, in seconds: 31 days, by the minute. Metrics by the second are kept for an hour.
pub const STATISTICS_MAX_SECONDS: u64 = 31 * 24 * 3600;
/// The largest number of points in a series.
pub const POINTS_MAX: u64 = 1500;

/// The metrics to read.
#[serde_with::skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatisticsQuery {
    /// The ID of the only application to include.
    pub application: Option<ApplicationId>,
    /// The length of the period until now, in seconds; one minute if omitted, 31 days at most. The response states the
    /// actual period.
    pub last: Option<u64>,
    /// The length of each step, in seconds. If omitted, it is chosen so that there are about 60 points. It is
    /// increased if there would be too many points, and to whole minutes for periods over an hour.
    pub step: Option<u64>,
    /// What each series stands for; an application if omitted.
    pub by: Option<SeriesGrouping>,
}

/// What each series stands for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SeriesOf")]
pub enum SeriesGrouping {
    /// An application.
    #[default]
    Application,
    /// An instance type of an application.
    InstanceType,
    /// A version.
    Version,
    /// An instance.
    Instance,
}

/// Metrics of applications over a period.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Statistics {
    /// The start of the first step.
    pub from: Timestamp,
    /// The length of each step.
    pub step: Span,
    /// The series that have data in this period.
    pub series: Vec<Series>,
    /// Nodes that did not respond, so that their data is missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<NodeId>,
}

/// The metrics of one application, instance type, version or instance.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Series {
    /// The application.
    pub application: ApplicationId,
    /// The application's name.
    pub name: ApplicationName,
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The instance type, if there is a series for each.
    pub instance_type: Option<InstanceTypeName>,
    /// The version, if there is one series per version.
    pub version: Option<VersionNumber>,
    /// The instance, if there is one series per instance; omitted for requests that reached no instance.
    pub instance: Option<InstanceId>,
    /// The instance's node, if the cluster still remembers it.
    pub node: Option<NodeId>,
    /// The points, oldest first.
    pub points: Vec<Point>,
}

/// The metrics of one step.
#[serde_with::skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Point {
    /// The number of completed requests.
    #[serde(default)]
    pub requests: u64,
    /// How many of them got a 5xx response, or were broken off by the application.
    #[serde(default)]
    pub errors: u64,
    /// The median latency in microseconds, approximated by a histogram; none without requests.
    pub median_us: Option<u64>,
    /// The 95th percentile of the latency in microseconds.
    pub p95_us: Option<u64>,
    /// The 99th percentile of the latency in microseconds.
    pub p99_us: Option<u64>,
    /// The size of all request bodies in bytes.
    #[serde(default)]
    pub bytes_in: u64,
    /// The size of all response bodies in bytes.
    #[serde(default)]
    pub bytes_out: u64,
    /// The peak memory use in bytes.
    #[serde(default)]
    pub memory: u64,
    /// The average processor use, in thousandths of a core.
    #[serde(default)]
    pub cpu_milli: u64,
}

/// Metrics of machines over a period.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeStatistics {
    /// The start of the first step.
    pub from: Timestamp,
    /// The length of each step.
    pub step: Span,
    /// A series for each node that responded.
    pub nodes: Vec<NodeSeries>,
    /// Nodes that did not respond.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<NodeId>,
}

/// The metrics of one machine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeSeries {
    /// The ID of the node.
    pub node: NodeId,
    /// The name of the node.
    pub name: String,
    /// The node's processor cores, in thousandths.
    pub cores_milli: u64,
    /// The node's memory in bytes.
    pub memory_size: u64,
    /// The size of the disk with its data directory, in bytes.
    pub disk_size: u64,
    /// The points, oldest first.
    pub points: Vec<NodePoint>,
}

/// The metrics of a machine in one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodePoint {
    /// The average processor use, in thousandths of a core; none if there is no data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_milli: Option<u64>,
    /// The peak memory use in bytes.
    #[serde(default)]
    pub memory: u64,
    /// The least free space on the disk with its data directory, in bytes.
    #[serde(default)]
    pub disk_free: u64,
}

/// A pacemaker's query to a node.
#[serde_with::skip_serializing_none]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Question {
    /// The start of the first step, in seconds since 1970, by the pacemaker's clock.
    pub from: u64,
    /// The length of each step in seconds.
    pub step: u64,
    /// The number of steps.
    pub count: u64,
    /// The level of detail; without it, applications are left out.
    pub by: Option<SeriesGrouping>,
    /// Return only the statistics of this application.
    pub application: Option<ApplicationId>,
    /// True if periods without requests may be left out. On a full server, that is nearly all of them.
    #[serde(default)]
    pub needs_requests: bool,
    /// The current time by the pacemaker's clock.
    pub now: Timestamp,
}
