//! UNDOCUMENTED

pub mod autoscale;
