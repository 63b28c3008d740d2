//! The HTTP API: its endpoints, bodies and headers, one file for each resource.
//!
//! The server, its clients and the OpenAPI document take paths, types and rights from the same [`Endpoint`].

pub mod account;
pub mod application_problems;
pub mod applications;
pub mod background;
mod backup_details;
pub mod backup_files;
pub mod backups;
pub mod buckets;
pub mod certificates;
pub mod changes;
mod clocks;
pub mod cluster;
pub mod cluster_backups;
pub mod comparison;
pub mod conditions;
pub mod crons;
pub mod data_copies;
pub mod definitions;
pub mod disks;
pub mod dns;
pub mod documents;
pub mod domains;
mod endpoint;
pub mod git;
pub mod imports;
pub mod instances;
pub mod isolation;
pub mod jobs;
pub mod keep;
pub mod log_drains;
pub mod logs;
pub mod losses;
pub mod moves;
pub mod network;
pub mod nodes;
pub mod notifications;
pub mod offers;
pub mod outdated;
pub mod packages;
pub mod plans;
mod problem;
pub mod proofs;
pub mod protection;
pub mod recovery;
pub mod registries;
pub mod rehearsals;
mod remedies;
pub mod repositories;
pub mod routes;
pub mod rules;
pub mod runs;
pub mod runtimes;
pub mod services;
pub mod sessions;
pub mod settings;
pub mod ssh_keys;
pub mod standby;
pub mod statistics;
pub mod stories;
pub mod tokens;
pub mod upgrades;
pub mod usage;
pub mod users;
pub mod why;
pub mod workspaces;

pub use self::applications::{
    ApplicationFilter, ApplicationView, CopyRequest, DeployRequest, InstanceTypeView, InstanceView, ScaleRequest,
    VersionAction, VersionState, VersionView,
};
pub use self::clocks::{CLOCK_DIFFERENCE_MAX, CLOCK_INTERVAL, ClockAnswer, ClockRequest};
pub use self::cluster::{
    ClusterStatus, ClusterView, CreateJoinToken, JOIN_TOKEN_TTL_MAX, JoinTokenCreated, MemberPart, MemberView,
};
pub use self::crons::{
    CRON_FAILURES_SHOWN, CronRequest, CronRunState, CronRunView, CronTrigger, CronView, FailingCron,
};
pub use self::endpoint::{
    Access, AnyJson, Content, Endpoint, Form, Json, Method, Names, NoQuery, Octets, Reply, RequestHeader, ResponseBody,
    Text, Watch, WatchQuery,
};
pub use self::instances::InstanceLogQuery;
pub use self::jobs::{AppendQuery, JobFilter, JobLogQuery, JobStarted, JobView};
pub use self::nodes::{
    CertificateAnswer, CertificateRequest, JoinAnswer, JoinRequest, NodeEntry, NodeRegistered, NodeView,
};
pub use self::packages::UPLOAD_LENGTH;
pub use self::problem::{PROBLEM_CONTENT_TYPE, Problem, ProblemCode};
pub use self::why::{Explanation, ReasonQuery};
pub use self::workspaces::CreateWorkspace;

/// `Idempotency-Key`: requests with the same key take effect once.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// `Upload-Offset`: the offset at which an upload continues (`PUT`), or the bytes that have arrived (`HEAD`, 404).
pub const UPLOAD_OFFSET: &str = "upload-offset";
/// `PM-Log-Offset`: the byte offset after the last byte of a log response; pass it as `after` to continue.
pub const LOG_OFFSET: &str = "pm-log-offset";
/// `PM-Log-End`: `true` if the log is complete.
pub const LOG_END: &str = "pm-log-end";
/// Response header, set if recently acknowledged changes may be missing because the pacemaker cannot reach a leader.
/// Its value explains this in words.
pub const STALE: &str = "pm-stale";
/// Request header, set by a node that forwards a request from its router: the client's address, a space, and the [key
/// that proves it](nodes::ApiProxyKey). Without a valid key, this header and all `X-Forwarded-*` headers are ignored.
pub const VISITOR: &str = "pm-visitor";
/// Header of the response to a report: `true` while the node is being drained.
pub const DRAINING: &str = "pm-draining";
/// Header of the response to a report: `true` while the node's router lacks instances that another router reaches.
pub const CUT_OFF: &str = "pm-cut-off";
/// Header of requests and responses: the sender's [`ProtocolVersion`](crate::protocol::ProtocolVersion). Scripts do not
/// send it.
pub const PROTOCOL_HEADER: &str = "pm-release";
/// The longest time that a watch or a long poll blocks, in seconds.
pub const WATCH_SECONDS: u64 = 30;
/// The most seconds for a request that does not wait on purpose. Only a very busy machine needs that long.
pub const ANSWER_SECONDS: u64 = 60;
/// The largest JSON body of a request, in bytes. A manifest has at most
/// [`MANIFEST_MAX_BYTES`](crate::manifest::MANIFEST_MAX_BYTES).
pub const BODY_MAX_BYTES: usize = 2 * 1024 * 1024;
