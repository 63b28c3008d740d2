//! Standbys: a PostgreSQL server has a synchronous standby, and files have an asynchronous standby.

pub mod files;
pub mod postgres;
