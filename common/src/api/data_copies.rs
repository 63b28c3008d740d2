//! The copies of a service's data, and the losses that they survive.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::time::Timestamp;

/// A copy of a service's data.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataCopy {
    /// The kind of copy.
    pub kind: CopyKind,
    /// The copy's number, if it is a backup.
    pub backup: Option<u64>,
    /// The time of the copy's data; omitted if it is current.
    pub at: Option<Timestamp>,
    /// The copy's location, such as `on node 2` or `in the bucket`.
    pub location: String,
    /// The nodes that have the copy. It survives the loss of all but one of them. Empty if it is outside the cluster.
    pub nodes: Vec<NodeId>,
    /// Whether the copy passed a full test restore; omitted if it was not tested.
    pub is_proven: Option<bool>,
}

/// A kind of copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CopyKind {
    /// The data that the application uses.
    Live,
    /// A standby. It has every acknowledged write, unless `at` is set.
    Standby,
    /// The archived log of a PostgreSQL.
    Archive,
    /// A backup.
    Backup,
}

impl DataCopy {
    /// True if it is still there after the loss of this node.
    pub fn survives(&self, node: NodeId) -> bool {
        self.nodes != [node]
    }

    /// True if it can be restored.
    pub const fn is_stored(&self) -> bool {
        matches!(self.kind, CopyKind::Archive | CopyKind::Backup)
    }

    /// The name for messages, such as `the archive` or `backup 3`.
    pub fn name(&self) -> String {
        match self.kind {
            CopyKind::Live => "the live data".to_owned(),
            CopyKind::Standby => "the standby".to_owned(),
            CopyKind::Archive => "the archive".to_owned(),
            CopyKind::Backup => format!("backup {}", self.backup.unwrap_or_default()),
        }
    }

    /// The name with the time of its data.
    pub fn dated_name(&self) -> String {
        self.name() + &self.at.map(|at| format!(" from {at}")).unwrap_or_default()
    }

    /// Describes the copy's location, its test result, and the losses that it survives.
    pub fn describe(&self) -> String {
        let test = match self.is_proven {
            Some(true) => ", proven",
            Some(false) => ", failed its test",
            None if self.is_stored() => ", not proven",
            None => "",
        };
        let survives = match self.nodes.len() {
            0 => "survives the loss of all machines",
            1 => "lost with that machine",
            _ => "survives the loss of one machine",
        };

        format!("{}{test}: {survives}", self.location)
    }
}
