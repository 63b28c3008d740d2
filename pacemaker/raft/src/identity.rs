//! The identity of this pacemaker in its Raft group, stored in `identity.json`.
//!
//! The first start writes the file after it has created the log. A directory with an identity but without a log has
//! lost its memory. Such a pacemaker must not vote again, so the directory is refused.

use std::path::{Path, PathBuf};
use std::{fs, io};

use host::sync_directory;
use serde::{Deserialize, Serialize};

/// The format of the data directory that this version of `pm` reads and writes.
const FORMAT_VERSION: u32 = 1;
const IDENTITY_FILE: &str = "identity.json";

/// The identity of this pacemaker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    format: u32,
    /// The pacemaker's member number in the Raft group. Numbers are never reused.
    pub member: u64,
    /// The key of the node on which it was created.
    pub node_key: String,
    /// Created with the log. A new log has another incarnation, so that a member that lost its disk is not mistaken
    /// for its former self.
    #[serde(default)]
    pub incarnation: String,
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// Another version of `pm` wrote the directory.
    #[error("the data directory {} has format {found}, but this version of pm reads format {FORMAT_VERSION}: \
         start the version that wrote it", path.display())]
    Format {
        /// The directory.
        path: PathBuf,
        /// The format that it has.
        found: u64,
    },
    /// The directory's identity cannot be read.
    #[error("{} is damaged: restore it from a backup", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: serde_json::Error,
    },
    /// The directory belongs to another member.
    #[error("the data directory {} belongs to member {found}, but this is member {expected}: \
         start member {found} with that directory, or give this member its own directory", path.display())]
    OtherMember {
        /// The directory.
        path: PathBuf,
        /// The member that it belongs to.
        found: u64,
        /// The number of this member.
        expected: u64,
    },
    /// The system provided no random numbers.
    #[error("could not get a random number")]
    Random(#[source] getrandom::Error),
    /// The directory belongs to a former member, but its log is missing.
    #[error("{} says that this pacemaker has voted before, but its log is missing: restore the data directory from a \
         backup, or remove this node from the cluster and let it join again with a new data directory", path.display())]
    LogMissing {
        /// The file.
        path: PathBuf,
    },
    /// The directory could not be read or written.
    #[error("could not use the data directory {}", path.display())]
    Io {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

impl Identity {
    /// Reads the identity, or creates one without writing it yet. Blocks.
    pub fn load(directory: &Path, member: u64, node_key: &str, has_log: bool) -> Result<Self, IdentityError> {
        let path = directory.join(IDENTITY_FILE);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Self {
                    format: FORMAT_VERSION,
                    member,
                    node_key: node_key.to_owned(),
                    incarnation: new_incarnation()?,
                });
            }
            Err(source) => return Err(IdentityError::Io { path, source }),
        };

        let damaged = |source| IdentityError::Damaged { path: path.clone(), source };
        let value: serde_json::Value = serde_json::from_slice(&text).map_err(damaged)?;
        if let Some(found) = value.get("format").and_then(serde_json::Value::as_u64)
            && found != u64::from(FORMAT_VERSION)
        {
            return Err(IdentityError::Format { path: directory.to_owned(), found });
        }

        let mut identity: Self = serde_json::from_value(value).map_err(damaged)?;
        if identity.member != member {
            return Err(IdentityError::OtherMember {
                path: directory.to_owned(),
                found: identity.member,
                expected: member,
            });
        }
        if !has_log {
            return Err(IdentityError::LogMissing { path });
        }

        if identity.incarnation.is_empty() {
            identity.incarnation = new_incarnation()?;
        }
        Ok(identity)
    }

    /// Writes the identity, once the log exists, and makes every name in the directory durable. Blocks.
    pub fn save(&self, directory: &Path) -> Result<(), IdentityError> {
        let write = || -> io::Result<()> {
            let text = serde_json::to_vec_pretty(self)?;
            // Starting must not need free space, because the disk may be full.
            if fs::read(directory.join(IDENTITY_FILE)).is_ok_and(|stored| stored == text) {
                return sync_directory(directory);
            }
            host::write_private(&directory.join(IDENTITY_FILE), &text)
        };
        write().map_err(|source| IdentityError::Io { path: directory.to_owned(), source })
    }
}

/// 128 random bits as hexadecimal.
pub fn random_id() -> Result<String, IdentityError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(IdentityError::Random)?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

/// 64 random bits as hexadecimal.
fn new_incarnation() -> Result<String, IdentityError> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(IdentityError::Random)?;
    Ok(format!("{:016x}", u64::from_be_bytes(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_is_kept_and_a_lost_log_is_noticed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();

        let created = Identity::load(path, 3, "key", false).unwrap();
        created.save(path).unwrap();

        assert_eq!(Identity::load(path, 3, "other", true).unwrap(), created);
        let error = Identity::load(path, 4, "key", true).unwrap_err();
        assert!(matches!(error, IdentityError::OtherMember { found: 3, .. }));
        let error = Identity::load(path, 3, "key", false).unwrap_err();
        assert!(matches!(error, IdentityError::LogMissing { .. }));
    }

    #[test]
    fn directory_of_another_format_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        fs::write(path.join(IDENTITY_FILE), r#"{"format": 7, "something": "else"}"#).unwrap();

        let error = Identity::load(path, 1, "key", true).unwrap_err();

        assert!(error.to_string().contains("format 7"), "{error}");
    }
}
