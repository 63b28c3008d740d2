//! The leader's decisions about the number of instances.

pub mod autoscale;
