//! Certificates of hostnames: which the leader must obtain (`due`), and how the API shows them (`view`).
//!
//! `pacemaker_core::certificates` describes how a certificate gets from the authority to the routers.

pub mod due;
pub mod view;
