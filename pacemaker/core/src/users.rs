//! Users and programs: who has access (`accounts`, `sessions`, `tokens`, `ssh_keys`), and what they may do (`rights`).

pub mod accounts;
pub mod administrators;
pub mod holder;
pub mod rights;
pub mod second_factor;
pub mod sessions;
pub mod ssh_keys;
pub mod tokens;
