//! Responds with the file of an earlier release if the current release lacks it.

use bytes::Bytes;
use common::assets::AssetKind;
use http::header::CONTENT_TYPE;
use http::{Method, Response, StatusCode};

use super::outgoing::OutgoingRequest;
use crate::http::record::Record;
use crate::upstream::assets::{self, Releases};

/// The releases that may have the file that a backend has not found.
///
/// A refusal or a redirect of the application stays, because it may have put its files behind a login.
#[inline]
pub(super) fn candidates<B>(record: &Record, request: &OutgoingRequest, response: &Response<B>) -> Option<Releases> {
    let releases = record.in_flight()?.route().earlier_assets.as_ref()?;
    let is_missing = match response.status() {
        StatusCode::NOT_FOUND => true,
        // The server of a single-page application answers every path with that page.
        StatusCode::OK => response.headers().get(CONTENT_TYPE)?.as_bytes().starts_with(b"text/html"),
        _ => false,
    };

    let is_read = matches!(request.method, Method::GET | Method::HEAD) && request.upload.is_none();
    (is_missing && is_read && AssetKind::of(request.uri.path()).is_some()).then(|| releases.clone())
}

/// The file from one of these releases.
pub(super) async fn find(releases: Releases, record: &Record, request: &OutgoingRequest) -> Option<Response<Bytes>> {
    let rules = record.in_flight()?.route().rules.as_deref();
    let prefix = rules.and_then(|rules| rules.spec.strip.as_deref()).unwrap_or_default();
    let path = request.uri.path();
    let path = percent_encoding::percent_decode_str(path.strip_prefix(prefix).unwrap_or(path)).decode_utf8().ok()?;
    assets::find(&releases, &path).await
}
