//! Packs a directory in parts, without compressing the parts that an earlier package had.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use common::assignment::PackageReference;
use common::parts::PartList;

use super::contents::Contents;
use super::error::PackError;
use super::left_out::SkippedFile;
use super::pack::ArchiveRequest;
use super::split::split;

/// Parts by their fingerprints. A fingerprint covers every byte of the uncompressed archive, because sizes and times do
/// not reveal all changes: some package managers give all files the same time.
pub type KnownParts = BTreeMap<String, PackageReference>;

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
        split(&self.entries).len() > 1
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
        progress: &dyn Fn(u64),
    ) -> Result<PackedParts, PackError> {
        let mut packed = PackedParts {
            list: PartList { parts: Vec::new() },
            known: KnownParts::new(),
            left_out: self.skipped.clone(),
        };
        let partial = directory.join("part.partial");
        let mut remaining_bytes = self.compressed_limit();
        let done = Cell::new(0);

        for range in split(&self.entries) {
            let done_before = done.get();
            let progress = |bytes| {
                done.set(done_before + bytes);
                progress(done.get());
            };
            let request =
                ArchiveRequest { part: Some(&range), out: &partial, limit: remaining_bytes, progress: &progress };

            let fingerprint = if known.is_empty() { None } else { self.fingerprint_archive(&request) };
            let (fingerprint, part) = match fingerprint.and_then(|fingerprint| known.get_key_value(&fingerprint)) {
                Some((fingerprint, part)) => (fingerprint.clone(), part.clone()),
                None => {
                    let archive = self.write_archive(&request)?;
                    let path = directory.join(archive.reference.digest.as_str());
                    fs::rename(&partial, &path).map_err(|source| PackError::Write { path, source })?;
                    packed.left_out.extend(archive.left_out);
                    (archive.fingerprint, archive.reference)
                }
            };

            remaining_bytes = remaining_bytes.checked_sub(part.size).ok_or_else(|| self.too_large())?;
            packed.known.insert(fingerprint, part.clone());
            packed.list.parts.push(part);
        }

        Ok(packed)
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
