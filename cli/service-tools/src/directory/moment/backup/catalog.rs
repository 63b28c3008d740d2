//! Turns the index of a finished backup into its catalog.

use std::collections::HashMap;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use common::file_backups::{CatalogEntry, CatalogEntryType, EscapedBytes, Extent};

use super::index::{BackupIndex, StoredBlocks, TrackedFiles};
use crate::directory::moment::Entry;

/// All entries, in the order that [`CatalogEntry`] describes.
pub(super) fn entries(index: &BackupIndex) -> Vec<CatalogEntry> {
    let databases = index.databases.values().flat_map(entries_of);
    let all = entries_of(&index.files).chain(databases.map(|entry| CatalogEntry { is_database: true, ..entry }));

    let (mut files, mut others): (Vec<_>, Vec<_>) = all.partition(|entry| entry.file_type() == CatalogEntryType::File);
    files.sort_by_key(|entry| entry.extents.first().map(|extent| (extent.pack, extent.position)));
    // `tar` gives a folder its mode as soon as the next name is outside it, so its content must follow it directly.
    others
        .sort_by_cached_key(|entry| Vec::from_iter(entry.path.bytes().split(|byte| *byte == b'/').map(<[u8]>::to_vec)));

    files.append(&mut others);
    files
}

fn entries_of(files: &TrackedFiles) -> impl Iterator<Item = CatalogEntry> {
    let entries = files.tracked.entries();

    // The first name of each file, and the number of its names.
    let mut names: HashMap<usize, (&Entry, usize)> = HashMap::new();
    for entry in entries.iter().filter(|entry| entry.is_file()) {
        names.entry(entry.file).or_insert((entry, 0)).1 += 1;
    }

    // Without a freeze, the names of one file can have different sizes. Its blocks are those of the last name.
    let sizes = files.tracked.file_sizes();

    entries.iter().map(move |entry| {
        let size = sizes.get(&entry.file).copied().filter(|_| entry.is_file()).unwrap_or_default();
        let first_of_several = names.get(&entry.file).filter(|(_, count)| *count > 1);
        let attributes = entry.attributes.iter();
        CatalogEntry {
            path: path_of(entry),
            mode: entry.mode,
            owner: entry.owner,
            modified: entry.modified,
            size,
            extents: extents_of(entry.file, size, &files.blocks),
            target: entry.target.as_ref().map(|target| EscapedBytes::new(target.as_bytes())),
            hard_link: first_of_several.map(|(first, _)| path_of(first)),
            attributes: attributes.map(|(name, value)| (EscapedBytes::new(name), EscapedBytes::new(value))).collect(),
            is_database: false,
        }
    })
}

fn path_of(entry: &Entry) -> EscapedBytes {
    let path = Path::new(&entry.path);
    EscapedBytes::new(path.strip_prefix(".").unwrap_or(path).as_os_str().as_bytes())
}

/// Joins the blocks of a file that follow each other both in the file and in a pack.
fn extents_of(file: usize, size: u64, blocks: &StoredBlocks) -> Vec<Extent> {
    let mut extents: Vec<Extent> = Vec::new();
    for (&(_, offset), block) in blocks.range((file, 0)..(file, size)) {
        // Without a freeze, a file can shrink while it is read.
        if offset + block.size > size {
            continue;
        }

        match extents.last_mut() {
            Some(last)
                if last.pack == block.pack
                    && last.offset + last.size == offset
                    && last.position + last.length == block.position =>
            {
                last.size += block.size;
                last.length += block.length;
            }
            _ => extents.push(Extent {
                offset,
                size: block.size,
                pack: block.pack,
                position: block.position,
                length: block.length,
            }),
        }
    }
    extents
}
