//! Restores: new data is loaded next to the live data, and swapped with it. The old data stays for a week.

pub mod broken_servers;
pub mod dropped;
pub mod side_copies;
pub mod switching;
pub mod transfer;
