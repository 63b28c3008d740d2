//! UNDOCUMENTED

pub mod images;
pub mod programs;
