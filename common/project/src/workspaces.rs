//! Repositories with several applications. Each member gets the plan of its language, and its own needs.

pub(crate) mod javascript;
pub(crate) mod uv;
