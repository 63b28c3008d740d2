//! Uploads packages, with resume, and downloads them as a stream.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use common::api::{ProblemCode, UPLOAD_LENGTH, UPLOAD_OFFSET, packages};
use common::assignment::PackageReference;
use common::digest::Digest;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use reqwest::{Method, StatusCode};
use tokio::io::AsyncSeekExt as _;
use tokio::time::Instant;
use tokio_util::io::ReaderStream;

use crate::Client;
use crate::error::Error;
use crate::transport::{ANSWER_TIMEOUT, RetryPolicy, accept};

/// How many attempts without progress end an upload.
const UPLOAD_ATTEMPTS: u32 = 5;
/// How long an interrupted upload waits for a pacemaker: long enough to restart one, or its machine.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause before an interrupted upload is resumed.
const UPLOAD_DELAY: Duration = Duration::from_millis(250);
/// How often an upload reports its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// How much of a file to read at once.
const READ_BYTES: usize = 64 * 1024;

/// How much of a package the store has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored {
    /// The whole package, verified.
    Whole,
    /// The first bytes of an interrupted upload.
    Part(u64),
}

impl Client {
    /// Asks how much of a package the store has.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn stored_package(&self, digest: &Digest) -> Result<Stored, Error> {
        let action = packages::LOOK_UP.action;
        let path = packages::LOOK_UP.path_to(digest);
        let response = self
            .transport
            .send(action, Method::HEAD, &path, RetryPolicy::OneRound, |request| request.timeout(ANSWER_TIMEOUT))
            .await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(Stored::Part(upload_offset(&response).unwrap_or(0)));
        }
        accept(action, response).await?;
        Ok(Stored::Whole)
    }

    /// Uploads a package, and resumes an earlier upload.
    ///
    /// Calls `progress` regularly with the number of bytes that the store has or that have been sent.
    ///
    /// # Errors
    /// See [`Error`]. The store refuses a package that does not match its digest.
    pub async fn upload_package(
        &self,
        package: &PackageReference,
        file: &Path,
        progress: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<(), Error> {
        let mut max_offset = None;
        let mut attempts = 0;
        let mut failing_since = None;

        loop {
            let (offset, result) = self.upload_rest(package, file, progress).await;
            if offset > max_offset {
                max_offset = offset;
                attempts = 0;
                failing_since = None;
            }

            let error = match result {
                Ok(Stored::Whole) => {
                    progress(package.size);
                    return Ok(());
                }
                Ok(Stored::Part(_)) => None,
                // Another upload of the same package is further along.
                Err(Error::Refused { ref problem, .. }) if problem.code == ProblemCode::OffsetMismatch => None,
                Err(error) => Some(error),
            };

            match error {
                None if attempts >= UPLOAD_ATTEMPTS => {
                    return Err(Error::UploadStuck { digest: package.digest.clone(), attempts });
                }
                None => attempts += 1,
                // A pacemaker is restarting, or the leader has changed.
                Some(error) if error.is_unreachable() && max_offset.is_some() => {
                    let since = *failing_since.get_or_insert_with(Instant::now);
                    if since.elapsed() > UPLOAD_TIMEOUT {
                        return Err(error);
                    }
                    host::delay(UPLOAD_DELAY).await;
                }
                Some(error) => return Err(error),
            }
        }
    }

    /// Asks how much the store has, and sends the rest. Returns how many bytes the store had before, if it
    /// answered, and the result of the upload.
    async fn upload_rest(
        &self,
        package: &PackageReference,
        file: &Path,
        progress: &(dyn Fn(u64) + Send + Sync),
    ) -> (Option<u64>, Result<Stored, Error>) {
        match self.stored_package(&package.digest).await {
            Ok(Stored::Part(offset)) => {
                progress(offset);
                let sent = Arc::new(AtomicU64::new(offset));
                let uploading = self.upload_part(package, file, offset, Arc::clone(&sent));
                let report = || progress(sent.load(Ordering::Relaxed));
                (Some(offset), with_progress(uploading, report).await)
            }
            Ok(Stored::Whole) => (Some(package.size), Ok(Stored::Whole)),
            Err(error) => (None, Err(error)),
        }
    }

    async fn upload_part(
        &self,
        package: &PackageReference,
        path: &Path,
        offset: u64,
        sent: Arc<AtomicU64>,
    ) -> Result<Stored, Error> {
        let action = packages::UPLOAD.action;
        let file_error = |source| Error::File { path: path.to_owned(), source };
        let mut file = tokio::fs::File::open(path).await.map_err(file_error)?;
        file.seek(std::io::SeekFrom::Start(offset)).await.map_err(file_error)?;

        let chunks = ReaderStream::with_capacity(file, READ_BYTES).inspect_ok(move |chunk| {
            sent.fetch_add(chunk.len() as u64, Ordering::Relaxed);
        });
        let body = std::sync::Mutex::new(Some(reqwest::Body::wrap_stream(chunks)));

        let url = packages::UPLOAD.path_to(&package.digest);
        let response = self
            .transport
            .send(action, Method::PUT, &url, RetryPolicy::OneRound, |request| {
                // On a retry, the body is empty; the upload then resumes at the offset that the answer reports.
                let body = body.lock().map_or(None, |mut body| body.take()).unwrap_or_default();
                request.header(UPLOAD_OFFSET, offset).header(UPLOAD_LENGTH, package.size).body(body)
            })
            .await?;

        let response = accept(action, response).await?;
        // The body was shorter than announced: it was empty, or the file has shrunk.
        if response.status() == StatusCode::ACCEPTED {
            return Ok(Stored::Part(upload_offset(&response).unwrap_or(offset)));
        }
        Ok(Stored::Whole)
    }

    /// Downloads a package from an offset. The caller must verify the digest.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn download_package(
        &self,
        digest: &Digest,
        offset: u64,
    ) -> Result<impl Stream<Item = Result<Bytes, Error>> + Send + Unpin + use<>, Error> {
        let action = packages::DOWNLOAD.action;
        let path = packages::DOWNLOAD.path_to(digest);
        let response = self
            .transport
            .send(action, Method::GET, &path, RetryPolicy::OneRound, |request| {
                if offset == 0 { request } else { request.header("range", format!("bytes={offset}-")) }
            })
            .await?;
        let response = accept(action, response).await?;
        Ok(response.bytes_stream().map_err(move |source| Error::Answer { action, source }).boxed())
    }
}

