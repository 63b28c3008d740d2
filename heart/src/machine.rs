//! The machine below the heart: its clock, disk, ports and processes.

pub(crate) mod addresses;
pub(crate) mod clock;
pub(crate) mod control_groups;
pub(crate) mod directories;
pub(crate) mod disk_reserve;
pub(crate) mod disk_space;
pub(crate) mod disk_usage;
pub mod kernel;
pub(crate) mod listening;
pub(crate) mod memory;
pub mod ports;
pub mod processes;
pub(crate) mod removal;
pub(crate) mod run_queue;
pub mod software;
pub(crate) mod tools;
pub(crate) mod updates;

pub use directories::has_builder;
