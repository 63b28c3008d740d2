//! The replicated state, and everything that [`State::apply`] reaches.
//!
//! Every pacemaker must derive the same bytes from the same log, also from the log of an older version. So a change to
//! a rule or to a stored sentence needs a new protocol feature, and `replay` lists the rules that released versions
//! have added. Code that only reads the state belongs in the crate `pacemaker-views`, where it may change freely.
//!
//! From the bottom: [`records`] is the data, which [`State`] contains, and [`lookups`] answers the questions that
//! several subjects share. Each subject has a folder with its commands and rules. [`job_steps`] and [`procedures`]
//! combine the subjects, and [`command`] only dispatches. `docs/development/architecture.md` draws these layers.
//!
//! The crate is pure: no clock, no randomness, no IO, no async, no map without an order.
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
mod replay;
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
