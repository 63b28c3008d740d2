//! UNDOCUMENTED

pub mod backups;
pub mod confinement;
pub mod copies;
pub mod credentials;
pub mod data_owners;
pub mod definitions;
pub mod file_nodes;
pub mod jobs;
pub mod kept_paths;
pub mod losses;
pub mod managed_servers;
pub mod previews;
pub mod releases;
pub mod scopes;
pub mod service_kinds;
pub mod services;
pub mod stored_data;
pub mod suitable_nodes;
pub mod takeovers;
