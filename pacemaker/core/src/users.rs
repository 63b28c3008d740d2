//! Users and programs: who has access, what they may do, and who changed what.

pub mod accounts;
pub mod administrators;
pub mod holder;
pub mod rights;
pub mod second_factor;
pub mod sessions;
pub mod ssh_keys;
pub mod tokens;
