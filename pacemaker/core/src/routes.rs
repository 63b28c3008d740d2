//! Hostnames, and the instances that they lead to.
//!
//! `hostnames` lists the names of an application, and `claims` gives each name one owner. `domains`, `rules` and
//! `cluster_hostname` have the commands. `table` derives the routes that routers get.

pub(crate) mod claims;
pub mod cluster_hostname;
pub mod domains;
pub mod hostnames;
pub(crate) mod preview_hostnames;
pub mod rules;
pub mod table;
