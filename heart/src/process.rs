//! One run of a program: its kind, its environment, its shim, and its end.

pub(crate) mod ending;
pub(crate) mod environment;
pub mod kind;
pub(crate) mod last_output;
pub(crate) mod locales;
pub(crate) mod runs;
pub(crate) mod script;
pub mod shim;
