//! Reads whole backups, whether they are one object or several packs.

use std::io;

use common::api::buckets::ObjectContent;
use common::assignment::PackageReference;
use common::digest::Hasher;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use pacemaker_core::records::backups::{Backup, BackupLocation};

use super::packs::{self, PackedBackup};
use super::storage::read_object;
use crate::context::ClusterContext;
use crate::data::gzip::Trailer;
use crate::data::{BackupRunner, StoredObject};
use crate::services::Content;
use crate::storage::blobs::Packages;

impl BackupRunner {
    pub(crate) async fn read(&self, backup: &Backup) -> io::Result<Content> {
        read(&self.context, &self.packages, backup).await
    }

    /// Reads a whole object to learn its size and digest, because it will become a backup.
    pub(in crate::data) async fn adopt(&self, location: &BackupLocation) -> io::Result<StoredObject> {
        let BackupLocation::Bucket { number, key } = location else {
            return Err(io::Error::other("it is not in a bucket"));
        };
        let (mut bytes, trailer) = Trailer::of(self.open(*number)?.bytes(key).await?);

        let mut hasher = Hasher::default();
        let mut size = 0;
        while let Some(chunk) = bytes.next().await {
            let chunk = chunk?;
            hasher.update(&chunk);
            size += chunk.len() as u64;
        }

        let digest = hasher.finish();
        let mut stored = StoredObject {
            repeats: None,
            reading: None,
            packs: None,
            restored_size: Some(trailer.unpacked_size(size)),
            content: PackageReference { digest, size },
            location: location.clone(),
        };
        if ObjectContent::of(key) == Some(ObjectContent::Pack) {
            packs::adopt(self, *number, key, &mut stored).await?;
        }
        Ok(stored)
    }
}

/// Reads a backup from where it is stored. The files in packs become an uncompressed tar archive.
pub(crate) async fn read(context: &ClusterContext, packages: &Packages, backup: &Backup) -> io::Result<Content> {
    let Some(packed) = PackedBackup::of(context, packages, backup) else {
        return read_object(context, packages, &backup.content, &backup.place).await;
    };

    // If the catalog cannot be read, a download gets the reason instead of a response that breaks off.
    let mut archive = packed.archive(|_| true);
    let first_chunk = archive.try_next().await?;
    Ok(stream::iter(first_chunk.map(Ok)).chain(archive).boxed())
}
