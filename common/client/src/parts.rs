//! Uploads a package that consists of parts. Only the parts that the cluster lacks are sent.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use common::api::packages;
use common::assignment::PackageReference;
use common::digest::Digest;
use common::parts::PartList;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use crate::Client;
use crate::error::Error;

/// The parts that are uploaded at once. Each waits for the disks of a majority, which others should not wait for.
const UPLOADS_AT_ONCE: usize = 4;

/// How often missing parts are uploaded. A part that was there at first may have been deleted meanwhile.
const ROUNDS_MAX: u32 = 3;

impl Client {
    /// Stores a package if the cluster has all its parts, and otherwise returns the missing ones.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn store_parts(&self, list: &PartList) -> Result<Vec<Digest>, Error> {
        Ok(self.change(&packages::STORE_PARTS, (), list, None).await?.missing)
    }

    /// Uploads the missing parts from `directory`, where each is named after its digest, and stores the package.
    ///
    /// Calls `progress` regularly with the number of bytes that the store has or that have been sent.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn upload_parts(
        &self,
        list: &PartList,
        directory: &Path,
        progress: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<(), Error> {
        let package = list.reference();
        for _ in 0..=ROUNDS_MAX {
            let missing = self.store_parts(list).await?;
            if missing.is_empty() {
                return Ok(());
            }

            let parts: Vec<PackageReference> =
                list.parts.iter().filter(|part| missing.contains(&part.digest)).cloned().collect();
            let done = AtomicU64::new(package.size - parts.iter().map(|part| part.size).sum::<u64>());
            let add_progress = |bytes| progress(done.fetch_add(bytes, Ordering::Relaxed) + bytes);
            stream::iter(parts)
                .map(|part| self.upload_one_of_parts(part, directory, &add_progress))
                .buffer_unordered(UPLOADS_AT_ONCE)
                .try_collect::<()>()
                .await?;
        }

        Err(Error::UploadStuck { digest: package.digest, attempts: ROUNDS_MAX })
    }

    /// Calls `add_progress` with the bytes that were sent since its last call.
    async fn upload_one_of_parts(
        &self,
        part: PackageReference,
        directory: &Path,
        add_progress: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<(), Error> {
        let reported = AtomicU64::new(0);
        let progress = |sent: u64| add_progress(sent.saturating_sub(reported.fetch_max(sent, Ordering::Relaxed)));
        self.upload_package(&part, &directory.join(part.digest.as_str()), &progress).await
    }
}
