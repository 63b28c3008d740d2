//! A bucket in S3 or a compatible store, in which backups are kept.
//!
//! All objects pass through [`BucketStore`]. It encrypts and decrypts those whose names end with `.age`, so its callers
//! only see the content, and old objects stay readable next to encrypted ones.
//!
//! Small requests have a short time limit. A large transfer has none, so a small request checks the bucket while it waits.

mod clients;
mod encryption;
mod errors;
mod upload;

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use common::api::buckets::{self, ENCRYPTED_SUFFIX, UnknownBackup};
use common::assignment::PackageReference;
use common::digest::Hasher;
use common::secret::Secret;
use common::time::Timestamp;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectMeta, ObjectStore as _, ObjectStoreExt as _};
use pacemaker_core::records::backups::Bucket;
use tokio::runtime::Handle;

use self::clients::{Clients, RequestKind, SMALL_TIMEOUT};
pub(crate) use self::encryption::BucketKey;
use self::errors::{io_error, refusal_code};
use crate::auth::sealing::Sealer;
use crate::context::ClusterContext;
use crate::data::seekable::{ReadSeek, SeekableStream};

/// The name under which a bucket's secret key is sealed.
pub(crate) const BUCKET_SEAL_NAME: &str = "PM_BUCKET";
/// How long reading one backup may take.
pub(crate) const TOTAL_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
/// The time limit for repeating a request while a person waits for the result.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The object with which a bucket is tested.
pub(super) const PROBE_OBJECT: &str = "paasmaker-was-here";

/// An open bucket.
#[derive(Debug)]
pub(crate) struct BucketStore {
    clients: Clients,
    prefix: Path,
    /// The command that gives the cluster another key for this bucket. None outside a cluster.
    rekey_command: Option<String>,
    /// None outside a cluster, until a passphrase has opened the key.
    key: Option<BucketKey>,
    /// True if new objects must be encrypted.
    encrypts: bool,
}

impl BucketStore {
    /// Opens a bucket of the cluster's state. Each request may take up to `timeout`, including its repetitions.
    pub(crate) fn open(bucket: &Bucket, sealer: &Sealer, timeout: Duration) -> io::Result<Self> {
        let secret = sealer.open(BUCKET_SEAL_NAME, &bucket.secret.0).map_err(io::Error::other)?;
        let access = buckets::Bucket {
            url: bucket.url.clone(),
            endpoint: bucket.endpoint.clone(),
            region: bucket.region.clone(),
            access_key: bucket.access_key.clone(),
            secret: Secret::new(secret),
        };

        let mut store = Self::connect(&access, timeout)?;
        store.rekey_command = Some(rekey_command(bucket));
        store.unlock(sealer);
        Ok(store)
    }

    /// Makes the store encrypt all new objects.
    pub(super) fn encrypting(self) -> Self {
        Self { encrypts: true, ..self }
    }

    /// Lets the store decrypt the objects of the sealer's cluster.
    pub(super) fn unlock(&mut self, sealer: &Sealer) {
        self.key = Some(BucketKey::of(sealer));
    }

    /// Like `open`, for a bucket whose secret key is not sealed.
    pub(super) fn connect(bucket: &buckets::Bucket, timeout: Duration) -> io::Result<Self> {
        let location = bucket
            .url
            .strip_prefix("s3://")
            .filter(|location| !location.is_empty())
            .ok_or_else(|| io::Error::other("its URL does not have the form `s3://BUCKET/PREFIX`"))?;
        let (name, prefix) = location.split_once('/').unwrap_or((location, ""));

        let clients = Clients::new(bucket, name, timeout)?;
        Ok(Self { clients, prefix: Path::from(prefix), rekey_command: None, key: None, encrypts: false })
    }

    /// The client for small requests.
    fn small(&self) -> io::Result<AmazonS3> {
        self.clients.get(RequestKind::Small)
    }

    /// Waits for a step of a large transfer, unless the bucket stops answering small requests.
    async fn while_responding<T>(&self, step: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        let checking = async {
            loop {
                host::delay(SMALL_TIMEOUT.get()).await;
                if let Err(error) = self.written(PROBE_OBJECT).await {
                    return error;
                }
            }
        };

        tokio::select! {
            outcome = step => outcome.map_err(|error| self.io_error(&error)),
            error = Box::pin(checking) => Err(error),
        }
    }

    /// Converts the error of a request. A refused key gets a short message with its remedy.
    fn io_error(&self, error: &object_store::Error) -> io::Error {
        // The upload that has failed in this way cannot be repeated here, but its next attempt will have checksums.
        self.clients.learn_from(error);
        let Some(code) = refusal_code(error) else {
            return io_error(error);
        };

        let advice = match &self.rekey_command {
            Some(command) => format!("set another with {command}"),
            None => "check its name, its secret and its rights".to_owned(),
        };
        io::Error::other(format!("the bucket has refused the access key ({code}): {advice}"))
    }

