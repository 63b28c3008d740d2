//! Reads backups of a cluster from its bucket, with nothing but the bucket's key.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::time::Duration;

use common::api::buckets::Bucket;
use common::assignment::PackageReference;
use common::digest::Digest;
use common::time::Timestamp;
use futures_util::TryStreamExt as _;
use pacemaker_raft::thread::spawn_blocking;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::read::{BackupError, ClusterBackup, read_index};
use super::write::{head, package_file, tail};
use super::{BackupIndex, WHOLE_FORMAT, archive_object, folder, is_archive, package_object};
use crate::auth::authority::Authority;
use crate::auth::sealing::Sealer;
use crate::data::bucket::{BucketStore, is_lost};
use crate::services::Content;
use crate::storage::s3_endpoint::parse_endpoint;

/// The longest silence of the bucket's server, and the time limit for repeating a request.
const BUCKET_TIMEOUT: Duration = Duration::from_secs(60);

/// The backups of one cluster in a bucket.
#[derive(Debug)]
pub struct ClusterFolder {
    store: BucketStore,
    cluster: String,
}

impl ClusterFolder {
    /// Opens the folder, without connecting yet.
    ///
    /// # Errors
    /// If the bucket's address or key is malformed.
    pub fn open(bucket: &Bucket, cluster: &str) -> io::Result<Self> {
        bucket.check().map_err(io::Error::other)?;
        Ok(Self { store: BucketStore::connect(bucket, BUCKET_TIMEOUT)?, cluster: cluster.to_owned() })
    }

    /// The names of the archives, newest first.
    ///
    /// # Errors
    /// If the bucket cannot be listed.
    pub async fn archives(&self) -> io::Result<Vec<String>> {
        let objects = self.store.list(&folder(&self.cluster)).await?;
        let names: BTreeSet<String> =
            objects.into_iter().map(|object| object.object).filter(|name| is_archive(name)).collect();
        Ok(names.into_iter().rev().collect())
    }

    /// The name of the archive that was made at a time.
    pub fn archive_of(&self, at: Timestamp) -> String {
        archive_object(&self.cluster, at)
    }

    /// Downloads an archive to the end of a file.
    ///
    /// # Errors
    /// If the bucket or the disk fails.
    pub async fn download(&self, archive: &str, file: &mut File) -> io::Result<()> {
        append(self.store.bytes(archive).await?, file).await
    }
}

/// A backup whose secrets are open, so that the buckets in its state can be read.
#[derive(Debug)]
pub struct OpenedBackup<'a> {
    /// The backup.
    pub backup: &'a mut ClusterBackup,
    /// The cluster's certificate authority.
    pub authority: &'a Authority,
    /// An address and a key that replace the address and key in the backup's state for the same bucket.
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
    pub(super) async fn verify_packages(&mut self) -> io::Result<BTreeSet<String>> {
        let store = self.current_store()?;
        let mut lost = BTreeSet::new();

        for (object, package) in self.package_objects() {
            match store.verify(&object, &package).await {
                Err(error) if is_lost(&error) => {
                    lost.insert(object);
                    self.backup.missing.insert(package.digest);
                }
                verified => verified?,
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
                Some((package_object(&cluster, digest), package))
            })
            .collect()
    }

    pub(super) fn sealer(&self) -> Sealer {
        Sealer::new(&self.authority.key_pem())
    }

    /// The bucket that has the archive.
    fn current_store(&self) -> io::Result<BucketStore> {
        match self.bucket {
            Some(bucket) => BucketStore::connect(bucket, BUCKET_TIMEOUT),
            None => self.store(self.backup.state.state().buckets().current.unwrap_or_default()),
        }
    }

    /// A bucket of the backup's state.
    pub(super) fn store(&self, number: u32) -> io::Result<BucketStore> {
        let buckets = self.backup.state.state().buckets();
        let recorded =
            buckets.known.get(&number).ok_or_else(|| io::Error::other("its bucket was removed from the cluster"))?;

        if let Some(replacement) = self.bucket
            && replacement.url == recorded.url
            && replacement.endpoint.as_deref().map(parse_endpoint) == recorded.endpoint.as_deref().map(parse_endpoint)
        {
            return BucketStore::connect(replacement, BUCKET_TIMEOUT);
        }
        BucketStore::open(recorded, &self.sealer(), BUCKET_TIMEOUT)
    }
}

async fn append(mut bytes: Content, file: &mut File) -> io::Result<()> {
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

/// The packages that must be stored next to an archive. Reads only the beginning of the archive.
pub(super) async fn packages_of(store: &BucketStore, object: &str) -> Result<BTreeSet<Digest>, BackupError> {
    let input = SyncIoBridge::new(StreamReader::new(store.bytes(object).await?));
    let index = spawn_blocking(|| read_index(tar::Archive::new(input).entries()?.next()));
    Ok(index.await.map_err(io::Error::other)??.packages)
}
