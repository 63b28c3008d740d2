//! A simulation of the Raft group, with the real core, store, state machine and openraft. A seed decides what every
//! disk, link, clock and random number does.
//!
//! Each run is a process of its own that plays one [`Scenario`](stories::Scenario) with one seed. The same seed gives
//! the same trace. The tests start many such processes. If a run fails, it prints the command that repeats it.

mod client;
mod disk;
mod history;
mod machine;
mod network;
mod random;
pub(crate) mod runtime;
pub(crate) mod snapshots;
mod stories;
mod watched;
mod witness;
mod world;

#[cfg(test)]
mod tests;
