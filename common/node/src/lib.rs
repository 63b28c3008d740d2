//! The parts that all roles of a node share.
//!
//! With these parts, roles reach each other ([`tls`], [`dialer`], [`liveness`], [`supervisor`]), protect their routes
//! and secrets ([`Gate`], [`DiskKey`], [`rule_key`]), ask outside services ([`http`], [`registry`], [`openid`]), keep
//! what they follow on disk ([`ChangeJournal`]), and read what people type ([`dotenv`], [`hostname`]).

mod cached_file;
mod change_journal;
#[cfg(target_os = "linux")]
pub mod dialer;
mod disk_key;
pub mod dotenv;
mod gate;
pub mod hostname;
pub mod http;
pub mod instance_request;
pub mod liveness;
pub mod mail;
pub mod openid;
pub mod page_search;
pub mod registry;
pub mod retry;
pub mod rule_key;
pub mod supervisor;
pub mod tls;

pub use crate::cached_file::CachedFile;
pub use crate::change_journal::ChangeJournal;
pub use crate::disk_key::DiskKey;
pub use crate::gate::Gate;
