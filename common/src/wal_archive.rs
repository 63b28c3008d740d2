//! The format of base backups and archived log of a PostgreSQL server, which pacemakers write and hearts read.
//!
//! A stored file is gzip. It contains [`FilePart`]s, each as a line of JSON that is followed by its bytes. So two
//! stored files can be joined without unpacking them, and unpacking them in order gives a data directory.

use serde::{Deserialize, Serialize};

/// A range of bytes of a file in the server's data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilePart {
    /// The path below the data directory. It ends with `/` for a directory, which has no bytes.
    pub path: String,
    /// The size of the whole file. Bytes that no part has are zero.
    pub size: u64,
    /// The start of the range.
    pub offset: u64,
    /// The number of bytes.
    pub length: u64,
}

/// The replication slot that makes a server keep the log that may not be archived yet.
pub const SLOT: &str = "paasmaker_archive";

/// The beginning of the prefix of the platform's messages in the log. The OID of the live database follows, if it
/// exists.
pub const MARKER_PREFIX: &str = "paasmaker ";

/// An expression for the number of transactions that have ended, whether they were committed or not.
pub const TRANSACTIONS: &str = "(SELECT pg_snapshot_xmax(s)::text::bigint - (SELECT count(*) FROM pg_snapshot_xip(s)) \
    FROM pg_current_snapshot() AS s)";

/// Parses a position such as `0/3000148`.
pub fn position(text: &str) -> Option<u64> {
    let (high, low) = text.split_once('/')?;
    let half = |digits| u32::from_str_radix(digits, 16).ok().map(u64::from);
    Some(half(high)? << 32 | half(low)?)
}
