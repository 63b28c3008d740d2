//! Uploads an object in one request or in parts, and checks that all of it has arrived.

use std::io;

use bytes::Bytes;
use common::assignment::PackageReference;
use common::digest::Hasher;
use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;
use object_store::{ObjectStoreExt as _, PutPayload, WriteMultipart};

use super::BucketStore;
use super::clients::{RequestKind, SMALL_TIMEOUT};
use super::encryption::{BucketKey, Encryption};

/// The largest object that is sent as a small request. A line of 300 kbit/s sends it within that time limit.
const SMALL_BYTES: u64 = 1 << 20;
/// An upload has at most 10,000 parts.
const PART_BYTES: usize = 32 << 20;
/// Parts that are sent at once; each is kept in memory.
const PARTS_AT_ONCE: usize = 2;

/// The bytes of an object as they are stored.
struct Outgoing {
    content: BoxStream<'static, io::Result<Bytes>>,
    encryption: Option<Encryption>,
    has_ended: bool,
    hasher: Hasher,
    content_size: u64,
    stored_size: u64,
}

impl Outgoing {
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        if self.has_ended {
            return Ok(None);
        }

        let stored = if let Some(chunk) = self.content.try_next().await? {
            self.hasher.update(&chunk);
            self.content_size += chunk.len() as u64;
            match &mut self.encryption {
                Some(encryption) => encryption.push(&chunk)?,
                None => chunk,
            }
        } else {
            self.has_ended = true;
            self.encryption.take().map(Encryption::finish).transpose()?.unwrap_or_default()
        };
        self.stored_size += stored.len() as u64;
        Ok(Some(stored))
    }
}

impl BucketStore {
    /// Uploads a stream as it arrives. Returns the digest and the size of the content, without encryption.
    pub(crate) async fn write(
        &self,
        key: &str,
        content: BoxStream<'static, io::Result<Bytes>>,
    ) -> io::Result<PackageReference> {
        if !key.ends_with(self.suffix()) {
            return Err(io::Error::other(format!("`{key}` would be readable in an encrypted bucket")));
        }
        let encryption = self.key_for(key)?.map(BucketKey::encrypt).transpose()?;
        let mut object = Outgoing {
            content,
            encryption,
            has_ended: false,
            hasher: Hasher::default(),
            content_size: 0,
            stored_size: 0,
        };

        let mut beginning = Vec::new();
        while object.stored_size <= SMALL_BYTES
            && let Some(chunk) = object.next().await?
        {
            beginning.push(chunk);
        }
        if object.has_ended {
            self.put_small(key, beginning.into_iter().collect()).await?;
        } else {
            self.put_in_parts(key, beginning, &mut object).await?;
        }

        if let Err(error) = self.check_stored(key, object.stored_size).await {
            // A later restore must not take the object for a backup. If this fails too, its checksum gives it away.
            self.delete(&[key.to_owned()].into()).await.ok();
            return Err(error);
        }
        Ok(PackageReference { digest: object.hasher.finish(), size: object.content_size })
    }

    pub(super) async fn put_small(&self, key: &str, payload: PutPayload) -> io::Result<()> {
        let path = self.object_path(key);
        let mut outcome = self.clients.get(RequestKind::SmallUpload)?.put(&path, payload.clone()).await;
        if outcome.as_ref().is_err_and(|error| self.clients.learn_from(error)) {
            outcome = self.clients.get(RequestKind::SmallUpload)?.put(&path, payload).await;
        }
        outcome.map(drop).map_err(|error| self.io_error(&error))
    }

    async fn put_in_parts(&self, key: &str, beginning: Vec<Bytes>, rest: &mut Outgoing) -> io::Result<()> {
        let client = self.clients.get(RequestKind::Stream)?;
        let upload = self.while_responding(client.put_multipart(&self.object_path(key))).await?;
        let mut upload = WriteMultipart::new_with_chunk_size(upload, PART_BYTES);
        for chunk in beginning {
            upload.put(chunk);
        }

        let sending = async {
            while let Some(chunk) = rest.next().await? {
                upload.put(chunk);
                self.while_responding(upload.wait_for_capacity(PARTS_AT_ONCE)).await?;
            }
            io::Result::Ok(())
        };
        let Err(error) = sending.await else {
            return self.while_responding(upload.finish()).await.map(drop);
        };

        if !matches!(tokio::time::timeout(SMALL_TIMEOUT.get(), upload.abort()).await, Ok(Ok(()))) {
            tracing::warn!(key, "could not abort the upload of a backup: a part of it stays in the bucket");
        }
        Err(error)
    }

    /// Fails if the bucket has acknowledged an object, but stores another number of bytes.
    pub(super) async fn check_stored(&self, key: &str, size: u64) -> io::Result<()> {
        match self.metadata(key).await? {
            Some(stored) if stored.size != size => Err(io::Error::other(format!(
                "the bucket has damaged an object: it has stored {} of its {size} bytes",
                stored.size
            ))),
            // Some stores only show a new object after a moment.
            Some(_) | None => Ok(()),
        }
    }
}
