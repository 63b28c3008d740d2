//! Remembers from one backup to the next which pack has each block, and chooses the packs that are worth keeping.
//!
//! The index only states facts about packs, which never change. So it need not match any backup: a block counts as
//! stored only if the leader offers its pack. If a backup fails or is deleted, its blocks are simply read again.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use common::file_backups::{EarlierPack, PackId};
use serde::{Deserialize, Serialize};

use crate::directory::moment::Block;
use crate::directory::moment::stream::{replace_file, write};
use crate::directory::moment::tracker::{Index, Tracker};

/// The most earlier packs that a backup refers to. A restore keeps a connection open for each of them, and the state of
/// the cluster lists them for each backup.
const EARLIER_PACKS_MAX: usize = 15;

/// The stored blocks by the number of their file and their offset. Blocks of zeros are left out.
pub(super) type StoredBlocks = BTreeMap<(usize, u64), StoredBlock>;

/// The frame of a block.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct StoredBlock {
    pub(super) pack: PackId,
    pub(super) position: u64,
    /// The compressed length.
    pub(super) length: u64,
    /// The length in the file.
    pub(super) size: u64,
}

/// The files that one tracker has read, and where their blocks are stored.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct TrackedFiles {
    pub(super) tracked: Index,
    pub(super) blocks: StoredBlocks,
}

impl TrackedFiles {
    /// The result of a tracker's last pass.
    pub(super) fn new(tracker: Tracker, mut blocks: StoredBlocks) -> Self {
        let tracked = tracker.into_index();
        let sizes = tracked.file_sizes();
        blocks.retain(|(file, offset), _| sizes.get(file).is_some_and(|size| offset < size));
        Self { tracked, blocks }
    }

    /// Makes the next pass read the blocks of all other packs again.
    fn keep_only(&mut self, packs: &HashSet<PackId>) {
        let dropped = self.blocks.extract_if(.., |_, block| !packs.contains(&block.pack));
        self.tracked.forget(dropped.map(|((file, offset), _)| Block { file, offset }));
    }
}

/// The content of the last backup that this machine has written.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct BackupIndex {
    /// The device of the directory, whose number can change with each mount.
    device: u64,
    pub(super) files: TrackedFiles,
    /// The files of SQLite databases, by name. They are read from copies, so their inodes mean nothing.
    pub(super) databases: HashMap<OsString, TrackedFiles>,
}

impl BackupIndex {
    pub(super) fn load(path: &Path, live: &Path) -> io::Result<Self> {
        // An index that is missing or damaged only costs a complete backup.
        let bytes = File::open(path).and_then(zstd::decode_all).unwrap_or_default();
        let mut index: Self = rmp_serde::from_slice(&bytes).unwrap_or_default();

        let device = fs::metadata(live)?.dev();
        index.files.tracked.renumber_device(index.device, device);
        index.device = device;
        Ok(index)
    }

    pub(super) fn save(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path.parent().unwrap_or(path))?;
        replace_file(path, |file| {
            let mut encoder = zstd::Encoder::new(file, 1)?;
            // Damage that went unnoticed would give every later backup wrong blocks.
            encoder.include_checksum(true)?;
            write(&mut encoder, self)?;
            encoder.finish().map(drop)
        })
    }

    /// Forgets all blocks, except those in the offered packs that are worth keeping.
    pub(super) fn keep_only_useful(&mut self, offered: &[EarlierPack]) {
        let mut used_bytes: HashMap<PackId, u64> = HashMap::new();
        for block in self.databases.values().chain([&self.files]).flat_map(|files| files.blocks.values()) {
            *used_bytes.entry(block.pack).or_default() += block.length;
        }

        let usages = offered.iter().filter_map(|pack| {
            Some(PackUsage { id: pack.id, size: pack.content.size, used: *used_bytes.get(&pack.id)? })
        });
        let useful = useful_packs(usages.collect());
        for files in self.databases.values_mut().chain([&mut self.files]) {
            files.keep_only(&useful);
        }
    }
}

/// The bytes of a pack, and how many of them the last backup has used.
struct PackUsage {
    id: PackId,
    size: u64,
    used: u64,
}

/// The packs that the next backup should refer to. It stores the blocks of the other packs again.
fn useful_packs(mut packs: Vec<PackUsage>) -> HashSet<PackId> {
    // A pack that is mostly outdated would cost more space than sending its rest again.
    packs.retain(|pack| pack.used >= pack.size / 2);
    packs.sort_by_key(|pack| pack.used);

    // Merges the smallest packs. A pack only joins if that at least doubles its size, so a block is rarely sent again.
    let mut merged_count = 0;
    let mut merged_bytes = 0;
    if packs.len() > EARLIER_PACKS_MAX {
        for pack in &packs {
            let is_required = packs.len() - merged_count >= EARLIER_PACKS_MAX;
            if !is_required && pack.used > merged_bytes {
                break;
            }
            merged_count += 1;
            merged_bytes += pack.used;
        }
    }

    packs.iter().skip(merged_count).map(|pack| pack.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pack(id: u64, size: u64) -> PackUsage {
        PackUsage { id: PackId(id), size, used: size }
    }

    #[test]
    fn pack_that_is_mostly_outdated_is_replaced() {
        let packs = vec![PackUsage { used: 49, ..pack(1, 100) }, PackUsage { used: 51, ..pack(2, 100) }];

        assert_eq!(useful_packs(packs), HashSet::from([PackId(2)]));
    }

    #[test]
    fn three_years_of_new_uploads_need_few_packs_and_are_rarely_sent_again() {
        let nights = 1_000;
        let mut sizes = BTreeMap::from([(0, 10_000)]);
        let mut sent = 0;

        for night in 1..=nights {
            let useful = useful_packs(sizes.iter().map(|(id, size)| pack(*id, *size)).collect());
            let merged: u64 = sizes.extract_if(.., |id, _| !useful.contains(&PackId(*id))).map(|(_, size)| size).sum();
            assert!(sizes.len() <= EARLIER_PACKS_MAX);
            sizes.insert(night, merged + 1);
            sent += merged + 1;
        }

        assert!(sizes.contains_key(&0));
        assert!(sent < 6 * nights, "{sent}");
    }
}
