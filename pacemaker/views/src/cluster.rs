//! Views of the cluster as a whole.

pub mod conditions;
pub mod handover;
pub mod links;
pub mod outdated;
pub mod overload;
pub mod problem;
