//! The code of applications on this node: fetching, unpacking and sharing it.

pub(crate) mod fetch;
pub(crate) mod image;
pub(crate) mod layers;
pub(crate) mod trees;
