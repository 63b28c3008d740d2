//! Standbys: a PostgreSQL server has a synchronous standby, and files have an asynchronous standby.

pub(crate) mod files;
pub mod postgres;

pub use self::files::takeover::DueRescue;
