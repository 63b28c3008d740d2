//! Downloads a package into a file and verifies it.
//!
//! An interrupted download, even one of a killed heart, resumes where it stopped. Bytes are hashed as they are
//! written. A file that does not match its digest is deleted and never unpacked.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::api::{NoQuery, packages};
use common::assignment::PackageReference;
use common::digest::{Digest, Hasher};
use common::instance::{Failure, FailureCode};
use common::parts::PartList;
use futures_util::StreamExt as _;
use host::{Backoff, is_full, remove_if_present};
use tokio::fs::{File, OpenOptions};
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

use super::Packages;
use crate::crash_point::CrashPoint;
use crate::failure::{failure, failure_of};

/// How many attempts in a row may fail without receiving a byte. With the delays between them, this is long enough for
/// a pacemaker to restart or for a new leader to be elected.
const ATTEMPTS_MAX: u32 = 6;

/// The delays between failed attempts.
const DOWNLOAD_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// How long a download waits for the pacemaker. A stopped or unreachable pacemaker must not block one of the few
/// permits: the next attempt may reach another pacemaker.
#[derive(Clone, Copy)]
struct DownloadTimeouts {
    /// The timeout for the start of the response.
    response: Duration,
    /// The timeout for each chunk of the body.
    bytes: Duration,
}

/// The pacemaker only opens a file before it responds, which takes seconds on a busy disk. Gaps between bytes may be
/// longer: after losing several packets in a row, TCP may wait more than ten seconds before it sends them again.
const DOWNLOAD_TIMEOUTS: DownloadTimeouts =
    DownloadTimeouts { response: Duration::from_secs(10), bytes: Duration::from_secs(20) };

/// How much of a partial file to hash at once.
const READ_BYTES: usize = 64 * 1024;

/// A partial download.
struct Partial {
    path: PathBuf,
    file: File,
    hasher: Hasher,
    length: u64,
}

/// A download that has all its bytes, but is not verified yet.
struct FinishedDownload {
    partial: Partial,
    /// True if the bytes came from several responses.
    was_resumed: bool,
}

/// Why an attempt ended early.
#[derive(Debug)]
enum DownloadError {
    /// The connection failed, or nothing arrived. Another attempt may succeed.
    Transient(Failure),
    /// A disk error, a refusal, or too many bytes.
    Permanent(Failure),
}

impl From<pacemaker_client::Error> for DownloadError {
    fn from(error: pacemaker_client::Error) -> Self {
        let failure = failure_of(FailureCode::FetchFailed, &error);
        if error.is_unreachable() { Self::Transient(failure) } else { Self::Permanent(failure) }
    }
}

impl DownloadError {
    fn stalled(waited: Duration) -> Self {
        let text = format!("could not download the package: the pacemaker sent nothing for {waited:?}");
        Self::Transient(failure(FailureCode::FetchFailed, text))
    }
}

impl Packages {
    /// Downloads and verifies a package. Returns the path of the file.
    ///
    /// If the file came from several responses and is damaged, it is downloaded once more: one of the pacemakers may
    /// have sent the beginning of a damaged copy before it noticed.
    pub(super) async fn download(&self, package: &PackageReference, path: &Path) -> Result<PathBuf, Failure> {
        let FinishedDownload { partial, was_resumed } = self.download_to(path, package).await?;
        match partial.verify(package).await {
            Err(failure) if was_resumed && failure.code == FailureCode::PackageDamaged => {
                let FinishedDownload { partial, .. } = self.download_to(path, package).await?;
                partial.verify(package).await
            }
            verified => verified,
        }
    }

    /// Downloads and verifies the list of a package's parts.
    pub(super) async fn download_list(&self, package: &PackageReference) -> Result<PartList, Failure> {
        let mut attempts = 0;
        let list = loop {
            attempts += 1;
            match self.client.get(&packages::LIST_PARTS, package.digest.clone(), &NoQuery {}).await {
                Ok(list) => break list,
                Err(error) if error.is_unreachable() && attempts < ATTEMPTS_MAX => {
                    host::delay(DOWNLOAD_BACKOFF.wait_after(attempts)).await;
                }
                Err(error) => return Err(failure_of(FailureCode::FetchFailed, &error)),
            }
        };

        if list.reference() != *package {
            return Err(damaged_failure(package, "the digest of its list of parts is wrong"));
        }
        Ok(list)
    }

    /// The path of the partial download for the directory with this name.
    pub(super) fn download_path(&self, name: &Digest) -> PathBuf {
        self.directories.partial_packages().join(format!("{name}.package"))
    }

    /// Downloads all bytes.
    async fn download_to(&self, path: &Path, package: &PackageReference) -> Result<FinishedDownload, Failure> {
        let mut partial = Partial::open(path.to_owned(), package.size).await.map_err(|error| disk(&error))?;
        let mut was_resumed = partial.length > 0;
        let mut attempts = 0;

        while partial.length < package.size {
            let length_before = partial.length;
            match self.download_part(package, &mut partial, DOWNLOAD_TIMEOUTS).await {
                Ok(()) => {}
                Err(DownloadError::Permanent(failure)) => return Err(failure),
                Err(DownloadError::Transient(failure)) => {
                    was_resumed |= partial.length > 0;
                    attempts = if partial.length > length_before { 1 } else { attempts + 1 };
                    if attempts >= ATTEMPTS_MAX {
                        return Err(failure);
                    }
                    host::delay(DOWNLOAD_BACKOFF.wait_after(attempts)).await;
                }
            }
        }

        self.crash.at(CrashPoint::AfterFetch);
        Ok(FinishedDownload { partial, was_resumed })
    }

