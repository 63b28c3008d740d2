//! The vocabulary: the plain data types that all Paasmaker crates share.
//!
//! A [`workspace`] contains applications. An [`application`] has versions, each with instance types. An [`instance`]
//! is a running copy of an instance type on a [`node`]. A [`job`] deploys or changes a version. The pacemaker sends
//! each node an [`assignment`], the node replies with a report, and routers follow the [`routing_table`]. A machine
//! becomes a node with a [`join_token`]. [`api`] contains the bodies of the HTTP API.
//!
//! This crate is pure: no clock, no randomness, no IO, no async, and no maps with an undefined order. Input is limited
//! in size before it is parsed.
#![warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

pub mod air_gap;
pub mod api;
pub mod application;
pub mod assets;
pub mod assignment;
mod build_variables;
pub mod certificate;
pub mod changes;
pub mod credentials;
pub mod cron;
pub mod data_ages;
pub mod diagnosis;
pub mod digest;
pub mod error_line;
pub mod fence;
pub mod fetched_language;
pub mod file_backups;
pub mod forge;
pub mod frames;
pub mod freeze;
pub mod grace;
pub mod id;
pub mod instance;
pub mod isolation;
pub mod job;
pub mod join_token;
pub mod launch;
pub mod links;
pub mod locks;
pub mod log_drain;
pub mod log_lines;
pub mod manifest;
pub mod manual;
pub mod mesh;
pub mod metrics;
pub mod network;
pub mod node;
pub mod node_settings;
pub mod origin;
pub mod parts;
pub mod pattern;
pub mod peers;
pub mod plan;
pub mod previews;
pub mod protocol;
pub mod public_url;
pub mod recipe;
mod rehearsal;
mod release_tools;
pub mod replication;
pub mod repository;
pub mod restore_report;
pub mod revision;
pub mod rights;
pub mod routing_table;
pub mod rules;
pub mod schema;
pub mod secret;
pub mod server_copies;
pub mod server_sleep;
pub mod settings;
pub mod shared;
pub mod shared_directory;
pub mod size;
pub mod software;
pub mod statistics;
mod string_form;
pub mod suggestions;
pub mod template;
pub mod text;
pub mod time;
pub mod toolchain;
pub mod url_path;
pub mod user;
pub mod version_checks;
pub mod wal_archive;
pub mod workspace;
