//! One worker's cache of small static files, which saves the hop to `pm static`.
//!
//! It stores only responses that their backend has marked as [`CACHEABLE`]. A request looks here after all rules have
//! admitted it and its backend is chosen and awake, and finds only files from that backend. So nothing has to be
//! invalidated when a rule or the release changes. Instead of tracking each file's age and use, the whole cache is
//! emptied after [`LIFETIME`]; the most requested files are the first to return.

use std::cell::RefCell;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common::network::CACHEABLE;
use http::header::{ACCEPT_ENCODING, HOST};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use hyper::body::Body;

use crate::http::headers;

/// Long enough to absorb a busy site's load, short enough that the cache does not hide a dead backend.
const LIFETIME: Duration = Duration::from_secs(1);
/// No more than is buffered for a slow client anyway.
const FILE_MAX_BYTES: usize = 64 << 10;
/// The files of one worker, with their keys and headers: several hundred typical assets.
const CACHE_MAX_BYTES: usize = 8 << 20;
/// A generous estimate of the bookkeeping for each header, so that tiny files count too.
const HEADER_OVERHEAD_BYTES: usize = 256;

/// Everything in a request that a cacheable response depends on.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileKey(Box<[u8]>);

impl FileKey {
    /// The key of a `GET` whose backend gets `target` without `prefix`; none if the backend must see the request.
    pub(crate) fn new(target: &[u8], prefix: &str, request: &HeaderMap) -> Option<Self> {
        let mut parts = vec![request.get(HOST)?.as_bytes(), prefix.as_bytes(), target];
        for (name, value) in request {
            match name.as_str() {
                "authorization" | "cache-control" | "pragma" | "range" | "upgrade" => return None,
                condition if condition.starts_with("if-") => return None,
                _ if name == ACCEPT_ENCODING => parts.push(value.as_bytes()),
                _ => {}
            }
        }
        Some(Self(parts.join(&b'\n').into()))
    }
}

/// The cached files of one worker.
#[derive(Debug, Default)]
pub(crate) struct FileCache(RefCell<CachedFiles>);

#[derive(Debug, Default)]
struct CachedFiles {
    by_backend: BTreeMap<u64, HashMap<FileKey, Response<Bytes>>>,
    bytes: usize,
    expires: Option<Instant>,
}

impl FileCache {
    /// Looks up a file of the backend with this number. Requests to other applications never compute their `key`.
    pub(crate) fn get(
        &self,
        backend: u64,
        now: Instant,
        key: impl FnOnce() -> Option<FileKey>,
    ) -> Option<Response<Bytes>> {
        let mut files = self.0.borrow_mut();
        if files.expires? <= now {
            *files = CachedFiles::default();
        }
        files.by_backend.get(&backend)?.get(&key()?).cloned()
    }

    /// Starts to copy a backend's response, if it is cacheable and there is room for it.
    pub(crate) fn begin(
        self: &Rc<Self>,
        backend: u64,
        response: &Response<impl Body>,
        key: impl FnOnce() -> Option<FileKey>,
    ) -> Option<Box<PartialFile>> {
        let length = usize::try_from(response.body().size_hint().exact()?).ok()?;
        let is_wanted = headers::has_connection_option(response.headers(), CACHEABLE.as_bytes())
            && response.status() == StatusCode::OK
            && length <= FILE_MAX_BYTES
            && self.0.borrow().bytes + length <= CACHE_MAX_BYTES;
        if !is_wanted {
            return None;
        }
        let key = key()?;

        let mut copy = Response::new(Vec::with_capacity(length));
        for (name, value) in response.headers() {
            // A clone would keep the connection's whole read buffer alive.
            let value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
            copy.headers_mut().append(name, value);
        }
        headers::forward_response(copy.headers_mut());

        Some(Box::new(PartialFile { cache: Rc::clone(self), backend, key, length, response: copy }))
    }

    fn insert(&self, backend: u64, key: FileKey, response: Response<Bytes>) {
        let head_bytes: usize = response
            .headers()
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + HEADER_OVERHEAD_BYTES)
            .sum();

        let mut files = self.0.borrow_mut();
        let total = files.bytes + key.0.len() + head_bytes + response.body().len();
        if total > CACHE_MAX_BYTES {
            return;
        }

        files.expires.get_or_insert_with(|| Instant::now() + LIFETIME);
        if let Entry::Vacant(entry) = files.by_backend.entry(backend).or_default().entry(key) {
            entry.insert(response);
            files.bytes = total;
        }
    }
}

/// The copy of a file that is still on its way to a client.
#[derive(Debug)]
pub(crate) struct PartialFile {
    cache: Rc<FileCache>,
    backend: u64,
    key: FileKey,
    length: usize,
    response: Response<Vec<u8>>,
}

impl PartialFile {
    /// Adds a part of the body. The last part moves the file into the cache; until then, the file is returned.
    pub(crate) fn append(mut self: Box<Self>, part: &[u8]) -> Option<Box<Self>> {
        self.response.body_mut().extend_from_slice(part);
        if self.response.body().len() < self.length {
            return Some(self);
        }
        self.cache.insert(self.backend, self.key, self.response.map(Bytes::from));
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> Option<FileKey> {
        FileKey::new(b"/", "", &HeaderMap::from_iter([(HOST, HeaderValue::from_static("a.test"))]))
    }

    fn marked(length: usize) -> Response<String> {
        Response::builder().header("connection", CACHEABLE).body("x".repeat(length)).unwrap()
    }

    #[test]
    fn file_is_cached_from_its_last_byte_until_it_expires() {
        let cache = Rc::<FileCache>::default();
        let now = Instant::now();

        let partial = cache.begin(1, &marked(2), key).unwrap().append(b"a");
        assert!(cache.get(1, now, key).is_none());
        partial.unwrap().append(b"b");

        assert_eq!(cache.get(1, now, key).unwrap().body(), "ab");
        assert!(cache.get(1, Instant::now() + LIFETIME, key).is_none());
        assert_eq!(cache.0.borrow().bytes, 0);
    }

    #[test]
    fn large_unmarked_and_failed_responses_are_not_cached() {
        let cache = Rc::<FileCache>::default();
        let mut missing = marked(1);
        *missing.status_mut() = StatusCode::NOT_FOUND;

        for response in [marked(FILE_MAX_BYTES + 1), Response::new("x".to_owned()), missing] {
            assert!(cache.begin(1, &response, key).is_none());
        }
    }

    #[test]
    fn concurrent_downloads_do_not_exceed_the_size_limit() {
        let cache = Rc::<FileCache>::default();
        let now = Instant::now();
        let response = marked(FILE_MAX_BYTES);
        let downloads = Vec::from_iter((0..200).map(|backend| cache.begin(backend, &response, key)));

        for download in downloads {
            download.unwrap().append(response.body().as_bytes());
        }

        let cached = (0..200).filter_map(|backend| cache.get(backend, now, key));
        assert_eq!(cached.count(), CACHE_MAX_BYTES / FILE_MAX_BYTES - 1);
    }
}
