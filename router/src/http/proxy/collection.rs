//! Collects an upload before a backend is chosen, for instance types that tie a worker to each request.
//!
//! Meanwhile, the request counts at no backend. So a release can be replaced during a long upload, and the new release
//! gets the request.

use std::sync::Arc;

use http::HeaderName;
use http::header::CONTENT_TYPE;

use super::PreparedRequest;
use crate::buffer::{BLOCK_BYTES, Buffer};
use crate::http::record::Record;
use crate::http::refusal::Refusal;
use crate::http::streamed_body::UploadError;
use crate::table::routes::CompiledRoute;
use crate::upstream::in_flight::{InFlight, UploadInFlight};
use crate::worker::Worker;

/// The headers of resumable uploads. Their server must get the part that has arrived, even if the rest never does.
const RESUMABLE_HEADERS: [HeaderName; 2] =
    [HeaderName::from_static("tus-resumable"), HeaderName::from_static("upload-complete")];

/// The beginning of all content types of gRPC.
const GRPC_TYPE: &[u8] = b"application/grpc";

/// The request's route, if the request has an upload that should be collected. `bucket` selects the visitor's release.
pub(super) fn find_route(worker: &Worker, prepared: &PreparedRequest, bucket: u64) -> Option<Arc<CompiledRoute>> {
    prepared.outgoing.upload.as_ref()?;

    worker.with_table(|table| {
        let host = table.lookup(prepared.hostname.as_str())?;
        let route = host.for_bucket(bucket).for_path(|| prepared.outgoing.uri.path());
        // Without an instance, the visitor should get the error before the upload.
        let can_respond = !route.backends.is_empty() || route.hold;
        (route.buffers_uploads && can_respond && is_collectable(worker, prepared)).then(|| Arc::clone(route))
    })
}

/// Receives the upload if its route asks for that, until it is complete or its buffer has reached a limit.
pub(super) async fn collect(
    worker: &Worker,
    record: &mut Record,
    prepared: &mut PreparedRequest,
    bucket: u64,
) -> Result<(), Refusal> {
    let Some(route) = find_route(worker, prepared, bucket) else {
        return Ok(());
    };

    // An upload that breaks off belongs in the application's log, although it has reached no instance.
    record.set_statistics(&route.statistics);

    let buffer = Buffer::new(Arc::clone(&worker.shared.buffers), route.application);
    prepared.outgoing.collect_body(buffer).await.map_err(|error| match error {
        UploadError::TooLarge => Refusal::BodyTooLarge,
        UploadError::Client(_) | UploadError::Reset | UploadError::Paused => Refusal::BadBody,
        UploadError::Buffer(_) => Refusal::Overloaded,
    })
}

/// Counts a streamed upload at its backend if it could have been collected, so that `pm why` can advise that.
pub(super) fn count_if_streamed(worker: &Worker, prepared: &mut PreparedRequest, chosen: &InFlight) {
    let route = chosen.route();
    let is_small = prepared.outgoing.exact_length().is_some_and(|length| length <= BLOCK_BYTES as u64);
    if is_small || route.buffers_uploads || route.is_api() || !route.speaks_http1 {
        return;
    }

    if is_collectable(worker, prepared) {
        prepared.outgoing.count_upload(UploadInFlight::begin(Arc::clone(chosen.backend())));
    }
}

/// False if the application needs the parts of the body as they arrive, or if no buffer could hold the body.
fn is_collectable(worker: &Worker, prepared: &PreparedRequest) -> bool {
    let headers = &prepared.outgoing.headers;
    let is_grpc = headers
        .get(CONTENT_TYPE)
        .and_then(|content_type| content_type.as_bytes().get(..GRPC_TYPE.len()))
        .is_some_and(|beginning| beginning.eq_ignore_ascii_case(GRPC_TYPE));
    let is_resumable = RESUMABLE_HEADERS.iter().any(|name| headers.contains_key(name));
    let fits = prepared.outgoing.declared_length() <= worker.shared.buffers.request_bytes;

    fits && prepared.upgrade.is_none() && !is_grpc && !is_resumable
}
