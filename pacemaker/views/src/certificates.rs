//! Certificates of hostnames: which the leader must obtain (`due`), which a router lacks (`for_routers`), and how the
//! API shows them (`view`).
//!
//! `pacemaker_core::certificates` describes how a certificate gets from the authority to the routers.

pub mod due;
pub mod for_routers;
pub mod view;
