//! The standby of a managed PostgreSQL: a second instance of the server's application, on another node.
//!
//! ```text
//! Place ─► Joining ─Pair─► Pairing ─Confirm─► InSync ─Promote─► the two change places, and the old primary is Joining
//!             ▲───────────────Unpair────────────┘
//! ```
//! The leader asks the servers for their status, `decision` finds the next step, and `StepReplication` records it.
//! Only then do the servers get their new roles. `explain` describes the state to users.
//!
//! **Invariant:** a standby is `InSync` only while its primary cannot acknowledge a commit without it. `Confirm` needs
//! the primary's report for the current epoch, and the primary stops waiting for the standby only in a later epoch.

pub mod decision;
pub mod explain;
