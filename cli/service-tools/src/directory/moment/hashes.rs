//! The hashes of the blocks of one file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};

/// The hashes by the offsets of their blocks. They are stored as one map.
#[derive(Default, Deserialize)]
#[serde(from = "BTreeMap<u64, u128>")]
pub(super) struct BlockHashes {
    /// The hash of the block at offset 0. Most files have no other block, and a map with one entry takes 300 bytes.
    first: Option<[u8; 16]>,
    later: BTreeMap<u64, u128>,
}

impl BlockHashes {
    pub(super) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.later.len()
    }

    /// The offset of the first block that begins at `offset` or after it.
    pub(super) fn first_from(&self, offset: u64) -> Option<u64> {
        if offset == 0 && self.first.is_some() {
            return Some(0);
        }
        self.later.range(offset..).next().map(|(found, _)| *found)
    }

    /// Stores the hash of a block. Returns true unless the block had that hash already.
    pub(super) fn update(&mut self, offset: u64, hash: u128) -> bool {
        let earlier = match offset {
            0 => self.first.replace(hash.to_ne_bytes()).map(u128::from_ne_bytes),
            _ => self.later.insert(offset, hash),
        };
        earlier != Some(hash)
    }

    pub(super) fn forget(&mut self, offset: u64) {
        if offset == 0 {
            self.first = None;
        } else {
            self.later.remove(&offset);
        }
    }

    /// Forgets the blocks beyond the end of a file.
    pub(super) fn truncate(&mut self, size: u64) {
        if size == 0 {
            self.first = None;
        }
        self.later.retain(|offset, _| *offset < size);
    }
}

impl From<BTreeMap<u64, u128>> for BlockHashes {
    fn from(mut all: BTreeMap<u64, u128>) -> Self {
        let first = all.remove(&0).map(u128::to_ne_bytes);
        // A map that has become empty keeps its memory.
        Self { first, later: if all.is_empty() { BTreeMap::new() } else { all } }
    }
}

impl Serialize for BlockHashes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let first = self.first.map(|hash| (0, u128::from_ne_bytes(hash)));
        serializer.collect_map(first.into_iter().chain(self.later.iter().map(|(offset, hash)| (*offset, *hash))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_stored_as_the_map_of_format_7() {
        let stored = rmp_serde::to_vec(&BTreeMap::from([(0_u64, u128::MAX - 1), (65_536, 7)])).unwrap();

        let mut hashes: BlockHashes = rmp_serde::from_slice(&stored).unwrap();

        assert_eq!(rmp_serde::to_vec(&hashes).unwrap(), stored);
        assert!(!hashes.update(0, u128::MAX - 1) && hashes.update(65_536, 8));
    }
}
