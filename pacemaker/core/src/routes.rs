//! UNDOCUMENTED

pub(crate) mod claims;
pub mod cluster_hostname;
pub mod domains;
pub mod hostnames;
pub mod rules;
pub mod table;
