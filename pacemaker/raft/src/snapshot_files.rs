//! Snapshots as files: either complete and checked, or missing.
//!
//! ```text
//! "PMSNAP" | version byte | SHA-256 of the rest | zstd( named MessagePack of the image )
//! ```
//! A file is written under a temporary name, flushed and renamed, and its directory is flushed. The two newest
//! snapshots are kept, and so is the log behind the older one. So if the newest is damaged, this costs time, but never
//! data.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use common::id::Generation;
use common::time::Timestamp;
use host::{free_bytes, sync_directory};
use pacemaker_core::State;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::peer::StoredLogId;
use crate::replica::ReplicaState;

#[cfg(test)]
use crate::simulation::snapshots::SimulatedSnapshots;
use crate::types::{SnapshotBytes, SnapshotMeta, StoredMembers, StoredMembership, damaged};

/// The first bytes of every snapshot file.
const MAGIC: &[u8; 6] = b"PMSNAP";
/// The version of the image's layout that this version of `pm` writes.
const FORMAT_VERSION: u8 = 1;
/// The size of what precedes the compressed image: magic, version, SHA-256.
pub(super) const HEADER_BYTES: usize = MAGIC.len() + 1 + 32;
/// How many snapshots to keep. If the newest turns out to be damaged, the one before it is used.
const SNAPSHOTS_KEPT: usize = 2;
/// zstd's fastest regular level, because the machine does other things at the same time.
const COMPRESSION_LEVEL: i32 = 1;
const SNAPSHOT_SUFFIX: &str = ".snapshot";
const TEMPORARY_FILE: &str = "writing.tmp";

/// The content of a snapshot.
#[derive(Debug)]
pub(crate) struct Image {
    /// The last log entry in it, and the members of the group.
    pub(crate) meta: SnapshotMeta,
    /// The state, with its time.
    pub(crate) replica: ReplicaState,
    /// The numbers of members that were removed from the group.
    pub(crate) former: BTreeSet<u64>,
}

/// An image to be written.
#[derive(Serialize)]
struct ImageToWrite<'a> {
    last: Option<StoredLogId>,
    members_at: Option<StoredLogId>,
    members: StoredMembers,
    now: Timestamp,
    state: &'a State,
    former: &'a BTreeSet<u64>,
}

/// An image that was read.
#[derive(Deserialize)]
struct ReadImage {
    last: Option<StoredLogId>,
    members_at: Option<StoredLogId>,
    members: StoredMembers,
    now: Timestamp,
    state: State,
    #[serde(default)]
    former: BTreeSet<u64>,
}

impl Image {
    /// Encodes the image as the bytes of a file.
    pub(crate) fn encode(&self) -> io::Result<SnapshotBytes> {
        let membership = &self.meta.last_membership;

        let mut bytes = vec![0; HEADER_BYTES];
        let mut compressor = zstd::Encoder::new(&mut bytes, COMPRESSION_LEVEL)?;
        let image = ImageToWrite {
            last: self.meta.last_log_id.map(Into::into),
            members_at: membership.log_id().map(Into::into),
            members: membership.membership().into(),
            now: self.replica.now,
            state: &self.replica.state,
            former: &self.former,
        };
        crate::encoding::write_named(&image, &mut compressor)?;
        compressor.finish()?;

        let check = Sha256::digest(&bytes[HEADER_BYTES..]);
        bytes[..MAGIC.len()].copy_from_slice(MAGIC);
        bytes[MAGIC.len()] = FORMAT_VERSION;
        bytes[MAGIC.len() + 1..HEADER_BYTES].copy_from_slice(&check);
        Ok(bytes.into())
    }

    /// Decodes the bytes of a file.
    pub(crate) fn decode(bytes: &[u8]) -> io::Result<Self> {
        let Some((header, body)) = bytes.split_at_checked(HEADER_BYTES) else {
            return Err(damaged("the snapshot is cut off"));
        };
        let (magic, rest) = header.split_at(MAGIC.len());
        let (version, check) = rest.split_at(1);
        if magic != MAGIC {
            return Err(damaged("the file is not a snapshot"));
        }
        if version != [FORMAT_VERSION] {
            return Err(damaged(format!(
                "the snapshot has format {}, but this version of pm reads format {FORMAT_VERSION}",
                version[0]
            )));
        }
        if Sha256::digest(body)[..] != *check {
            return Err(damaged("the checksum of the snapshot does not match its content"));
        }

        // From a slice, as for log entries: another kind of reader would compile the decoder of every record again.
        let content = zstd::decode_all(body).map_err(damaged)?;
        let decoded: ReadImage = rmp_serde::from_slice(&content).map_err(damaged)?;
        Ok(Self {
            meta: SnapshotMeta {
                last_log_id: decoded.last.map(Into::into),
                last_membership: StoredMembership::new(
                    decoded.members_at.map(Into::into),
                    decoded.members.membership()?,
                ),
            },
            replica: ReplicaState { state: decoded.state, now: decoded.now },
            former: decoded.former,
        })
    }
}

/// The directory of snapshots.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFiles {
    storage: SnapshotStorage,
}

