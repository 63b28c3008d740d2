//! The messages between the leader and the supervisors of a PostgreSQL with a standby.
//!
//! ```text
//! leader ──Instruct──► primary ──Renew──► standby ◄──Instruct── leader
//!                         ▲──────Describe────┘
//! ```
//! They go to each server's own port, so none of them needs an agent. `docs/development/data-internals.md` explains the
//! rules.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::manifest::service::PARAMETERS;
use crate::time::Span;

/// The key that is `true` in the credentials of a database whose server can change at any time.
pub const CREDENTIAL: &str = "standby";

/// The variable that is set for all servers of a database that has several. None of them creates an empty database.
pub const SLOT_VARIABLE: &str = "SERVER_PLACE";
/// The value of [`SLOT_VARIABLE`] on all nodes except the primary's.
pub const STANDBY_SLOT: &str = "standby";
/// The file that a restore leaves in place of a broken server's files. Without it, a primary never starts empty.
pub const START_EMPTY_FILE: &str = "start-empty";

/// The variable that is set for a managed server for which no standby is wanted. Clients connect to it directly.
pub const DIRECT_VARIABLE: &str = "SERVER_DIRECT";

/// The setting of PostgreSQL in which its supervisor shows the last revision of users' settings that it has handled.
pub const REVISION_SETTING: &str = "paasmaker.settings_revision";
/// The setting with the reason why that revision was refused; empty if it was applied.
pub const FAILURE_SETTING: &str = "paasmaker.settings_failure";

/// Upgrade from format 7: the setting in which a supervisor shows that it can pause for an exchange of files.
pub const CAN_PAUSE_SETTING: &str = "paasmaker.can_pause";

/// The options that exempt the platform's own sessions from the time limits that users have given a server.
pub const NO_TIME_LIMITS: &str = "-c statement_timeout=0 -c lock_timeout=0 -c idle_in_transaction_session_timeout=0";

/// The prefix of the pseudo-version that identifies the ICU library of a node's PostgreSQL.
pub const ICU_PREFIX: &str = "icu-";

/// True for the credentials of a database whose server can change at any time.
pub fn fails_over(credentials: &serde_json::Value) -> bool {
    credentials[CREDENTIAL] == true && credentials["provider"] != PARAMETERS
}

/// The role of one server, as the leader has recorded it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerRole {
    /// Grows with each decision. A server ignores roles older than its own.
    pub epoch: u64,
    /// The server's own node.
    pub node: NodeId,
    /// The length of a lease.
    pub lease: Span,
    /// The server's work in this role.
    pub duty: ServerDuty,
}

/// The work of a server in its role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerDuty {
    /// It serves without a lease, because no standby is wanted.
    #[default]
    Single,
    /// The server serves while the leader confirms that it may, and watches the standby that is catching up, if there
    /// is one.
    Alone(Option<Partner>),
    /// It serves while this standby renews its lease. Commits wait for the standby.
    Paired(Partner),
    /// It streams from this primary.
    Standby(Partner),
    /// The server deletes its data, which this primary has replaced.
    Retired(Partner),
    /// It stops, because its primary is about to get other data.
    Halted,
}

impl ServerDuty {
    /// True if the server accepts writes.
    pub const fn is_primary(self) -> bool {
        matches!(self, Self::Single | Self::Alone(_) | Self::Paired(_))
    }
}

/// The other server of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partner {
    /// The partner's node.
    pub node: NodeId,
    /// The partner's address.
    pub address: SocketAddr,
}

/// A request to a supervisor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SupervisorRequest {
    /// The leader assigns a role, or confirms it. The response is a [`ServerStatus`].
    Instruct {
        /// The role; none if the leader only asks for the status.
        role: Option<ServerRole>,
        /// True if the previous primary has stopped, so its lease need not expire first.
        predecessor_has_stopped: bool,
        /// True if the server must not begin a copy of the primary's data, because it is not its turn.
        #[serde(default)]
        must_delay_copy: bool,
    },
    /// A primary asks its standby not to take over for the length of a lease. The response is a `bool`.
    Renew {
        /// The primary's node.
        primary: NodeId,
        /// The length of the lease.
        lease: Span,
    },
    /// A standby asks about the primary's data. The response is an optional [`Lineage`].
    Describe,
    /// A primary asks whether its standby has new settings. The response is a
    /// [`SettingsProgress`](crate::manifest::service::settings::SettingsProgress).
    CheckSettings {
        /// The revision of the settings.
        revision: u64,
    },
}

impl SupervisorRequest {
    /// The request that only asks for the [`ServerStatus`].
    pub const STATUS: Self = Self::Instruct { role: None, predecessor_has_stopped: false, must_delay_copy: false };
}

/// The condition of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerStatus {
    /// The epoch of its role.
    pub epoch: u64,
    /// True if the server's role is primary.
    pub is_primary: bool,
    /// The server's progress in that role.
    pub stage: ServerStage,
    /// The major version of the server's data, if it has any.
    pub major: Option<u32>,
    /// True while a lease that it has granted to a primary is running.
    pub has_granted_lease: bool,
    /// Why the server cannot do its work, such as a full disk.
    pub trouble: Option<String>,
    /// The progress of the copy that a standby needs, if it needs one.
    #[serde(default)]
    pub copy: Option<CopyStage>,
}

/// The progress of a standby's copy of the primary's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyStage {
    /// The standby waits for its turn.
    Wanted,
    /// The data is being copied.
    Running,
}

/// The progress of a server in its role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerStage {
    /// PostgreSQL is starting, changing its role, or not responding.
    #[default]
    Starting,
    /// A primary accepts writes.
    Serving,
    /// A primary is alone, and its standby has caught up.
    Joinable,
    /// A primary is paired, and its standby has every acknowledged write.
    InSync,
    /// A primary is paired, but its lease has expired.
    Fenced,
    /// A primary serves without a lease, because an administrator has forced it to.
    Forced,
    /// A standby is not streaming.
    Waiting,
    /// A standby is copying the primary's data, or applying its own log.
    Copying,
    /// A standby is streaming.
    Streaming,
    /// A standby has stopped, because its primary is about to get other data.
    Halted,
    /// A retired server has deleted its data.
    Deleted,
}

impl ServerStage {
    /// True for the stages of a primary whose PostgreSQL responds.
    pub const fn is_up(self) -> bool {
        matches!(self, Self::Serving | Self::Joinable | Self::InSync | Self::Fenced | Self::Forced)
    }
}

/// The origin and the size of a primary's data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The system identifier, which all copies of a database share.
    pub system: String,
    /// The history file of its timeline: for each earlier timeline, the position at which it was left.
    pub history: String,
    /// The system identifiers of the data that restores have replaced on this server.
    #[serde(default)]
    pub replaced: Vec<String>,
    /// The size of all its databases in bytes.
    pub bytes: u64,
}
