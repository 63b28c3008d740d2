//! The functional core: every decision, as plain synchronous functions over plain data.
//!
//! ```text
//! Command ──apply──► State ──plan(reports, now)──► Vec<Action> ──► Command::Act ──► the log
//!                      │
//!                      ├──routes()──────► RoutingTable   (routers)
//!                      └──assignment()──► Assignment     (hearts)
//! ```
//!
//! [`records`] is the data, which [`State`] contains. Above it, each subject has a folder with its commands, its part
//! of the plan, and its views. [`command`], [`State::apply`] and [`plan()`] only dispatch.
//!
//! The crate is pure: no clock, no randomness, no IO, no async, no map without an order. The shell (crate `pacemaker`)
//! writes commands to the log, applies them here, and notifies watchers. It calls [`plan()`] after every applied
//! command, after every report with news, and at [`next_deadline`], and repeats this until the plan is empty.
#![warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod act;
pub mod action;
pub mod applications;
mod apply;
pub mod certificates;
pub mod cluster;
pub mod command;
pub mod crons;
pub mod data;
pub mod definition;
pub mod deployment;
pub mod health;
pub mod instances;
mod isolation;
pub mod jobs;
pub mod limits;
mod log_command;
mod log_drains;
mod networks;
pub mod node_reports;
pub mod nodes;
pub mod notifications;
pub mod plan;
mod plan_builder;
pub mod procedures;
pub mod protection;
pub mod records;
mod registries;
pub mod releases;
pub mod services;
pub mod state;
mod text;
mod toolchains;
mod transition;
pub mod users;

pub use crate::plan::{Planner, next_deadline, plan};
pub use crate::state::State;