impl SnapshotFiles {
    /// Opens the directory, or creates it if there is none.
    pub(crate) fn open(directory: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&directory)?;
        Ok(Self { storage: SnapshotStorage::Directory(directory) })
    }

    /// The snapshots on the disk of a simulated machine.
    #[cfg(test)]
    pub(crate) fn simulated(snapshots: SimulatedSnapshots) -> Self {
        Self { storage: SnapshotStorage::Simulated(snapshots) }
    }

    /// Writes a snapshot that includes `last`, and removes the snapshots that are no longer needed. Blocks.
    pub(crate) fn write(&self, last: Generation, bytes: &[u8]) -> io::Result<()> {
        let name = format!("{:020}{SNAPSHOT_SUFFIX}", last.0);
        self.storage.write(&name, bytes)?;
        for path in self.newest_first()?.into_iter().skip(SNAPSHOTS_KEPT) {
            self.storage.remove(&path)?;
        }
        Ok(())
    }

    /// The newest valid snapshot. Blocks.
    pub(crate) fn newest(&self) -> io::Result<Option<(SnapshotBytes, Image)>> {
        let mut unreadable = None;
        for path in self.newest_first()? {
            let read = self.storage.read(&path).inspect_err(|error| {
                unreadable = Some(io::Error::new(error.kind(), error.to_string()));
            });
            match read.and_then(|bytes| Ok((Image::decode(&bytes)?, bytes))) {
                Ok((image, bytes)) => return Ok(Some((bytes.into(), image))),
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "could not use a snapshot: trying an older one");
                }
            }
        }

        // A file that could not be read may be intact, so nothing may be decided without it.
        match unreadable {
            Some(error) => Err(error),
            None => Ok(None),
        }
    }

    fn newest_first(&self) -> io::Result<Vec<PathBuf>> {
        let mut paths = self.storage.list()?;
        paths.retain(|path| path.to_string_lossy().ends_with(SNAPSHOT_SUFFIX));
        paths.sort_unstable();
        paths.reverse();
        Ok(paths)
    }
}

/// Where the files are stored.
#[derive(Clone, Debug)]
enum SnapshotStorage {
    Directory(PathBuf),
    #[cfg(test)]
    Simulated(SimulatedSnapshots),
}

impl SnapshotStorage {
    /// Writes a file: it is either complete and on disk, or missing and takes up no room. Does not even start if the
    /// file would fill the disk, which everything else needs, too.
    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Directory(directory) => {
                if free_bytes(directory).is_some_and(|free| free <= bytes.len() as u64) {
                    return Err(io::ErrorKind::StorageFull.into());
                }

                let temporary = directory.join(TEMPORARY_FILE);
                if let Err(error) = write_flushed(&temporary, bytes) {
                    if let Err(error) = fs::remove_file(&temporary) {
                        tracing::debug!(%error, "could not remove an incomplete snapshot");
                    }
                    return Err(error);
                }

                fs::rename(&temporary, directory.join(name))?;
                sync_directory(directory)
            }
            #[cfg(test)]
            Self::Simulated(snapshots) => snapshots.write(name, bytes),
        }
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        match self {
            Self::Directory(_) => fs::read(path),
            #[cfg(test)]
            Self::Simulated(snapshots) => snapshots.read(path),
        }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        match self {
            Self::Directory(_) => fs::remove_file(path),
            #[cfg(test)]
            Self::Simulated(snapshots) => snapshots.remove(path),
        }
    }

    fn list(&self) -> io::Result<Vec<PathBuf>> {
        match self {
            Self::Directory(directory) => fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect(),
            #[cfg(test)]
            Self::Simulated(snapshots) => Ok(snapshots.list()),
        }
    }
}

fn write_flushed(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrupt_snapshot_falls_back_to_the_previous_one() {
        let directory = tempfile::tempdir().unwrap();
        let files = SnapshotFiles::open(directory.path().to_owned()).unwrap();
        let image = |now| Image {
            meta: SnapshotMeta::default(),
            replica: ReplicaState { state: State::default(), now: Timestamp(now) },
            former: BTreeSet::from([7]),
        };

        for index in 1..=3 {
            let bytes = image(index).encode().unwrap();
            files.write(Generation(index), &bytes).unwrap();
        }

        assert_eq!(files.newest_first().unwrap().len(), SNAPSHOTS_KEPT);
        let (_, newest) = files.newest().unwrap().unwrap();
        assert_eq!(newest.replica.now, Timestamp(3));

        let path = &files.newest_first().unwrap()[0];
        let mut bytes = fs::read(path).unwrap();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        fs::write(path, bytes).unwrap();
        let (_, previous) = files.newest().unwrap().unwrap();
        assert_eq!(previous.replica.now, Timestamp(2));

        // Like a file with a lost sector, a directory in its place cannot be read at all.
        fs::remove_file(path).unwrap();
        fs::create_dir(path).unwrap();
        let (_, previous) = files.newest().unwrap().unwrap();
        assert_eq!(previous.replica.now, Timestamp(2));
        fs::remove_file(&files.newest_first().unwrap()[1]).unwrap();
        assert!(files.newest().is_err(), "it may have been whole");
    }
}
