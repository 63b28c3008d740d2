//! The manual that the console serves. It is embedded in the last crate, so that editing a page recompiles no other.

/// The files that `build.rs` has found.
pub(crate) static MANUAL: pacemaker::Manual =
    pacemaker::Manual(include!(concat!(env!("OUT_DIR"), "/manual.rs")));
