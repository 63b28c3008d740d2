//! The log drains of applications.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{ApplicationId, InstanceId, LogDrainId, NodeId};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::records::settings::Sealed;

/// All log drains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDrains {
    /// The last ID of a drain.
    pub last: u64,
    /// The drains of each application that has any, oldest first.
    pub by_application: BTreeMap<ApplicationId, Vec<LogDrain>>,
}

impl LogDrains {
    pub(crate) fn is_empty(&self) -> bool {
        self.last == 0
    }
}

/// A receiver of an application's output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDrain {
    /// The log drain's ID.
    pub id: LogDrainId,
    /// The receiver's URL.
    pub url: Sealed,
    /// The part of the URL that is not secret.
    pub receiver: String,
    /// The user who added it.
    #[serde(rename = "by")]
    pub added_by: Option<String>,
    /// The newest instance when it was added.
    pub newest_instance: InstanceId,
    /// When it was added.
    pub added: Timestamp,
    /// The nodes that have had an instance of the application since then. They keep the drain after their last
    /// instance has left, because its lines may still be waiting.
    pub nodes: BTreeSet<NodeId>,
}