    fn object_path(&self, key: &str) -> Path {
        self.prefix.parts().chain(Path::from(key).parts()).collect()
    }

    /// Writes an object, reads it and deletes it. Returns true if the bucket keeps deleted objects as old versions.
    pub(crate) async fn probe(&self) -> io::Result<bool> {
        let path = self.object_path(PROBE_OBJECT);
        self.put_sealed(PROBE_OBJECT, b"?".to_vec()).await?;
        // Cloudflare's R2 has no versions, but names a version in its response to a write. So ask a read.
        let metadata = self.small()?.get(&path).await.map_err(|error| self.io_error(&error))?.meta;
        self.small()?.delete(&path).await.map_err(|error| self.io_error(&error))?;
        Ok(metadata.version.is_some_and(|version| version != "null"))
    }

    /// Creates or replaces a small object that is already sealed or locked, and is not encrypted again.
    pub(crate) async fn put_sealed(&self, key: &str, bytes: Vec<u8>) -> io::Result<()> {
        let size = bytes.len() as u64;
        self.put_small(key, bytes.into()).await?;
        self.check_stored(key, size).await
    }

    /// An object of `put_sealed`; none if it does not exist. If the key may not list the bucket, a missing object is
    /// "denied".
    pub(super) async fn sealed(&self, key: &str) -> io::Result<Option<Bytes>> {
        use object_store::Error::{NotFound, PermissionDenied};
        let response = match self.small()?.get(&self.object_path(key)).await {
            Err(NotFound { .. } | PermissionDenied { .. }) => return Ok(None),
            response => response.map_err(|error| self.io_error(&error))?,
        };
        response.bytes().await.map(Some).map_err(|error| self.io_error(&error))
    }

    /// The text that `write` expects at the end of a name.
    pub(crate) const fn suffix(&self) -> &'static str {
        if self.encrypts { ENCRYPTED_SUFFIX } else { "" }
    }

    /// The key for an object; none if its name says that it is not encrypted.
    fn key_for(&self, object: &str) -> io::Result<Option<&BucketKey>> {
        if !object.ends_with(ENCRYPTED_SUFFIX) {
            return Ok(None);
        }
        let key = self.key.as_ref().ok_or_else(|| io::Error::other(format!("`{object}` is encrypted")))?;
        Ok(Some(key))
    }

    /// The bytes of an object. If they differ from what was written, the stream ends with an error.
    pub(crate) async fn read(
        &self,
        key: &str,
        content: &PackageReference,
    ) -> io::Result<BoxStream<'static, io::Result<Bytes>>> {
        let bytes = self.bytes(key).await?;
        let digest = content.digest.clone();

        let checked = stream::try_unfold((bytes, Hasher::default()), move |(mut bytes, mut hasher)| {
            let digest = digest.clone();
            async move {
                match bytes.next().await {
                    Some(chunk) => {
                        let chunk = chunk?;
                        hasher.update(&chunk);
                        Ok(Some((chunk, (bytes, hasher))))
                    }
                    None if hasher.finish() == digest => Ok(None),
                    None => Err(io::Error::new(io::ErrorKind::InvalidData, "the backup is damaged in its bucket")),
                }
            }
        });
        Ok(checked.boxed())
    }

    /// Deletes objects; an object that is already gone is not an error.
    pub(crate) async fn delete(&self, keys: &BTreeSet<String>) -> io::Result<()> {
        for key in keys {
            match self.small()?.delete(&self.object_path(key)).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.io_error(&error)),
            }
        }
        Ok(())
    }

    /// When an object was written; none if it does not exist.
    pub(crate) async fn written(&self, key: &str) -> io::Result<Option<Timestamp>> {
        Ok(self.metadata(key).await?.as_ref().map(time_of))
    }

    /// None if the object does not exist. If the key may not list the bucket, a missing object is "denied".
    async fn metadata(&self, key: &str) -> io::Result<Option<ObjectMeta>> {
        use object_store::Error::{NotFound, PermissionDenied};
        match self.small()?.head(&self.object_path(key)).await {
            Ok(metadata) => Ok(Some(metadata)),
            Err(NotFound { .. } | PermissionDenied { .. }) => Ok(None),
            Err(error) => Err(self.io_error(&error)),
        }
    }

    /// The content of an object, without comparing it to a digest.
    pub(crate) async fn bytes(&self, key: &str) -> io::Result<BoxStream<'static, io::Result<Bytes>>> {
        let client = self.clients.get(RequestKind::Stream)?;
        let response = self.while_responding(client.get(&self.object_path(key))).await?;
        let bytes = response.into_stream().map_err(|error| io_error(&error)).boxed();

        match self.key_for(key)? {
            Some(key) => key.decrypt(bytes).await,
            None => Ok(bytes),
        }
    }

    /// The content of an object, of which only the parts that are read are downloaded. Blocks, and so does the reader.
    pub(super) fn open_seekable(&self, key: &str) -> io::Result<Box<dyn ReadSeek>> {
        let path = self.object_path(key);
        let size = Handle::current().block_on(self.small()?.head(&path)).map_err(|error| self.io_error(&error))?.size;

        let bucket = self.clients.get(RequestKind::Stream)?;
        let object = SeekableStream::new(size, move |offset| {
            let bucket = bucket.clone();
            let path = path.clone();
            let options = GetOptions { range: Some(GetRange::Offset(offset)), ..GetOptions::default() };
            async move {
                let response = bucket.get_opts(&path, options).await.map_err(|error| io_error(&error))?;
                Ok(response.into_stream().map_err(|error| io_error(&error)).boxed())
            }
            .boxed()
        });

        match self.key_for(key)? {
            Some(key) => Ok(Box::new(key.decrypt_seekable(object)?)),
            None => Ok(Box::new(object)),
        }
    }

    /// The cluster's objects that are not among the known keys. `known_keys` is called after the listing, because a
    /// backup is recorded after its object was written.
    pub(crate) async fn unknown_objects(
        &self,
        cluster: &str,
        known_keys: impl FnOnce() -> BTreeSet<String>,
    ) -> io::Result<Vec<UnknownBackup>> {
        let mut objects = self.list(cluster).await?;
        let known_paths: BTreeSet<Path> = known_keys().iter().map(|key| self.object_path(key)).collect();
        objects.retain(|object| !known_paths.contains(&self.object_path(&object.object)));
        Ok(objects)
    }

    /// The objects below a folder.
    pub(super) async fn list(&self, folder: &str) -> io::Result<Vec<UnknownBackup>> {
        let listing = self.small()?.list(Some(&self.object_path(folder)));
        let objects: Vec<_> = listing.try_collect().await.map_err(|error| self.io_error(&error))?;

        let views = objects.iter().filter_map(|object| {
            let key = object.location.prefix_match(&self.prefix)?;
            Some(UnknownBackup { object: key.collect::<Path>().to_string(), at: time_of(object), size: object.size })
        });
        Ok(views.collect())
    }

    /// Reads a whole object, and fails unless it has the bytes that were written.
    pub(super) async fn verify(&self, key: &str, content: &PackageReference) -> io::Result<()> {
        self.read(key, content).await?.try_for_each(async |_| Ok(())).await
    }
}

