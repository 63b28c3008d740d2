//! Restores: new data is loaded next to the live data, and swapped with it. The old data stays for a week.

pub(crate) mod broken_servers;
pub(crate) mod dropped;
pub(crate) mod side_copies;
pub(crate) mod switching;
pub(crate) mod transfer;
