//! Decisions about packages: who may use them and which are needed (`stored`), and which to drop for space (`old`).

pub mod old;
pub mod stored;
