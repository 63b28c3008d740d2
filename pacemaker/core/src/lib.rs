//! The functional core: every decision, as plain synchronous functions over plain data.
//!
//! ```text
//! Command ──apply──► State ──plan(reports, now)──► Vec<Action> ──► Command::Act ──► the log
//!                      │
//!                      ├──routes()──────► RoutingTable   (routers)
//!                      └──assignment()──► Assignment     (hearts)
//! ```
//!
//! `records` is the data, which `State` contains. Above it, each subject has a folder with its commands, its part
//! of the plan, and its views. `command`, `State::apply` and `plan()` only dispatch.
//!
//! The crate is pure: no clock, no randomness, no IO, no async, no map without an order. The shell (crate `pacemaker`)
//! writes commands to the log, applies them here, and notifies watchers. It calls `plan()` after every applied
//! command, after every report with news, and at `next_deadline`, and repeats this until the plan is empty.
#![warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

pub mod act;
pub mod action;
pub mod applications;
mod apply;
pub mod certificates;
pub mod cluster;
pub mod command;
mod consequences;
pub mod crons;
pub mod data;
pub mod definition;
pub mod deployment;
pub mod health;
pub mod instances;
pub mod invariants;
pub mod isolation;
pub mod job_steps;
pub mod jobs;
pub mod kept_paths;
pub mod limits;
pub mod log_command;
pub mod log_drains;
pub mod lookups;
pub mod managed_servers;
pub mod network;
pub mod node_reports;
pub mod nodes;
pub mod notifications;
pub mod packages;
pub mod procedures;
pub mod protection;
pub mod records;
pub mod recovery;
pub mod releases;
pub mod repositories;
pub mod routes;
pub mod scaling;
pub mod services;
pub mod state;
pub mod text;
pub mod toolchains;
mod transition;
pub mod users;
pub mod workspaces;

pub use crate::state::State;
