//! Turns the index of a finished backup into its catalog.

use std::collections::HashMap;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use common::file_backups::{CatalogEntry, EscapedBytes, Extent, PackId};

use super::index::{BackupIndex, StoredBlocks, TrackedFiles};
use crate::directory::moment::Entry;

/// All entries, in the order that [`CatalogEntry`] describes. Each is built only when it is needed, because all of them
/// would take more memory than the index.
pub(super) fn entries(index: &BackupIndex) -> impl Iterator<Item = CatalogEntry> {
    let databases = index.databases.values().map(|files| CatalogPart::new(files, true));
    let parts: Vec<CatalogPart<'_>> = std::iter::once(CatalogPart::new(&index.files, false)).chain(databases).collect();
    let all =
        parts.iter().enumerate().flat_map(|(number, part)| part.entries().iter().map(move |entry| (number, entry)));

    let (mut files, mut others): (Vec<_>, Vec<_>) = all.partition(|(_, entry)| entry.is_file());
    files.sort_by_cached_key(|(part, entry)| parts[*part].first_frame(entry));
    // `tar` gives a folder its mode as soon as the next name is outside it, so its content must follow it directly.
    others.sort_by_key(|&(_, entry)| path_of(entry));

    files.into_iter().chain(others).map(move |(part, entry)| parts[part].describe(entry))
}

/// The files of one tracker.
struct CatalogPart<'a> {
    files: &'a TrackedFiles,
    is_database: bool,
    /// The first and the last name of each file that has several, by its number.
    hard_links: HashMap<usize, (&'a Entry, &'a Entry)>,
}

impl<'a> CatalogPart<'a> {
    fn new(files: &'a TrackedFiles, is_database: bool) -> Self {
        let mut names: Vec<&Entry> = files.tracked.entries().iter().filter(|entry| entry.is_file()).collect();
        names.sort_by_key(|entry| entry.file);

        let hard_links = names.chunk_by(|left, right| left.file == right.file).filter_map(|names| match *names {
            [first, .., last] => Some((first.file, (first, last))),
            _ => None,
        });
        Self { files, is_database, hard_links: hard_links.collect() }
    }

    fn entries(&self) -> &'a [Entry] {
        self.files.tracked.entries()
    }

    /// Without a freeze, the names of one file can have different sizes. Its blocks are those of the last name.
    fn size_of(&self, entry: &Entry) -> u64 {
        if !entry.is_file() {
            return 0;
        }
        self.hard_links.get(&entry.file).map_or(entry.size, |(_, last)| last.size)
    }

    /// The place where the bytes of a file begin.
    fn first_frame(&self, entry: &Entry) -> Option<(PackId, u64)> {
        let (_, block) = self.files.blocks.range((entry.file, 0)..(entry.file, self.size_of(entry))).next()?;
        Some((block.pack, block.position))
    }

    fn describe(&self, entry: &Entry) -> CatalogEntry {
        let size = self.size_of(entry);
        let escaped_path = |entry: &Entry| EscapedBytes::new(path_of(entry).as_os_str().as_bytes());
        let attributes = entry.attributes.iter();

        CatalogEntry {
            path: escaped_path(entry),
            mode: entry.mode,
            owner: entry.owner,
            modified: entry.modified,
            size,
            extents: extents_of(entry.file, size, &self.files.blocks),
            target: entry.target.as_ref().map(|target| EscapedBytes::new(target.as_bytes())),
            hard_link: self.hard_links.get(&entry.file).map(|(first, _)| escaped_path(first)),
            attributes: attributes.map(|(name, value)| (EscapedBytes::new(name), EscapedBytes::new(value))).collect(),
            is_database: self.is_database,
        }
    }
}

fn path_of(entry: &Entry) -> &Path {
    let path = Path::new(&entry.path);
    path.strip_prefix(".").unwrap_or(path)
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
