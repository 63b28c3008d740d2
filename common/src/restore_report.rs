//! What the client of a service tells the leader about a restore that has loaded the rows, but not everything else.

use serde::{Deserialize, Serialize};

/// The most bytes that the leader reads of a client's report, and of its notices. A client lists fewer statements.
pub const RESTORE_REPORT_MAX_BYTES: usize = 4 << 20;

/// The standard output of such a restore. The client also fails, because the restore is not complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncompleteRestore {
    /// The number of failed statements, and the first of them. The state keeps only the beginning.
    pub summary: String,
    /// Each statement with its error, for the job's log.
    pub details: String,
}
