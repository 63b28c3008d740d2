//! Support for the tests of all crates. It depends on no role, so it never makes a small build larger.

mod ports;

pub use ports::{PortRange, reserved_address};
