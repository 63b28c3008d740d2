//! Reads the archives of a cluster from its bucket, and joins them with their packages.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::time::Duration;

use common::api::buckets::Bucket;
use common::assignment::PackageReference;
use futures_util::TryStreamExt as _;
use pacemaker_raft::thread::spawn_blocking;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::read::{BackupError, ClusterBackup, read_index};
use super::verified::VerifiedObjects;
use super::write::{head, package_file, tail};
use super::{BackupIndex, WHOLE_FORMAT};
use crate::auth::authority::Authority;
use crate::auth::sealing::Sealer;
use crate::data::bucket::{BucketStore, is_lost};
use crate::services::Content;
use crate::storage::s3_endpoint::parse_endpoint;

/// The longest silence of the bucket's server, and the time limit for repeating a request.
pub(super) const BUCKET_TIMEOUT: Duration = Duration::from_secs(60);

/// A backup whose secrets are open, so that the buckets in its state can be read.
#[derive(Debug)]
pub struct OpenedBackup<'a> {
    /// The backup.
    pub backup: &'a mut ClusterBackup,
    /// The cluster's certificate authority.
    pub authority: &'a Authority,
    /// The bucket in which the backup was found. It replaces the current bucket of the state, of which it may be a copy.
    pub bucket: Option<&'a Bucket>,
}

impl OpenedBackup<'_> {
    /// Returns a file with the backup and its packages: `archive` if that has them, or else a new file from `create`.
    /// Packages that the bucket has lost count as missing from then on.
    ///
    /// # Errors
    /// If the bucket or the disk fails.
    pub async fn complete(&mut self, archive: File, create: fn() -> io::Result<File>) -> io::Result<File> {
        if self.backup.index.format == WHOLE_FORMAT {
            return Ok(archive);
        }

        let mut file = create()?;
        let store = self.current_store()?;
        let index = BackupIndex { format: WHOLE_FORMAT, packages: BTreeSet::new(), ..self.backup.index.clone() };
        append(head(&index, self.backup.encoded.clone())?, &mut file).await?;

        for (object, package) in self.package_objects() {
            let start = file.stream_position()?;
            let copy = async { append(package_file(&package, store.read(&object, &package).await?)?, &mut file).await };
            match copy.await {
                Err(error) if is_lost(&error) => {
                    // Remove the part of the package that was already written.
                    file.set_len(start)?;
                    file.seek(SeekFrom::Start(start))?;
                    self.backup.missing.insert(package.digest);
                }
                copied => copied?,
            }
        }

        append(tail(&self.backup.missing)?, &mut file).await?;
        self.backup.index = index;
        Ok(file)
    }

    /// Reads the packages next to the archive, and returns the objects of the packages that are lost.
    pub(super) async fn verify_packages(&mut self, verified: &VerifiedObjects) -> io::Result<BTreeSet<String>> {
        let bucket = self.current_bucket();
        let store = self.current_store()?;
        let mut lost = BTreeSet::new();

        for (object, package) in self.package_objects() {
            let result = verified.verify(bucket, &object, store.verify(&object, &package)).await;
            match result {
                Err(error) if is_lost(&error) => {
                    lost.insert(object);
                    self.backup.missing.insert(package.digest);
                }
                result => result?,
            }
        }

        Ok(lost)
    }

    fn package_objects(&self) -> Vec<(String, PackageReference)> {
        let cluster = self.backup.cluster();
        let records = self.backup.state.state().packages();
        self.backup
            .index
            .packages
            .iter()
            .filter_map(|digest| {
                let package = PackageReference { digest: digest.clone(), size: records.get(digest)?.size };
                Some((self.backup.index.package_object(&cluster, digest), package))
            })
            .collect()
    }

    pub(super) fn sealer(&self) -> Sealer {
        Sealer::new(&self.authority.key_pem())
    }

    fn connect(&self, bucket: &Bucket) -> io::Result<BucketStore> {
        let mut store = BucketStore::connect(bucket, BUCKET_TIMEOUT)?;
        store.unlock(&self.sealer());
        Ok(store)
    }

    fn current_bucket(&self) -> u32 {
        self.backup.state.state().buckets().current.unwrap_or_default()
    }

    /// The bucket that has the archive.
    fn current_store(&self) -> io::Result<BucketStore> {
        match self.bucket {
            Some(bucket) => self.connect(bucket),
            None => self.store(self.current_bucket()),
        }
    }

    /// A bucket of the backup's state.
    pub(super) fn store(&self, number: u32) -> io::Result<BucketStore> {
        let buckets = self.backup.state.state().buckets();
        let recorded =
            buckets.known.get(&number).ok_or_else(|| io::Error::other("its bucket was removed from the cluster"))?;

        if let Some(replacement) = self.bucket {
            let has_same_address = replacement.url == recorded.url
                && replacement.endpoint.as_deref().map(parse_endpoint)
                    == recorded.endpoint.as_deref().map(parse_endpoint);
            if has_same_address || buckets.current == Some(number) {
                return self.connect(replacement);
            }
        }
        BucketStore::open(recorded, &self.sealer(), BUCKET_TIMEOUT)
    }
}

pub(super) async fn append(mut bytes: Content, file: &mut File) -> io::Result<()> {
    while let Some(chunk) = bytes.try_next().await? {
        file.write_all(&chunk)?;
    }
    Ok(())
}

/// Reads and checks an archive in a bucket.
pub(super) async fn read_archive(store: &BucketStore, object: &str) -> Result<ClusterBackup, BackupError> {
    let input = SyncIoBridge::new(StreamReader::new(store.bytes(object).await?));
    spawn_blocking(|| ClusterBackup::read(input, None)).await.map_err(io::Error::other)?
}

/// Reads only the beginning of an archive, which lists the packages next to it.
pub(super) async fn index_of(store: &BucketStore, object: &str) -> Result<BackupIndex, BackupError> {
    let input = SyncIoBridge::new(StreamReader::new(store.bytes(object).await?));
    let index = spawn_blocking(|| read_index(tar::Archive::new(input).entries()?.next()));
    index.await.map_err(io::Error::other)?
}