/// Calls `report` regularly until `work` is done.
async fn with_progress<Work: Future>(work: Work, report: impl Fn()) -> Work::Output {
    let mut work = std::pin::pin!(work);
    let mut ticks = tokio::time::interval(PROGRESS_INTERVAL);
    loop {
        tokio::select! {
            output = &mut work => return output,
            _ = ticks.tick() => report(),
        }
    }
}

fn upload_offset(response: &reqwest::Response) -> Option<u64> {
    response.headers().get(UPLOAD_OFFSET)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::Notify;

    use super::*;

    /// More than the network buffers hold.
    const PACKAGE_BYTES: u64 = 64 << 20;

    /// A store that accepts the rest of an upload only after progress was reported for its first part.
    async fn store(listener: TcpListener, progressed: Arc<Notify>) {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }

            if head.starts_with(b"HEAD") {
                answer(&mut stream, "404 Not Found").await;
                continue;
            }

            progressed.notified().await;
            let mut tail = Vec::with_capacity(READ_BYTES);
            while !tail.ends_with(b"\r\n0\r\n\r\n") {
                tail.drain(..tail.len().saturating_sub(7));
                stream.read_buf(&mut tail).await.unwrap();
            }
            answer(&mut stream, "201 Created").await;
        }
    }

    async fn answer(stream: &mut TcpStream, status: &str) {
        let head = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
    }

    #[tokio::test]
    async fn upload_reports_its_progress() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("package");
        std::fs::File::create(&file).unwrap().set_len(PACKAGE_BYTES).unwrap();
        let package = PackageReference { digest: Digest::of(b""), size: PACKAGE_BYTES };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());

        let progressed = Arc::new(Notify::new());
        let store = tokio::spawn(store(listener, Arc::clone(&progressed)));
        let reported = Mutex::new(Vec::new());
        let progress = |sent| {
            reported.lock().unwrap().push(sent);
            if (1..PACKAGE_BYTES).contains(&sent) {
                progressed.notify_one();
            }
        };

        let client = Client::new(&[endpoint], "token").unwrap();
        let uploading = client.upload_package(&package, &file, &progress);
        let uploaded = tokio::time::timeout(Duration::from_secs(60), uploading).await;
        store.abort();

        uploaded.expect("the progress is told").unwrap();
        let reported = reported.into_inner().unwrap();
        assert!(reported.is_sorted(), "{reported:?}");
        assert_eq!(reported.last(), Some(&PACKAGE_BYTES));
    }
}
