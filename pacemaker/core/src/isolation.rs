//! Decides which processes are isolated, and what their networks must not reach. The hearts enforce it.
//!
//! The setting applies to processes that start from now on. An instance keeps the `Confinement` with which it was
//! started, so a change restarts applications, one at a time (`change`). `view` reports what is left.

pub mod change;
