//! UNDOCUMENTED

pub mod lifecycle;
pub mod policy;
pub mod quota;
pub mod registries;
pub mod usage;
