//! The messages about the sleep of a managed server: the leader's permission, and the server's status.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// The variable with the milliseconds without clients after which a server may sleep. It is read at the start.
pub const SLEEP_VARIABLE: &str = "SERVER_SLEEP";
/// The variable with the [`SleepPermission`], as JSON. A running server follows its changes.
pub const PERMISSION_VARIABLE: &str = "SERVER_SLEEP_PERMISSION";

/// Whether a server without clients may fall asleep now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SleepPermission {
    /// It may, because its data is disposable.
    Always,
    /// It may, unless it finds a [`SleepObstacle`].
    UnlessNeeded {
        /// The end of its archive, if it has one.
        archived: Option<ArchivedLog>,
    },
    /// It must stay awake.
    Withheld,
}

/// The end of a PostgreSQL's archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ArchivedLog {
    /// The system identifier and the timeline.
    pub lineage: String,
    /// The number of transactions that had ended.
    pub transactions: u64,
}

/// The status of a server that can sleep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ServerSleep {
    /// It is running.
    Awake,
    /// It is stopped until the next connection.
    Asleep {
        /// The last change of its data, by the node's clock; none if its files do not show that.
        changed: Option<Timestamp>,
        /// The end of the archive that had all of its transactions; none if that was not checked.
        archived: Option<ArchivedLog>,
    },
}

/// A reason to stay awake that only the server itself can see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum SleepObstacle {
    /// A PostgreSQL has transactions that the archive lacks.
    #[display("its log is not archived yet")]
    UnarchivedLog,
    /// A PostgreSQL copies rows from another server.
    #[display("it has a subscription")]
    Subscription,
    /// A MariaDB has events.
    #[display("it has scheduled events")]
    Events,
    /// A MariaDB has rows that a stop would lose.
    #[display("it has rows in a MEMORY table")]
    MemoryTables,
}
