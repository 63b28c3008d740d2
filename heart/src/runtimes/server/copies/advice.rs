//! Suggests a room for reflinks when the copies of a server take much space without one.

use std::io::{self, Write as _};

use common::server_copies::{CopyPurpose, NewCopy, SideDatabase};
use common::size::ByteSize;

use super::files::shares_blocks;
use super::places::Places;
use crate::runtimes::server::postgres::VERSION_FILE;

/// The total size from which a room is worth setting up. Smaller copies take seconds anyway.
const ADVICE_MIN_BYTES: u64 = 2 << 30;

/// Prints the advice for the log of the job that has just made a copy.
pub(super) fn suggest_room(places: &Places, new: &NewCopy) -> io::Result<()> {
    if new.purpose != CopyPurpose::Inspection || places.has_room() {
        return Ok(());
    }
    let Some(advice) = advice_for(&places.list()?.copies) else { return Ok(()) };

    let copy = places.own_path(new.target.copy);
    let has_reflinks = shares_blocks(&copy.join(VERSION_FILE), &copy);
    if has_reflinks { Ok(()) } else { writeln!(io::stderr(), "{advice}") }
}

/// Only the copies of one server can share blocks, and replaced data is never in the room.
fn advice_for(copies: &[(SideDatabase, u64)]) -> Option<String> {
    let loaded = copies.iter().filter(|(copy, _)| matches!(copy, SideDatabase::Loaded(_)));
    let sizes: Vec<u64> = loaded.map(|(_, bytes)| *bytes).collect();
    let total: u64 = sizes.iter().sum();
    if sizes.len() < 2 || total < ADVICE_MIN_BYTES {
        return None;
    }

    Some(format!(
        "notice: the {} copies of this database take {}. Further copies would share their unchanged blocks if you \
         ran `pm node room` as root on its machine",
        sizes.len(),
        ByteSize(total)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_suggested_for_several_large_copies() {
        let large = (SideDatabase::Loaded(1), 2 << 30);

        assert!(advice_for(&[large, (SideDatabase::Loaded(2), 2 << 30)]).unwrap().contains("take 4 GiB"));
        assert_eq!(advice_for(&[large, (SideDatabase::Kept(2), 2 << 30)]), None);
        assert_eq!(advice_for(&[(SideDatabase::Loaded(1), 1 << 20), (SideDatabase::Loaded(2), 1 << 20)]), None);
    }
}