    async fn download_part(
        &self,
        package: &PackageReference,
        partial: &mut Partial,
        timeouts: DownloadTimeouts,
    ) -> Result<(), DownloadError> {
        let response = self.client.download_package(&package.digest, partial.length);
        let mut stream =
            timeout(timeouts.response, response).await.map_err(|_| DownloadError::stalled(timeouts.response))??;

        let length_before = partial.length;
        while let Some(bytes) =
            timeout(timeouts.bytes, stream.next()).await.map_err(|_| DownloadError::stalled(timeouts.bytes))?
        {
            let bytes = bytes?;
            if partial.length + bytes.len() as u64 > package.size {
                partial.discard().await.map_err(DownloadError::Permanent)?;
                return Err(DownloadError::Permanent(damaged_failure(package, "it is larger than expected")));
            }
            partial.append(&bytes).await.map_err(|error| DownloadError::Permanent(disk(&error)))?;
            self.crash.at(CrashPoint::DuringFetch);
        }

        if partial.length == length_before {
            partial.discard().await.map_err(DownloadError::Permanent)?;
            return Err(DownloadError::Permanent(damaged_failure(package, "it is smaller than expected")));
        }
        Ok(())
    }
}

impl Partial {
    /// Opens an existing partial file and hashes it. A file that is too long is replaced.
    async fn open(path: PathBuf, size: u64) -> std::io::Result<Self> {
        let path_to_hash = path.clone();
        let (hasher, length) = host::blocking(move || hash_existing(&path_to_hash, size)).await?;
        let file = OpenOptions::new().create(true).append(true).open(&path).await?;
        Ok(Self { path, file, hasher, length })
    }

    async fn append(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        self.file.write_all(bytes).await?;
        self.hasher.update(bytes);
        self.length += bytes.len() as u64;
        Ok(())
    }

    async fn verify(mut self, package: &PackageReference) -> Result<PathBuf, Failure> {
        self.file.flush().await.map_err(|error| disk(&error))?;
        if self.hasher.clone().finish() == package.digest {
            return Ok(self.path);
        }
        self.discard().await?;
        Err(damaged_failure(package, "its digest is wrong"))
    }

    /// Deletes the file, so that the next attempt starts from the beginning.
    async fn discard(&mut self) -> Result<(), Failure> {
        tokio::fs::remove_file(&self.path).await.map_err(|error| disk(&error))
    }
}

/// The hash and the length of what has been downloaded so far. Removes a file that is longer than `size`.
fn hash_existing(path: &Path, size: u64) -> std::io::Result<(Hasher, u64)> {
    let mut hasher = Hasher::default();
    let mut file = match std::fs::File::open(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok((hasher, 0)),
        file => file?,
    };

    if file.metadata()?.len() > size {
        remove_if_present(path)?;
        return Ok((hasher, 0));
    }

    let mut length = 0;
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let count = file.read(&mut buffer)?;
        if count == 0 {
            return Ok((hasher, length));
        }
        hasher.update(&buffer[..count]);
        length += count as u64;
    }
}

fn damaged_failure(package: &PackageReference, reason: &str) -> Failure {
    failure(FailureCode::PackageDamaged, format!("package {} is damaged: {reason}", package.digest))
}

fn disk(error: &std::io::Error) -> Failure {
    let text = if is_full(error) {
        "the disk became full while the package was downloaded: make room on it".to_owned()
    } else {
        format!("could not write the package to disk: {error}")
    };
    failure(FailureCode::Disk, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    use pacemaker_client::Client;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;
    use tokio_util::sync::CancellationToken;

    use crate::crash_point::Crash;
    use crate::machine::directories::Directories;
    use crate::tests::samples;

    #[tokio::test]
    async fn download_times_out_if_the_pacemaker_never_responds() {
        let (failure, length) = download_from("").await;

        assert!(failure.message.contains("for 100ms"), "{failure:?}");
        assert_eq!(length, 0);
    }

    #[tokio::test]
    async fn stalled_download_times_out_and_keeps_the_partial_data() {
        let beginning = "HTTP/1.1 200 OK\r\ncontent-length: 7\r\n\r\ncon";

        let (failure, length) = download_from(beginning).await;

        assert!(failure.message.contains("for 200ms"), "{failure:?}");
        assert_eq!(length, 3);
    }

    /// Downloads from a pacemaker that sends `text` and then nothing. Returns the failure, and how many bytes are on
    /// disk.
    async fn download_from(text: &'static str) -> (Failure, u64) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let pacemaker = tokio::spawn(async move {
            let (mut connection, _) = listener.accept().await.unwrap();
            // The client rejects a response that arrives before its request.
            connection.read_u8().await.unwrap();
            connection.write_all(text.as_bytes()).await.unwrap();
            // Keep the connection open until the client gives up, however it closes the connection.
            connection.read_to_end(&mut Vec::new()).await.ok();
        });

        let temp_dir = tempfile::tempdir().unwrap();
        let packages = Packages::new(
            Directories::new(temp_dir.path().to_owned()),
            Client::new(&[endpoint], "token").unwrap(),
            Crash(None),
            "boot".to_owned(),
            CancellationToken::new(),
        );
        let package = samples::package("content");
        let mut partial = Partial::open(temp_dir.path().join("partial"), package.size).await.unwrap();
        let timeout = DownloadTimeouts { response: Duration::from_millis(100), bytes: Duration::from_millis(200) };

        let error = packages.download_part(&package, &mut partial, timeout).await.unwrap_err();
        pacemaker.await.unwrap();

        let DownloadError::Transient(failure) = error else {
            panic!("it is worth another try");
        };
        (failure, partial.length)
    }
}
