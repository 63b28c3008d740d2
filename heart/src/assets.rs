//! Keeps the hashed files of releases for routers, after their instances are gone. [`common::assets`] has an overview.
//!
//! Only a release knows which of its files are public, and at which URLs. So `search` lists the candidates when an
//! instance first runs, `probe` asks that instance for them, and `store` links the files that it serves to everyone.

pub(crate) mod probe;
pub(crate) mod search;
pub(crate) mod store;
