//! Restores: new data is loaded next to the live data, and swapped with it. The old data stays for a week.
//!
//! `switching` does the swap, and `side_copies` stops before it. `transfer` has exports and imports. `broken_servers`
//! and `dropped` cover servers and databases that are unusable.

pub mod broken_servers;
pub mod dropped;
pub mod exchange;
pub mod side_copies;
pub mod switching;
pub mod transfer;
