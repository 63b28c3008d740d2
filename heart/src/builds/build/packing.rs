//! Packs the result of a build, and stores it in the cluster.
//!
//! Files keep their modes and times, because compiled files contain the times of their sources. A large result is
//! packed in parts, and the parts that the last build had are neither compressed nor uploaded again.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use common::assignment::{AssignedBuild, PackageReference};
use common::instance::{Failure, FailureCode};
use common::parts::PartList;
use package::{Contents, KnownParts, PackError, Packed, PackedParts, SkippedFile};
use tokio_util::sync::CancellationToken;

use super::{Shared, aborted, blocking};
use crate::failure::{failure, failure_of};
use crate::machine::directories::WorkDirectory;
use crate::packages::image::share_blobs;
use crate::records;

/// The delay between two attempts to reach a pacemaker, in addition to the client's own retries.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A build whose commands have ended.
#[derive(Clone, Copy)]
pub(super) struct BuildResult<'a> {
    pub(super) directory: &'a WorkDirectory,
    /// When its source had been laid out.
    pub(super) started: SystemTime,
    /// The bytes in its log.
    pub(super) log_length: u64,
}

impl Shared {
    /// Packs and uploads the result of a build, and returns its package.
    pub(super) async fn store_result(
        &self,
        assigned: &AssignedBuild,
        result: BuildResult<'_>,
        cancelled: &CancellationToken,
    ) -> Result<PackageReference, Failure> {
        let BuildResult { directory, started, log_length } = result;
        let mut contents = list(directory.code()).await?;
        let has_parts = contents.has_parts();
        if has_parts && !assigned.images.is_empty() {
            let code = directory.code();
            blocking(move || share_blobs(&code)).await?;
            contents = list(directory.code()).await?;
        }

        let packed = if has_parts {
            contents.build_start = Some(started);
            self.store_parts(assigned, Arc::new(contents), directory, cancelled).await?
        } else {
            self.store_whole(contents, directory.root().join("package"), cancelled).await?
        };

        if let Some(notice) = SkippedFile::notice(&packed.left_out) {
            self.write_to_log(assigned.job, log_length, notice).await;
        }
        Ok(packed.reference)
    }

    /// Packs a directory to `file` as one archive, and uploads it.
    pub(super) async fn store_whole(
        &self,
        contents: Contents,
        file: PathBuf,
        cancelled: &CancellationToken,
    ) -> Result<Packed, Failure> {
        let out = file.clone();
        let packed = packing(move || contents.pack(&out, &|_| {})).await?;

        until_answered(cancelled, || self.client.upload_package(&packed.reference, &file, &|_| {})).await?;
        Ok(packed)
    }

    async fn store_parts(
        &self,
        assigned: &AssignedBuild,
        contents: Arc<Contents>,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<Packed, Failure> {
        let archives = directory.root().join("parts");
        let record = self.directories.known_parts(assigned.subject.application_id);
        // Without a record, all parts are packed. A preview begins with that of its template.
        let path = match assigned.preview.and_then(|preview| preview.first_cache) {
            Some(template) if !record.exists() => self.directories.known_parts(template),
            Some(_) | None => record.clone(),
        };
        let known: KnownParts = host::blocking(move || records::read(&path)).await.unwrap_or_default();

        let mut packed = pack_parts(&contents, archives.clone(), known).await?;
        if !self.upload_parts(&packed.list, &archives, cancelled).await? {
            packed = pack_parts(&contents, archives.clone(), KnownParts::default()).await?;
            until_answered(cancelled, || self.client.upload_parts(&packed.list, &archives, &|_| {})).await?;
        }

        let PackedParts { list, known, left_out } = packed;
        if let Err(error) = host::blocking(move || write_known(&record, &known)).await {
            tracing::warn!(job = %assigned.job, %error, "could not record the parts of a build: the next one packs all");
        }
        Ok(Packed { reference: list.reference(), left_out })
    }

    /// Returns false if the cluster lacks a part that was not packed, because it has deleted it since the last build.
    async fn upload_parts(
        &self,
        list: &PartList,
        archives: &Path,
        cancelled: &CancellationToken,
    ) -> Result<bool, Failure> {
        until_answered(cancelled, || async {
            match self.client.upload_parts(list, archives, &|_| {}).await {
                Err(pacemaker_client::Error::File { .. }) => Ok(false),
                uploaded => uploaded.map(|()| true),
            }
        })
        .await
    }
}

/// Lists the files that commands have made.
pub(super) async fn list(directory: PathBuf) -> Result<Contents, Failure> {
    packing(move || Contents::from_build(&directory)).await
}

async fn pack_parts(contents: &Arc<Contents>, archives: PathBuf, known: KnownParts) -> Result<PackedParts, Failure> {
    let contents = Arc::clone(contents);
    packing(move || {
        fs::create_dir_all(&archives).map_err(|source| PackError::Write { path: archives.clone(), source })?;
        contents.pack_parts(&archives, &known, &|_| {})
    })
    .await
}

fn write_known(record: &Path, known: &KnownParts) -> io::Result<()> {
    fs::create_dir_all(record.with_file_name(""))?;
    host::write_private(record, &serde_json::to_vec(known)?)
}

/// Runs a step of packing on another thread.
async fn packing<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, PackError> + Send + 'static,
) -> Result<T, Failure> {
    let result = host::spawn_blocking(work).await.map_err(|error| failure_of(FailureCode::Disk, &error))?;
    result.map_err(|error| {
        let code = if error.exceeds_limit() { FailureCode::PackageRefused } else { FailureCode::Disk };
        failure_of(code, &error)
    })
}

/// Repeats a request until it succeeds or is refused, because an unreachable pacemaker comes back.
async fn until_answered<T, Response>(
    cancelled: &CancellationToken,
    request: impl Fn() -> Response,
) -> Result<T, Failure>
where
    Response: Future<Output = Result<T, pacemaker_client::Error>>,
{
    loop {
        match cancelled.run_until_cancelled(request()).await.ok_or_else(aborted)? {
            Ok(answer) => return Ok(answer),
            Err(error) if error.is_unreachable() => host::delay(RETRY_DELAY).await,
            Err(error) => {
                let text = format!("could not upload the package: {}", host::error_chain(&error));
                return Err(failure(FailureCode::FetchFailed, text));
            }
        }
    }
}
