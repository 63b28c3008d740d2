//! The last routing table on disk, which a router uses when it starts and no pacemaker responds.
//!
//! A table is written before it is used, so that an acknowledged table survives a restart of the router. It is flushed
//! later, so that changes do not wait for the disk. An unreadable file is ignored with a warning.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use common::changes::replay;
use common::id::is_other_cluster;
use common::routing_table::RoutingTable;
use common::shared::Shared;
use node::ChangeJournal;
use serde::{Deserialize, Serialize};

/// The version of the file format; files with another version are ignored.
const FORMAT_VERSION: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
struct StoredTable {
    format: u32,
    table: Shared<RoutingTable>,
}

/// The files that hold the last table.
#[derive(Clone, Debug)]
pub(crate) struct TableFile(Arc<ChangeJournal<StoredTable>>);

impl TableFile {
    pub(crate) fn in_directory(directory: &Path) -> Self {
        Self(Arc::new(ChangeJournal::new(directory.join("routes.json"), None)))
    }

    /// Loads the newest table of `cluster` (empty: any); `None` if there is none or none is readable.
    pub(crate) fn load(&self, cluster: &str) -> Option<RoutingTable> {
        let stored = self.0.read().unwrap_or_else(|error| {
            tracing::warn!(%error, "could not read the saved routing table: starting without it");
            Vec::new()
        });

        let is_usable = |stored: &StoredTable| {
            if stored.format != FORMAT_VERSION {
                tracing::warn!(format = stored.format, "ignored a saved routing table with an unknown format");
                return false;
            }
            let found = &stored.table.cluster;
            let is_foreign = is_other_cluster(cluster, found);
            if is_foreign {
                tracing::error!(
                    own = cluster,
                    found,
                    "a saved routing table belongs to another cluster: starting without it"
                );
            }
            !is_foreign
        };
        replay(stored.into_iter().filter(is_usable).map(|stored| stored.table.into_inner()))
    }

    /// Records that a pacemaker has responded, so that the next start knows the age of its table.
    pub(crate) fn record_contact(&self) {
        let [.., changes] = self.0.paths();
        match File::options().write(true).open(changes).and_then(|file| file.set_modified(SystemTime::now())) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::debug!(%error, "could not record the contact with a pacemaker");
            }
            Ok(()) | Err(_) => {}
        }
    }

    /// The time since a pacemaker responded, by the wall clock; zero if unknown.
    pub(crate) fn age(&self) -> Duration {
        let times = self.0.paths().into_iter().filter_map(|path| std::fs::metadata(path).ok()?.modified().ok());
        times.max().and_then(|touched| touched.elapsed().ok()).unwrap_or_default()
    }

    /// Deletes the table, so that no later start uses it.
    pub(crate) fn discard(&self) {
        if let Err(error) = self.0.discard() {
            tracing::error!(%error, "could not delete the saved routing table: a restart would use it");
        }
    }

    /// Saves a table for a restart of the router, as its `changes` if it has arrived as such. A power cut may lose it.
    pub(crate) fn save_unsynced(&self, table: Shared<RoutingTable>, changes: Option<RoutingTable>) -> io::Result<()> {
        let stored = |table| StoredTable { format: FORMAT_VERSION, table };
        self.0.append(stored(table), changes.map(|changes| stored(changes.into())).as_ref())
    }

    /// Returns when the last saved table is on the disk.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}

#[cfg(test)]
mod tests {
    use common::id::Generation;

    use super::*;

    #[test]
    fn last_saved_table_is_reloaded_before_and_after_it_is_synced() {
        let directory = tempfile::tempdir().unwrap();
        let file = TableFile::in_directory(directory.path());
        assert_eq!(file.load(""), None);

        for generation in 1..3 {
            let table = RoutingTable { generation: Generation(generation), ..RoutingTable::default() };
            file.save_unsynced(table.clone().into(), None).unwrap();
            assert_eq!(file.load("").as_ref(), Some(&table));
            file.sync().unwrap();
            assert_eq!(file.load(""), Some(table));
        }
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
            std::fs::write(directory.path().join("routes.json"), damaged).unwrap();
            assert_eq!(file.load(""), None);
        }
    }
}
