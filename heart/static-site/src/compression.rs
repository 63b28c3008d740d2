//! Compresses text files for clients that support it. Each file is compressed once, until its content changes.

use std::collections::HashMap;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;

use bytes::Bytes;
use common::rules::compression::{MIN_BYTES, accepts_gzip};
use flate2::Compression;
use flate2::read::GzEncoder;
use http::HeaderMap;
use http::header::ACCEPT_ENCODING;

use super::file::OpenFile;

/// Compressing larger files would delay all other requests.
const FILE_MAX_BYTES: u64 = 4 << 20;
/// The size of the cache.
const CACHE_MAX_BYTES: usize = 8 << 20;

/// Compressed files, by the tag of their content.
#[derive(Debug, Default)]
pub(super) struct GzipCache(HashMap<String, Bytes>);

/// True if the client accepts compressed responses.
pub(super) fn is_accepted(headers: &HeaderMap) -> bool {
    accepts_gzip(headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok()))
}

impl GzipCache {
    /// The compressed file; none if compression does not help.
    pub(super) fn get(&mut self, file: &OpenFile) -> Option<Bytes> {
        if !(MIN_BYTES..=FILE_MAX_BYTES).contains(&file.size) {
            return None;
        }
        if let Some(cached) = self.0.get(&file.tag) {
            return Some(cached.clone());
        }

        // If the file is unreadable, sending it uncompressed reports the error.
        let compressed = Bytes::from(compress(file).ok()?);
        let cached_bytes: usize = self.0.values().map(Bytes::len).sum();
        if cached_bytes + compressed.len() > CACHE_MAX_BYTES {
            self.0.clear();
        }
        self.0.insert(file.tag.clone(), compressed.clone());
        Some(compressed)
    }
}

fn compress(file: &OpenFile) -> io::Result<Vec<u8>> {
    let mut content = vec![0; usize::try_from(file.size).unwrap_or(usize::MAX)];
    file.file.read_exact_at(&mut content, 0)?;
    let mut compressed = Vec::new();
    GzEncoder::new(&*content, Compression::default()).read_to_end(&mut compressed)?;
    Ok(compressed)
}

#[cfg(test)]
mod tests {
    use common::rules::compression::compresses_well;

    use super::*;

    #[test]
    fn compression_depends_on_accept_encoding_and_content_type() {
        for (value, expected) in [
            ("gzip, deflate, br", true),
            ("br;q=1.0, gzip;q=0.5", true),
            ("*", true),
            ("gzip;q=0", false),
            ("br", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, value.parse().unwrap())]);
            assert_eq!(is_accepted(&headers), expected, "{value}");
        }

        assert!(compresses_well("image/svg+xml") && compresses_well("text/css; charset=utf-8"));
        assert!(!compresses_well("image/png"));
    }
}
