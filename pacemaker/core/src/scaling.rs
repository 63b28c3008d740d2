//! UNDOCUMENTED

pub mod autoscale;
pub mod scale;
