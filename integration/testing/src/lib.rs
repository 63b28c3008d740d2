//! Support for the tests of all crates. It depends on no role, so it never makes a small build larger.

pub mod need;
mod ports;
mod programs;
mod released;
mod skip;
mod small_disk;
mod tier;

pub use ports::{PortRange, reserved_address};
pub use programs::built_program;
pub use released::Released;
pub use skip::{Need, require};
pub use small_disk::SmallDisk;
pub use tier::{Tier, check_speed, rounds};
