//! The last routing table on disk, which a router uses when it starts and no pacemaker responds.
//!
//! There are two files, and the newer table of both is used. `routes.new.json` is written before a table is used, so
//! that an acknowledged table survives a restart of the router; it is not synced, so that changes do not wait for the
//! disk. `routes.json` follows later and survives a power cut: it is replaced atomically (written to a temporary file,
//! synced, renamed). An unreadable file is ignored with a warning.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use common::id::is_other_cluster;
use common::routing_table::RoutingTable;
use serde::{Deserialize, Serialize};

/// The version of the file format; files with another version are ignored.
const FORMAT_VERSION: u32 = 1;

/// Enough for a million hostnames in JSON; a larger file is not a routing table.
const FILE_MAX_BYTES: u64 = 1024 * 1024 * 1024;

/// The table could not be saved.
#[derive(Debug, thiserror::Error)]
#[error("could not save the routing table in {path}")]
pub(crate) struct SaveError {
    path: PathBuf,
    #[source]
    source: std::io::Error,
}

#[derive(Serialize)]
struct SerializedTable<'table> {
    format: u32,
    table: &'table RoutingTable,
}

#[derive(Deserialize)]
struct StoredTable {
    format: u32,
    table: RoutingTable,
}

/// The files that hold the last table.
#[derive(Clone, Debug)]
pub(crate) struct TableFile {
    path: PathBuf,
    /// Written first, and not synced.
    unsynced: PathBuf,
}

impl TableFile {
    pub(crate) fn in_directory(directory: &Path) -> Self {
        Self { path: directory.join("routes.json"), unsynced: directory.join("routes.new.json") }
    }

    /// Loads the newest table of `cluster` (empty: any); `None` if there is none or none is readable.
    pub(crate) fn load(&self, cluster: &str) -> Option<RoutingTable> {
        [&self.path, &self.unsynced]
            .map(|path| load(path))
            .into_iter()
            .flatten()
            .filter(|table| {
                let is_foreign = is_other_cluster(cluster, &table.cluster);
                if is_foreign {
                    tracing::error!(
                        own = cluster,
                        found = table.cluster,
                        "a saved routing table belongs to another cluster: starting without it"
                    );
                }
                !is_foreign
            })
            .max_by_key(|table| table.generation)
    }

    /// Records that a pacemaker has responded, so that the next start knows the age of its table.
    pub(crate) fn record_contact(&self) {
        let touched =
            File::options().write(true).open(&self.unsynced).and_then(|file| file.set_modified(SystemTime::now()));
        match touched {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                tracing::debug!(%error, "could not record the contact with a pacemaker");
            }
            Ok(()) | Err(_) => {}
        }
    }

    /// The time since a pacemaker responded, by the wall clock; zero if unknown.
    pub(crate) fn age(&self) -> Duration {
        [&self.path, &self.unsynced]
            .into_iter()
            .filter_map(|path| std::fs::metadata(path).ok()?.modified().ok())
            .max()
            .and_then(|touched| touched.elapsed().ok())
            .unwrap_or_default()
    }

    /// Deletes the table, so that no later start uses it.
    pub(crate) fn discard(&self) {
        for path in [&self.path, &self.unsynced] {
            if let Err(error) = host::remove_file_if_present(path) {
                tracing::error!(
                    path = %path.display(),
                    %error,
                    "could not delete the saved routing table: a restart would use it"
                );
            }
        }
    }

    /// Saves the table for a restart of the router; a power cut may lose it.
    pub(crate) fn save_unsynced(&self, table: &RoutingTable) -> Result<(), SaveError> {
        let temporary = self.unsynced.with_extension("json.tmp");
        encode(table)
            .and_then(|bytes| std::fs::write(&temporary, bytes))
            .and_then(|()| std::fs::rename(&temporary, &self.unsynced))
            .map_err(|source| SaveError { path: self.unsynced.clone(), source })
    }

    /// Replaces the table, and returns when it is synced to disk.
    pub(crate) fn save(&self, table: &RoutingTable) -> Result<(), SaveError> {
        encode(table)
            .and_then(|bytes| host::write_private(&self.path, &bytes))
            .map_err(|source| SaveError { path: self.path.clone(), source })
    }
}

/// Reads one of the two files.
fn load(path: &Path) -> Option<RoutingTable> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_MAX_BYTES).read_to_end(&mut bytes));
    match read {
        Ok(_) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
        Err(error) => {
            tracing::warn!(
                path = %path.display(),
                %error,
                "could not read the saved routing table: starting without it"
            );
            return None;
        }
    }

    match serde_json::from_slice::<StoredTable>(&bytes) {
        Ok(stored) if stored.format == FORMAT_VERSION => Some(stored.table),
        Ok(stored) => {
            tracing::warn!(
                path = %path.display(),
                format = stored.format,
                "the saved routing table has an unknown format: starting without it"
            );
            None
        }
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "the saved routing table is damaged: starting without it");
            None
        }
    }
}

fn encode(table: &RoutingTable) -> std::io::Result<Vec<u8>> {
    Ok(serde_json::to_vec(&SerializedTable { format: FORMAT_VERSION, table })?)
}

#[cfg(test)]
mod tests {
    use common::id::Generation;

    use super::*;

    #[test]
    fn last_saved_table_is_reloaded() {
        let directory = tempfile::tempdir().unwrap();
        let file = TableFile::in_directory(directory.path());
        assert_eq!(file.load(""), None);

        for generation in 1..3 {
            let table = RoutingTable { generation: Generation(generation), ..RoutingTable::default() };
            file.save(&table).unwrap();
            assert_eq!(file.load(""), Some(table));
        }
    }

    #[test]
    fn newer_of_the_two_files_is_used() {
        let directory = tempfile::tempdir().unwrap();
        let file = TableFile::in_directory(directory.path());
        let table = |generation| RoutingTable { generation: Generation(generation), ..RoutingTable::default() };
        file.save(&table(1)).unwrap();
        file.save_unsynced(&table(2)).unwrap();
        assert_eq!(file.load(""), Some(table(2)));

        file.save(&table(3)).unwrap();
        assert_eq!(file.load(""), Some(table(3)));
        std::fs::write(&file.unsynced, "{").unwrap();
        assert_eq!(file.load(""), Some(table(3)));
    }

    #[test]
    fn corrupt_table_file_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let file = TableFile::in_directory(directory.path());
        for damaged in [
            &b""[..],
            b"{\"format\":1,\"table\":{\"gener",
            b"{\"format\":2,\"table\":{\"generation\":1,\"routes\":{}}}",
            b"\xff\x00",
        ] {
            std::fs::write(&file.path, damaged).unwrap();
            assert_eq!(file.load(""), None);
        }
    }
}
