//! UNDOCUMENTED

pub mod old;
pub mod stored;
