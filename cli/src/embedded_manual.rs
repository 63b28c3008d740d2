//! The manual that the console serves. It is embedded in the last crate, so that editing a page recompiles no other
//! crate.

use common::manual::Manual;

/// The files that `build.rs` has found.
pub(crate) static MANUAL: Manual = Manual(include!(concat!(env!("OUT_DIR"), "/manual.rs")));