/// Opens a bucket of the cluster's state by its number.
pub(super) fn open_known(context: &ClusterContext, number: u32) -> io::Result<BucketStore> {
    let (bucket, is_encrypted) = context.read(|state| {
        let buckets = state.buckets();
        (buckets.known.get(&number).cloned(), buckets.is_encrypted)
    });
    let bucket = bucket.ok_or_else(|| io::Error::other("its bucket was removed from the cluster"))?;

    let store = BucketStore::open(&bucket, &context.sealer, TOTAL_TIMEOUT)?;
    Ok(if is_encrypted { store.encrypting() } else { store })
}

/// True if a read has failed because the object is missing or damaged, so that another attempt would fail too.
pub(super) fn is_lost(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData)
}

fn time_of(object: &ObjectMeta) -> Timestamp {
    let written = object.last_modified.timestamp_millis();
    Timestamp(u64::try_from(written).unwrap_or_default())
}

fn rekey_command(bucket: &Bucket) -> String {
    let url = &bucket.url;
    let endpoint = bucket.endpoint.as_ref().map(|endpoint| format!(" --endpoint {endpoint}")).unwrap_or_default();
    let region = bucket.region.as_ref().map(|region| format!(" --region {region}")).unwrap_or_default();
    let option = endpoint + &region;
    format!("`pm cluster bucket {url}{option} --access-key NAME`")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message_for(code: &str) -> String {
        let sealer = Sealer::new("cluster");
        let bucket = Bucket {
            url: "s3://backups/cluster".to_owned(),
            endpoint: Some("https://s3.example.com".to_owned()),
            region: None,
            access_key: "key".to_owned(),
            secret: sealer.seal(BUCKET_SEAL_NAME, "secret"),
            keeps_versions: false,
        };
        let store = BucketStore::open(&bucket, &sealer, SHORT_TIMEOUT).unwrap();

        let source = format!("Error performing POST: 403 Forbidden: <Error><Code>{code}</Code></Error>").into();
        store.io_error(&object_store::Error::PermissionDenied { path: "1.gz".to_owned(), source }).to_string()
    }

    /// F15
    #[test]
    fn refused_key_names_the_command_that_sets_another() {
        assert_eq!(
            message_for("InvalidAccessKeyId"),
            "the bucket has refused the access key (InvalidAccessKeyId): set another with \
             `pm cluster bucket s3://backups/cluster --endpoint https://s3.example.com --access-key NAME`"
        );
    }

    #[test]
    fn wrong_clock_is_not_blamed_on_the_key() {
        assert!(!message_for("RequestTimeTooSkewed").contains("access key"));
    }
}
