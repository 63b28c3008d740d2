//! Remembers the parts of the last deployment of a directory, so that the next one packs only what has changed.
//!
//! The records are in `$XDG_CACHE_HOME/paasmaker/parts` (or `~/.cache`). They have only hashes, and losing one only
//! costs time.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, io};

use common::digest::Digest;
use package::KnownParts;

use crate::connection::Connection;

/// The time for which a record outlasts its last deployment. Otherwise, those of deleted projects would add up.
const UNUSED_MAX_AGE: Duration = Duration::from_hours(90 * 24);

/// The file with the parts that one cluster has of one directory.
#[derive(Clone, Debug)]
pub(super) struct PartRecord(PathBuf);

impl PartRecord {
    /// None if there is no cache, or if it would be deployed with the directory.
    pub(super) fn of(directory: &Path, cluster_url: &str) -> Option<Self> {
        let absolute = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let cache = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")))?;
        let directory = directory.canonicalize().ok()?;
        if cache.ancestors().find_map(|path| path.canonicalize().ok())?.starts_with(&directory) {
            return None;
        }

        let name = Digest::of(&[cluster_url.as_bytes(), b" ", directory.as_os_str().as_encoded_bytes()].concat());
        Some(Self(cache.join("paasmaker/parts").join(name.as_str())))
    }

    /// Returns the recorded parts if the cluster still has them. Otherwise, and after any failure, all must be packed.
    pub(super) async fn read_for(&self, connection: &Connection) -> KnownParts {
        let Some(known) = self.read() else {
            return KnownParts::default();
        };
        // A dry run uploads nothing, and must change nothing.
        if connection.review.is_dry_run {
            return known;
        }

        // Storing the last package again also keeps its parts until they are needed.
        match connection.client.store_parts(&known.list()).await {
            Ok(missing) if missing.is_empty() => known,
            Ok(_) | Err(_) => KnownParts::default(),
        }
    }

    fn read(&self) -> Option<KnownParts> {
        serde_json::from_slice(&fs::read(&self.0).ok()?).ok()
    }

    /// Replaces the record, and removes the outdated records of other directories.
    pub(super) fn write(&self, known: &KnownParts) -> io::Result<()> {
        host::write_private(&self.0, &serde_json::to_vec(known)?)?;

        for entry in fs::read_dir(self.0.with_file_name(""))? {
            let entry = entry?;
            if entry.metadata()?.modified()?.elapsed().is_ok_and(|age| age > UNUSED_MAX_AGE) {
                host::remove_file_if_present(&entry.path())?;
            }
        }
        Ok(())
    }
}
