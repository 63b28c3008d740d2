//! The hashed files of other releases, which hearts have. [`common::assets`] has an overview.
//!
//! The paths of a release are fetched once, so that a request for a file that no release has costs no further request.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use common::assets::{AssetSource, FILE_MAX_BYTES};
use common::digest::Digest;
use common::id::{ApplicationId, InstanceTypeName};
use futures_util::future::join_all;
use host::{Backoff, error_chain};
use http::Response;
use http::header::{CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING};
use node::tls::wall_clock;
use pacemaker_client::AssetClient;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

/// The pauses after no heart had the paths of a release. At first, a heart may still be collecting them.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_mins(5));
/// The memory for the files that visitors are downloading. Further requests wait.
const MEMORY_BYTES: usize = 256 << 20;

/// The releases of one type, the newest first.
pub(crate) type Releases = Arc<[Release]>;

/// The releases of all types in the newest table.
#[derive(Debug)]
pub(crate) struct AssetRegistry {
    types: HashMap<(ApplicationId, InstanceTypeName), Releases>,
    memory: Arc<Semaphore>,
}

/// The files that one type has in one release.
#[derive(Debug)]
pub(crate) struct Release {
    source: AssetSource,
    index: Arc<PathIndex>,
    client: AssetClient,
    memory: Arc<Semaphore>,
}

/// The paths of a release. It outlives tables.
#[derive(Debug, Default)]
struct PathIndex {
    hasher: RandomState,
    /// The sorted hashes of the paths.
    hashes: OnceLock<Box<[u64]>>,
    /// The failed attempts to fetch them, and the time of the next. Locked during an attempt.
    failures: Mutex<(u32, Option<Instant>)>,
}

/// The content of a file, with its share of the memory.
struct BufferedFile {
    content: Bytes,
    _memory: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for BufferedFile {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

impl Default for AssetRegistry {
    fn default() -> Self {
        Self { types: HashMap::new(), memory: Arc::new(Semaphore::new(MEMORY_BYTES)) }
    }
}

impl AssetRegistry {
    /// Takes over the sources of a new table, and keeps the paths that are known.
    pub(crate) fn update(&mut self, sources: &[AssetSource], client: &AssetClient) {
        let mut types: HashMap<_, Vec<Release>> = HashMap::new();
        for source in sources {
            let key = (source.application, source.instance_type.clone());
            let index = self.known_index(&key, &source.package).unwrap_or_default();
            let memory = Arc::clone(&self.memory);
            types.entry(key).or_default().push(Release {
                source: source.clone(),
                index,
                client: client.clone(),
                memory,
            });
        }
        self.types = types.into_iter().map(|(key, releases)| (key, releases.into())).collect();
    }

    pub(crate) fn releases(&self, key: &(ApplicationId, InstanceTypeName)) -> Option<Releases> {
        self.types.get(key).cloned()
    }

    fn known_index(&self, key: &(ApplicationId, InstanceTypeName), package: &Digest) -> Option<Arc<PathIndex>> {
        let release = self.types.get(key)?.iter().find(|release| release.source.package == *package)?;
        Some(Arc::clone(&release.index))
    }
}

/// The file at a path, from the newest release that has it.
pub(crate) async fn find(releases: &[Release], path: &str) -> Option<Response<Bytes>> {
    let now = wall_clock();
    let current = || releases.iter().filter(|release| now < release.source.until);
    join_all(current().filter(|release| release.index.hashes.get().is_none()).map(Release::fetch_paths)).await;

    for release in current().filter(|release| release.has(path)) {
        match release.download(path).await {
            Ok(response) => return Some(response),
            Err(error) => {
                let application = release.source.application;
                tracing::debug!(%application, error, "could not fetch a file of an earlier release");
            }
        }
    }
    None
}

impl Release {
    fn has(&self, path: &str) -> bool {
        let PathIndex { hasher, hashes, .. } = &*self.index;
        hashes.get().is_some_and(|hashes| hashes.binary_search(&hasher.hash_one(path)).is_ok())
    }

    async fn fetch_paths(&self) {
        let PathIndex { hasher, hashes, failures } = &*self.index;
        let (count, next_attempt) = &mut *failures.lock().await;
        if hashes.get().is_some() || next_attempt.is_some_and(|next| Instant::now() < next) {
            return;
        }

        match self.client.paths(&self.source).await {
            Ok(paths) => {
                let mut sorted: Box<[u64]> = paths.iter().map(|path| hasher.hash_one(path.as_str())).collect();
                sorted.sort_unstable();
                hashes.get_or_init(|| sorted);
            }
            Err(error) => {
                let application = self.source.application;
                tracing::debug!(%application, error, "could not list the files of an earlier release");
                *count = count.saturating_add(1);
                *next_attempt = Some(Instant::now() + BACKOFF.wait_after(*count));
            }
        }
    }

    async fn download(&self, path: &str) -> Result<Response<Bytes>, String> {
        let file = self.client.file(&self.source, path).await?;
        let length = file.content_length().filter(|length| *length <= FILE_MAX_BYTES).ok_or("it is too large")?;
        let permits = u32::try_from(length).map_err(|error| error.to_string())?;
        let memory = Arc::clone(&self.memory).acquire_many_owned(permits).await.map_err(|error| error.to_string())?;

        let mut headers = file.headers().clone();
        for name in [CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING] {
            headers.remove(name);
        }
        let content = file.bytes().await.map_err(|error| error_chain(&error))?;

        let mut response = Response::new(Bytes::from_owner(BufferedFile { content, _memory: memory }));
        *response.headers_mut() = headers;
        Ok(response)
    }
}
