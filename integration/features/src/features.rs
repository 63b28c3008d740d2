//! An empty crate that `cargo run` and `scripts/test` also select.
//!
//! Cargo enables only the features that the selected crates ask for, so each selection would compile its own copy of
//! the libraries. This crate asks for all of them, but has no library or test that would build them.
