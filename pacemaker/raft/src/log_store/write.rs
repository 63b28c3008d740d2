//! Requests to the log's writer.

use std::io;

use openraft::storage::IOFlushed;
use tokio::sync::oneshot;

use super::tail::EncodedEntry;
use crate::types::TypeConfig;

/// A change of the log. Changes are written in the order of the queue.
pub(super) enum Write {
    /// Adds entries at the end.
    Append {
        /// The number of this append in the tail.
        write: u64,
        /// The encoded entries.
        records: Vec<EncodedEntry>,
        /// Notified when the entries are on disk.
        done: IOFlushed<TypeConfig>,
    },
    /// Saves a vote.
    Vote {
        /// The encoded vote.
        record: Vec<u8>,
        /// Notified when the vote is on disk.
        done: oneshot::Sender<io::Result<()>>,
    },
    /// Removes entries from the end.
    Truncate {
        /// The first entry to remove.
        from: u64,
    },
    /// Removes entries from the front.
    Purge {
        /// The last entry to remove.
        to: u64,
        /// The encoded log ID of that entry.
        record: Vec<u8>,
    },
}

impl Write {
    /// The size of its entries.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Append { records, .. } => records.iter().map(|(_, bytes)| bytes.len()).sum(),
            Self::Vote { .. } | Self::Truncate { .. } | Self::Purge { .. } => 0,
        }
    }
}
