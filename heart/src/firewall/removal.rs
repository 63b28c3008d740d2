//! Removes everything that the heart has added to the machine's firewall, after the heart and its processes have ended.
//! All functions block.

use std::path::Path;
use std::{fs, io};

use super::other_firewalls;
use crate::machine::directories::Directories;
use crate::machine::processes::ProcessIdentity;
use crate::machine::tools::{find_tool, run_tool};
use crate::records;

/// Deletes the heart's tables, and its exceptions in other firewalls.
///
/// # Errors
/// If a tool of the firewall fails.
pub fn remove_firewall_rules() -> io::Result<()> {
    if find_tool("nft").is_none() {
        return Ok(());
    }

    let listing = run_tool("nft", &["list tables"], "")?;
    let is_ours = |line: &str| line.rsplit(' ').next().is_some_and(|name| name.starts_with("paasmaker"));
    for table in listing.lines().filter(|line| is_ours(line)) {
        run_tool("nft", &[&format!("delete {table}")], "")?;
    }

    other_firewalls::remove_exceptions()
}

/// Whether the heart with this directory has turned forwarding on since the machine's boot: for IPv4, and for IPv6.
pub fn has_enabled_forwarding(heart: &Path) -> [bool; 2] {
    let record = Directories::new(heart.to_owned()).forwarding_record();
    ["", "v6"].map(|suffix| {
        // There is no record if the heart has never turned forwarding on.
        let text =
            records::read_with(&record.with_extension(suffix), |path| fs::read_to_string(path)).unwrap_or_default();
        ProcessIdentity::current().is_ok_and(|process| text.starts_with(&process.boot_id))
    })
}
