//! Packs a directory in parts, without compressing the parts that an earlier package had.
//!
//! A part is recognized by the stamps of its files, or else by reading them. Sizes and times alone would not reveal all
//! changes, because some package managers give all files the same time.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::hash::Hash as _;
use std::iter::{self, Enumerate};
use std::num::NonZero;
use std::panic::resume_unwind;
use std::path::Path;
use std::slice::Iter;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::{fs, mem, thread};

use common::assignment::PackageReference;
use common::parts::PartList;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3Default;

use super::contents::{Contents, Entry, EntryKind};
use super::error::PackError;
use super::left_out::SkippedFile;
use super::pack::{ArchiveRequest, WrittenArchive};
use super::split::{AddedBorders, PartRange, split};

/// The most parts that are packed at once. A node's other cores are left to its applications.
const THREADS_MAX: usize = 4;

/// The parts of an earlier package.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KnownParts {
    parts: Vec<KnownPart>,
    borders: AddedBorders,
}

impl KnownParts {
    /// The list of the package that had these parts.
    pub fn list(&self) -> PartList {
        PartList { parts: self.parts.iter().map(|part| part.reference.clone()).collect() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct KnownPart {
    reference: PackageReference,
    /// A hash of the uncompressed archive.
    fingerprint: String,
    /// A hash of the entries and their stamps; none if a file had just been changed.
    listing: Option<String>,
}

/// A part that has been packed or recognized.
struct FinishedPart {
    known: KnownPart,
    left_out: Vec<SkippedFile>,
}

/// The result of packing a directory in parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackedParts {
    /// The parts.
    pub list: PartList,
    /// The same parts, for packing the next version of the directory.
    pub known: KnownParts,
    /// Files that are not in the package although no rule excludes them.
    pub left_out: Vec<SkippedFile>,
}

impl Contents {
    /// True if the package is large enough for several parts.
    pub fn has_parts(&self) -> bool {
        split(&self.entries, None, &AddedBorders::new()).0.len() > 1
    }

    /// Writes the parts that are not `known` to the existing `directory`, each named after its digest. Calls `progress`
    /// as [`pack`](Self::pack) does.
    ///
    /// # Errors
    /// Names what could not be packed, and why. The caller must remove the directory.
    pub fn pack_parts(
        &self,
        directory: &Path,
        known: &KnownParts,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<PackedParts, PackError> {
        let (ranges, borders) = split(&self.entries, self.build_start, &known.borders);
        let work = SharedWork {
            contents: self,
            directory,
            known,
            progress,
            waiting: Mutex::new(ranges.iter().enumerate()),
            packed_bytes: AtomicU64::new(0),
            compressed_bytes: AtomicU64::new(0),
        };

        let thread_count = thread::available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX);
        let results: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = (0..thread_count).map(|_| scope.spawn(|| work.pack_waiting_parts())).collect();
            threads.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic))).collect()
        });
        let mut parts = BTreeMap::new();
        for result in results {
            parts.extend(result?);
        }

        let mut known = KnownParts { parts: Vec::new(), borders };
        let mut left_out = self.skipped.clone();
        for part in parts.into_values() {
            known.parts.push(part.known);
            left_out.extend(part.left_out);
        }
        Ok(PackedParts { list: known.list(), known, left_out })
    }

    /// A hash of everything that decides the archive of a part. None if a stamp is not reliable yet.
    fn hash_listing(&self, range: &PartRange) -> Option<String> {
        let mut hasher = Xxh3Default::new();
        (env!("CARGO_PKG_VERSION"), self.origin, self.keeps_modes).hash(&mut hasher);
        self.hash_entries(range, Path::new(""), &self.entries, &mut hasher)?;
        Some(format!("{:032x}", hasher.digest128()))
    }

    fn hash_entries(
        &self,
        range: &PartRange,
        parent: &Path,
        entries: &[Entry],
        hasher: &mut Xxh3Default,
    ) -> Option<()> {
        for entry in range.select(parent, entries) {
            let path = parent.join(&entry.name);
            (path.as_os_str(), mem::discriminant(&entry.kind)).hash(hasher);

            match &entry.kind {
                EntryKind::Directory { mode, entries, .. } => {
                    (mode, range.continues(&path)).hash(hasher);
                    self.hash_entries(range, &path, entries, hasher)?;
                }
                EntryKind::File { stamp, .. } if stamp.reliable_from > self.listed => return None,
                EntryKind::File { stamp, .. } => stamp.hash.hash(hasher),
                EntryKind::Link { target, .. } => target.hash(hasher),
            }
        }
        Some(())
    }
}

