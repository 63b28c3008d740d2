//! What follows from the state: views, explanations, alerts and the leader's decisions, as functions of `&State`.
//!
//! ```text
//! Command ──apply──► State ──plan(reports, now)──► Vec<Action> ──► Command::Act ──► the log
//!                      │
//!                      ├──routes::table──────────► RoutingTable   (routers)
//!                      └──instances::assignment──► Assignment     (hearts)
//! ```
//!
//! Nothing here runs when the log is applied: a decision takes effect only as a command, which the core checks again.
//! Each subject has the same name as in `pacemaker-core`, and this crate is just as pure.
//!
//! The shell (crate `pacemaker`) calls [`plan::plan`] after every applied command, after every report with news, and at
//! [`plan::next_deadline`], and repeats this until the plan is empty.
#![warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

pub mod applications;
pub mod certificates;
pub mod changes;
pub mod cluster;
pub mod crons;
pub mod data;
pub mod definition;
pub mod deployment;
pub mod health;
pub mod instances;
pub mod isolation;
pub mod jobs;
pub mod kept_paths;
pub mod log_drains;
pub mod managed_servers;
pub mod network;
pub mod nodes;
pub mod notifications;
pub mod packages;
pub mod plan;
pub mod plan_builder;
pub mod previews;
pub mod problems;
pub mod procedures;
pub mod protection;
pub mod rehearsals;
pub mod releases;
pub mod repositories;
pub mod routes;
pub mod scaling;
pub mod services;
pub mod toolchains;
pub mod users;
pub mod why;
pub mod workspaces;
