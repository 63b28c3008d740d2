//! The last certificates on disk, which a router uses when it starts and no pacemaker responds.
//!
//! The files contain private keys, so they are encrypted with a key of this node and readable only by their owner. A
//! file that cannot be decrypted is ignored with a warning.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use common::certificate::Certificates;
use common::changes::replay;
use common::id::is_other_cluster;
use node::{ChangeJournal, DiskKey};
use serde::{Deserialize, Serialize};

/// The version of the file format; files with another version are ignored.
const FORMAT_VERSION: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
struct StoredCertificates {
    format: u32,
    /// The ID of the cluster that the certificates belong to; empty if it was unknown.
    cluster: String,
    certificates: Certificates,
}

/// The files that hold the last certificates.
#[derive(Clone, Debug)]
pub(crate) struct CertificateFile {
    path: PathBuf,
    key: PathBuf,
    /// Set once the key is loaded. Creating the key fails on a full disk, which must not prevent a start.
    journal: Arc<OnceLock<ChangeJournal<StoredCertificates>>>,
}

impl CertificateFile {
    pub(crate) fn in_directory(directory: &Path) -> Self {
        let path = directory.join("certificates.sealed");
        Self { path, key: directory.join("secrets.key"), journal: Arc::default() }
    }

    fn journal(&self) -> io::Result<&ChangeJournal<StoredCertificates>> {
        if let Some(journal) = self.journal.get() {
            return Ok(journal);
        }
        let key = Arc::new(DiskKey::load(&self.key)?);
        Ok(self.journal.get_or_init(|| ChangeJournal::new(self.path.clone(), Some(key))))
    }

    /// Loads the certificates of `cluster` (empty: any); `None` if there are none or they are unreadable.
    pub(crate) fn load(&self, cluster: &str) -> Option<Certificates> {
        let stored = self.journal().and_then(ChangeJournal::read).unwrap_or_else(|error| {
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "could not read the saved certificates: starting without them"
            );
            Vec::new()
        });

        let is_usable = |stored: &StoredCertificates| {
            let is_usable = stored.format == FORMAT_VERSION && !is_other_cluster(cluster, &stored.cluster);
            if !is_usable {
                tracing::warn!(
                    own = cluster,
                    found = stored.cluster,
                    format = stored.format,
                    "ignored saved certificates of another cluster, or with an unknown format"
                );
            }
            is_usable
        };
        replay(stored.into_iter().filter(is_usable).map(|stored| stored.certificates))
    }

    /// Saves certificates, as their `changes` if they have arrived as such, and returns when they are on the disk.
    pub(crate) fn save(&self, whole: &Certificates, changes: Option<Certificates>, cluster: &str) -> io::Result<()> {
        let stored =
            |certificates| StoredCertificates { format: FORMAT_VERSION, cluster: cluster.to_owned(), certificates };
        let journal = self.journal()?;
        let appended = journal.append(stored(whole.clone()), changes.map(stored).as_ref());
        // If the changes could not be written, this writes the whole.
        journal.sync().map_err(|error| appended.err().unwrap_or(error))
    }

    /// Deletes the certificates, so that no later start uses them.
    pub(crate) fn discard(&self) {
        if let Err(error) = self.journal().and_then(ChangeJournal::discard) {
            tracing::error!(
                path = %self.path.display(),
                %error,
                "could not delete the saved certificates: a restart would use them"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use common::id::Generation;
    use common::secret::Secret;

    use super::*;

    fn certificates() -> Certificates {
        Certificates {
            generation: Generation(3),
            tickets: Secret::new("open sesame".to_owned()),
            ..Certificates::default()
        }
    }

    #[test]
    fn saved_certificates_are_reloaded_and_private() {
        let directory = tempfile::tempdir().unwrap();
        let file = CertificateFile::in_directory(directory.path());
        assert_eq!(file.load("a"), None);

        file.save(&certificates(), None, "a").unwrap();

        assert_eq!(file.load("a"), Some(certificates()));
        assert_eq!(file.load("b"), None, "of another cluster");
        let bytes = fs::read(&file.path).unwrap();
        assert!(!bytes.windows(6).any(|part| part == b"sesame"));
        let mode = fs::metadata(&file.path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn unreadable_file_is_treated_as_missing() {
        let directory = tempfile::tempdir().unwrap();
        let file = CertificateFile::in_directory(directory.path());
        file.save(&certificates(), None, "").unwrap();
        let intact = fs::read(&file.path).unwrap();

        for damaged in [&intact[..intact.len() / 2], b"", b"{}"] {
            fs::write(&file.path, damaged).unwrap();
            assert_eq!(file.load(""), None);
        }

        fs::write(&file.path, &intact).unwrap();
        fs::remove_file(&file.key).unwrap();
        assert_eq!(CertificateFile::in_directory(directory.path()).load(""), None, "sealed with another key");
    }
}