/// The packing of one directory, which several threads share.
struct SharedWork<'a> {
    contents: &'a Contents,
    directory: &'a Path,
    known: &'a KnownParts,
    progress: &'a (dyn Fn(u64) + Sync),
    /// The parts that no thread has begun, with their numbers.
    waiting: Mutex<Enumerate<Iter<'a, PartRange>>>,
    /// The bytes of files that all threads have read.
    packed_bytes: AtomicU64,
    /// The size of the finished parts.
    compressed_bytes: AtomicU64,
}

impl<'a> SharedWork<'a> {
    /// Packs parts until none is left, and returns them by their numbers.
    fn pack_waiting_parts(&self) -> Result<BTreeMap<usize, FinishedPart>, PackError> {
        let archives: Result<_, _> = iter::from_fn(|| self.take_part())
            .map(|(number, range)| Ok((number, self.pack_part(number, range)?)))
            .collect();

        if archives.is_err() {
            // This stops the other threads.
            while self.take_part().is_some() {}
        }
        archives
    }

    fn take_part(&self) -> Option<(usize, &'a PartRange)> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).next()
    }

    fn pack_part(&self, number: usize, range: &PartRange) -> Result<FinishedPart, PackError> {
        // A changed part is read twice, but counts once.
        let reported = Cell::new(0);
        let progress = |bytes: u64| {
            let added = bytes.saturating_sub(reported.get());
            reported.set(reported.get() + added);
            (self.progress)(self.packed_bytes.fetch_add(added, Ordering::Relaxed) + added);
        };
        let limit = self.contents.compressed_limit();
        let request = ArchiveRequest {
            part: Some(range),
            out: &self.directory.join(format!("{number}.partial")),
            limit: limit.saturating_sub(self.compressed_bytes.load(Ordering::Relaxed)),
            progress: &progress,
        };

        let listing = self.contents.hash_listing(range);
        let WrittenArchive { reference, fingerprint, left_out } = match self.find_known(&request, listing.as_ref()) {
            Some(KnownPart { reference, fingerprint, .. }) => {
                WrittenArchive { reference: reference.clone(), fingerprint: fingerprint.clone(), left_out: Vec::new() }
            }
            None => self.write(&request)?,
        };

        let size = reference.size;
        if self.compressed_bytes.fetch_add(size, Ordering::Relaxed) + size > limit {
            return Err(self.contents.too_large());
        }

        let listing = if left_out.is_empty() { listing } else { None };
        Ok(FinishedPart { known: KnownPart { reference, fingerprint, listing }, left_out })
    }

    fn find_known(&self, request: &ArchiveRequest<'_>, listing: Option<&String>) -> Option<&'a KnownPart> {
        let parts = &self.known.parts;
        if parts.is_empty() {
            return None;
        }
        if listing.is_some()
            && let Some(part) = parts.iter().find(|part| part.listing.as_ref() == listing)
        {
            return Some(part);
        }

        let fingerprint = self.contents.fingerprint_archive(request)?;
        parts.iter().find(|part| part.fingerprint == fingerprint)
    }

    fn write(&self, request: &ArchiveRequest<'_>) -> Result<WrittenArchive, PackError> {
        let archive = self.contents.write_archive(request)?;
        let path = self.directory.join(archive.reference.digest.as_str());
        fs::rename(request.out, &path).map_err(|source| PackError::Write { path, source })?;
        Ok(archive)
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
