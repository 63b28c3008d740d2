//! Compresses responses with gzip, where that is safe and worth it.

use std::io::{self, Write as _};

use bytes::Bytes;
use common::rules::compression::{MIN_BYTES, accepts_gzip, compresses_well};
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE,
    COOKIE, ETAG, VARY,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

/// Higher levels save little more, and delay the other requests of the worker.
const LEVEL: Compression = Compression::new(3);

/// Headers of responses that are already encoded, or that describe their exact bytes.
const EXACT_BODY_HEADERS: [&str; 7] =
    ["content-encoding", "content-range", "content-md5", "content-digest", "repr-digest", "digest", "trailer"];

/// True if the response to a request may be compressed.
///
/// Another site could send requests with the visitor's credentials, and guess secrets from the sizes (BREACH).
pub(crate) fn is_wanted(request: &HeaderMap) -> bool {
    let is_cross_site = request.get("sec-fetch-site").is_some_and(|site| site == "cross-site" || site == "same-site");
    let has_credentials = request.contains_key(COOKIE) || request.contains_key(AUTHORIZATION);
    accepts_gzip(values(request, ACCEPT_ENCODING)) && !(is_cross_site && has_credentials)
}

/// True for a response that clients get compressed if they want that.
pub(crate) fn should_compress(status: StatusCode, response: &HeaderMap) -> bool {
    let length = values(response, CONTENT_LENGTH).find_map(|length| length.parse::<u64>().ok());
    matches!(status.as_u16(), 200..=203 | 207 | 400..)
        && length.is_none_or(|length| length >= MIN_BYTES)
        && values(response, CONTENT_TYPE).any(compresses_well)
        && !EXACT_BODY_HEADERS.iter().any(|name| response.contains_key(*name))
        && !has_token(response, CACHE_CONTROL, "no-transform")
}

/// Tells caches that there are two forms of a response.
pub(crate) fn vary(response: &mut HeaderMap) {
    if !has_token(response, VARY, ACCEPT_ENCODING.as_str()) {
        response.append(VARY, ACCEPT_ENCODING.into());
    }
}

fn values(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok())
}

fn has_token(headers: &HeaderMap, name: HeaderName, token: &str) -> bool {
    values(headers, name).any(|value| value.to_ascii_lowercase().contains(token))
}

/// The compression of one response.
#[derive(Debug)]
pub(crate) struct Compressor(GzEncoder<Vec<u8>>);

impl Compressor {
    /// Adjusts the headers for the compressed response.
    pub(crate) fn begin(response: &mut HeaderMap) -> Self {
        response.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        response.remove(CONTENT_LENGTH);
        response.remove(ACCEPT_RANGES);

        if let Some(tag) = response.get_mut(ETAG).filter(|tag| !tag.as_bytes().starts_with(b"W/"))
            && let Ok(weak) = HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat())
        {
            *tag = weak;
        }

        Self(GzEncoder::new(Vec::new(), LEVEL))
    }

    /// Compresses a part. Nothing is held back, so streamed responses arrive as they are written.
    pub(crate) fn add(&mut self, part: &[u8]) -> io::Result<Bytes> {
        self.0.write_all(part)?;
        self.0.flush()?;
        Ok(std::mem::take(self.0.get_mut()).into())
    }

    /// The last bytes of the response.
    pub(crate) fn finish(self) -> io::Result<Bytes> {
        self.0.finish().map(Bytes::from)
    }
}
