//! The asynchronous standby of files: of an application's directories, or of a managed server other than PostgreSQL.
//!
//! ```text
//! Place ─► the leader copies the changes ─► Copied ─► … ─► the machine is lost ─► a user lets the copy take over
//! ```
//! All directories of an application are on one node, so they share one standby. `takeover` continues with the standby,
//! and rescues what the old machine has. `explain` describes the standby to users.

pub mod explain;
pub mod takeover;
