//! An empty crate that `scripts/test -p CRATE` also selects.
//!
//! Cargo enables only the features that the selected crates ask for, so each selection would compile its own copy of
//! the libraries. This crate asks for all of them, but has no test that would build them.
