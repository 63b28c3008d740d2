//! The last certificates on disk, which a router uses when it starts and no pacemaker responds.
//!
//! The file contains private keys, so it is encrypted with a key of this node and readable only by its owner. It is
//! replaced atomically. A file that cannot be decrypted is ignored with a warning.

use std::path::{Path, PathBuf};
use std::{fs, io};

use common::certificate::Certificates;
use common::id::is_other_cluster;
use node::DiskKey;
use serde::{Deserialize, Serialize};

/// The version of the file format; files with another version are ignored.
const FORMAT_VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct StoredCertificates<C> {
    format: u32,
    /// The ID of the cluster that the certificates belong to; empty if it was unknown.
    cluster: String,
    certificates: C,
}

/// The file that holds the last certificates.
#[derive(Clone, Debug)]
pub(crate) struct CertificateFile {
    path: PathBuf,
    key: PathBuf,
}

impl CertificateFile {
    pub(crate) fn in_directory(directory: &Path) -> Self {
        Self { path: directory.join("certificates.sealed"), key: directory.join("secrets.key") }
    }

    /// Loads the certificates of `cluster` (empty: any); `None` if there are none or they are unreadable.
    pub(crate) fn load(&self, cluster: &str) -> Option<Certificates> {
        let stored = match self.read() {
            Ok(stored) => stored?,
            Err(error) => {
                tracing::warn!(
                    path = %self.path.display(),
                    %error,
                    "could not read the saved certificates: starting without them"
                );
                return None;
            }
        };

        if is_other_cluster(cluster, &stored.cluster) {
            tracing::warn!(
                own = cluster,
                found = stored.cluster,
                "the saved certificates belong to another cluster: starting without them"
            );
            return None;
        }

        Some(stored.certificates)
    }

    fn read(&self) -> io::Result<Option<StoredCertificates<Certificates>>> {
        let sealed = match fs::read(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            sealed => sealed?,
        };
        let bytes = DiskKey::load(&self.key)?.open(sealed)?;

        // serde's error may quote the text, which contains keys.
        let stored: StoredCertificates<Certificates> = serde_json::from_slice(&bytes)
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "the file is damaged"))?;
        if stored.format != FORMAT_VERSION {
            let message = format!("the file has format {}", stored.format);
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }

        Ok(Some(stored))
    }

    /// Replaces the certificates, and returns when they are synced to disk.
    pub(crate) fn save(&self, certificates: &Certificates, cluster: String) -> io::Result<()> {
        let text = serde_json::to_vec(&StoredCertificates { format: FORMAT_VERSION, cluster, certificates })?;
        let sealed = DiskKey::load(&self.key)?.seal(&text)?;
        host::write_private(&self.path, &sealed)
    }

    /// Deletes the certificates, so that no later start uses them.
    pub(crate) fn discard(&self) {
        if let Err(error) = host::remove_file_if_present(&self.path) {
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

        file.save(&certificates(), "a".to_owned()).unwrap();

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
        file.save(&certificates(), String::new()).unwrap();
        let intact = fs::read(&file.path).unwrap();

        for damaged in [&intact[..intact.len() / 2], b"", b"{}"] {
            fs::write(&file.path, damaged).unwrap();
            assert_eq!(file.load(""), None);
        }

        fs::write(&file.path, &intact).unwrap();
        fs::remove_file(&file.key).unwrap();
        assert_eq!(file.load(""), None, "sealed with another key");
    }
}
