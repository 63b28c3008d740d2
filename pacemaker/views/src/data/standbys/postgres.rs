//! The leader's decisions about the standby of a managed PostgreSQL.
//!
//! The leader asks the servers for their status, `decision` finds the next step, and `StepReplication` records it. Only
//! then do the servers get their new roles. `explain` describes the state to users.
//!
//! `pacemaker_core::data::standbys::postgres` has the steps and their invariant.

pub mod decision;
pub mod explain;
