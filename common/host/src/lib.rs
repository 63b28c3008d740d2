//! Access to the machine, for every process of the platform: durable files, free disk space, delays between
//! attempts, error messages, text that is safe to print, and the kernel's TCP sockets.

mod backoff;
pub mod bugs;
mod disk;
mod error;
mod file;
mod interval;
#[cfg(target_os = "linux")]
mod listeners;
#[cfg(target_os = "linux")]
mod mount;
pub mod port;
mod random;
mod removal;
pub mod screen;
mod size;
mod tasks;
mod tcp;
mod terminal;

pub use backoff::Backoff;
pub use disk::{DiskSpace, SHARED_DISKS_VARIABLE, byte_space, disk_space, free_bytes, is_full, is_machine_shared};
pub use error::error_chain;
pub use file::{create_private, create_private_directory, set_owner, sync_directory, write_in_place, write_private};
pub use interval::{INTERVALS_VARIABLE, Interval};
#[cfg(target_os = "linux")]
pub use listeners::listeners_of;
#[cfg(target_os = "linux")]
pub use mount::check_mounted;
pub use random::{random_below, random_text};
pub use removal::{remove_file_if_present, remove_if_present};
pub use size::{SizeCounter, directory_size};
pub use tasks::{
    BoxedTask, aligned_ticker, blocking, boxed, delay, next_aligned_tick, single_threaded_runtime, spawn,
    spawn_blocking, ticker,
};
pub use tcp::{TCP_ESTABLISHED, TCP_LISTEN, TCP_TABLES, TCP_TIME_WAIT, TcpSocket, tcp_sockets};
pub use terminal::{BINARY_LINE, printable, render_line, with_only_colors};
