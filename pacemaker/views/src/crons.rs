//! Web crons: the leader's decisions, the calls, and the views of them.
//!
//! Crons have their own planner, `CronPlanner`, because they follow another time: the leader's wall clock, which may be
//! set forward and back, instead of the log's, which only grows.
//!
//! `pacemaker_core::crons` records the decisions and reports, and lists the rules that both sides keep.

pub mod calls;
pub mod commands;
pub(crate) mod explain;
pub mod planner;
mod slots;
pub mod views;
