//! Data without rules: what the replicated state consists of.
//!
//! Methods here only look at their own record. Rules, which need the whole state, are in the folder of each subject.

pub mod applications;
pub mod backups;
pub mod certificates;
pub mod cluster;
pub mod crons;
pub mod definitions;
pub mod health;
pub mod instances;
pub mod jobs;
pub mod log_drains;
pub mod network;
pub mod nodes;
pub mod notifications;
pub mod outcome;
pub mod previews;
pub mod procedures;
pub mod protection;
pub mod rehearsals;
pub mod replication;
pub mod repositories;
pub mod rules;
pub mod server_settings;
pub mod services;
pub mod settings;
pub mod shared_map;
pub mod updates;
pub mod upgrades;
pub mod usage;
pub mod users;
