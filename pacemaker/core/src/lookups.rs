//! Read-only questions that lower subjects ask about higher subjects, such as whether the data of a service is lost.
//!
//! These functions are below `transition` and all subjects, so any subject can call them without forming a cycle. A
//! question that only its own subject asks belongs in that subject's folder.

pub mod air_gaps;
pub mod automatic_takeovers;
pub mod backups;
pub mod confinement;
pub mod copies;
pub mod credentials;
pub mod data_owners;
pub mod definitions;
pub mod deletions;
pub mod file_nodes;
pub mod jobs;
pub mod kept_paths;
pub mod losses;
pub mod managed_servers;
pub mod migrations;
pub mod missing_software;
pub mod plans;
pub mod preview_data;
pub mod previews;
pub mod rehearsals;
pub mod releases;
pub mod scopes;
pub mod server_settings;
pub mod service_kinds;
pub mod services;
pub mod stored_data;
pub mod suitable_nodes;
pub mod takeovers;
pub mod verdicts;
