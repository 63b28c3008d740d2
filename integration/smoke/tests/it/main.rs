//! The end-to-end tests of `scripts/test`. They share one process, and need only what the README lists.
//!
//! They are a crate of their own, so that a newcomer compiles neither the other end-to-end tests nor their libraries.

#[cfg(test)]
mod cluster;
#[cfg(test)]
mod one_node;
