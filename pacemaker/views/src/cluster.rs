//! Views of the cluster as a whole.

pub mod outdated;
