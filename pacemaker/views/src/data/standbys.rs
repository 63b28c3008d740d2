//! Decisions and explanations for the synchronous standby of PostgreSQL, and the asynchronous standby of files.

pub mod files;
pub mod postgres;
