//! Standbys: the synchronous one of a PostgreSQL, and the asynchronous one of files.

pub(crate) mod files;
pub mod postgres;
