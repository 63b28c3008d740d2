//! Packages by digest: looking them up, resumable uploads, and downloads; also between pacemakers.
//!
//! For users who may not read any application that has the package, it does not exist until they have sent all of its
//! bytes.

mod assembly;
mod failures;
mod parts;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, head, put};
use bytes::Bytes;
use common::api::packages::{ASSEMBLE, DOWNLOAD, LIST_PARTS, LOOK_UP, PARTS_SUPPORT, SOURCE, STORE_PARTS, UPLOAD};
use common::api::{UPLOAD_LENGTH, UPLOAD_OFFSET};
use common::assignment::{PACKAGE_MAX_BYTES, PackageReference};
use common::digest::Digest;
use futures_util::{Stream, StreamExt as _, stream};
use http::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, RANGE};
use http::{HeaderMap, HeaderValue, StatusCode};
use pacemaker_core::command::{Command, CommitPackage};
use pacemaker_core::limits::PACKAGE_GRACE;
use pacemaker_core::lookups::releases::no_package;
use pacemaker_core::records::users::Author;
use pacemaker_raft::ProposeError;
use pacemaker_views::packages::stored::{is_referenced, may_use_package};

use crate::auth::random::random_key;
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::Path;
use crate::http::packages::failures::{fetch_failed, not_found, push_failed, refusal};
use crate::storage::blobs::{Incoming, UploadProgress};

/// How long the rest of an unwanted body is read, so that its sender gets the answer.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// The most attempts to report a package to the cluster. The leader does not change more often than this in a row.
const ATTEMPTS_MAX: u32 = 5;
/// The most packages in one answer to a peer that asks what is missing. The peer asks again for the rest.
const MISSING_MAX: usize = 1_000;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        raw_route(&LOOK_UP, head(lookup)),
        raw_route(&DOWNLOAD, get(download)),
        raw_route(&UPLOAD, put(upload)),
        typed_route(&PARTS_SUPPORT, parts::support),
        typed_route(&STORE_PARTS, parts::store),
        typed_route(&LIST_PARTS, parts::list),
        typed_route(&SOURCE, assembly::source),
        raw_route(&ASSEMBLE, put(assembly::assemble)),
    ]
}

async fn lookup(State(api): State<Arc<Api>>, caller: Caller, Path(digest): Path<Digest>) -> ApiResult<Response> {
    let file = incoming(&api, &caller, &digest).await;
    if !file.is_shared() {
        return Err(not_found(&digest, received_bytes(&api, file).await?));
    }

    if digest.is_list() {
        return parts::renew(&api, &digest).await.map(size_response);
    }

    let stored = stored(&api, &digest).await?;
    match (stored, committed_size(&api, &digest)) {
        (None, Some(size)) if api.packages.fetches.is_on_peer(&digest).await => {
            renew(&api, &digest, size).await?;
            Ok(size_response(size))
        }
        (Some(size), Some(_)) => {
            renew(&api, &digest, size).await?;
            Ok(size_response(size))
        }
        // The package is complete on this disk, but the log does not say so: an upload of no bytes completes it.
        (Some(size), None) => Err(not_found(&digest, size)),
        (None, _) => Err(not_found(&digest, received_bytes(&api, &digest).await?)),
    }
}

/// Refuses a package that does not exist for the caller. Also refuses a package that the cluster knows but every
/// pacemaker has lost, so that it is uploaded again.
pub(crate) async fn check_usable(api: &Api, caller: &Caller, digest: &Digest) -> ApiResult<()> {
    if !may_use(api, caller, digest).await {
        return Err(no_package(digest).into());
    }

    if digest.is_list() {
        return parts::intact_list(api, digest).await.map(drop);
    }

    let is_known = committed_size(api, digest).is_some();
    if is_known && is_lost(api, digest).await? {
        return Err(not_found(digest, received_bytes(api, digest).await?));
    }
    Ok(())
}

/// True if no pacemaker has the bytes of an archive.
async fn is_lost(api: &Api, digest: &Digest) -> ApiResult<bool> {
    Ok(stored(api, digest).await?.is_none() && !api.packages.fetches.is_on_peer(digest).await)
}

async fn download(State(api): State<Arc<Api>>, Path(digest): Path<Digest>, headers: HeaderMap) -> ApiResult<Response> {
    if digest.is_list() {
        return Err(parts::not_an_archive(&digest));
    }

    let local_size = stored(&api, &digest).await?;
    if local_size.is_none() && committed_size(&api, &digest).is_none() {
        // The package may have been committed a moment ago, through another pacemaker.
        api.proposer.barrier().await?;
    }
    let Some(size) = committed_size(&api, &digest).or(local_size) else {
        return Err(not_found(&digest, 0));
    };

    let offset = requested_offset(&headers, size)?;
    let content = read(&api, &digest, size, offset).await?;
    let package = PackageReference { digest, size };
    match content {
        Some(bytes) => Ok(respond(&api, bytes, size, offset)),
        None => {
            let mut bytes = api.packages.fetches.stream(&package, offset);
            let first = match bytes.next().await {
                Some(Err(error)) => return Err(fetch_failed(&error, &package)),
                first => first,
            };
            let bytes = stream::iter(first).chain(bytes);
            Ok(respond(&api, bytes, size, offset))
        }
    }
}

async fn upload(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(digest): Path<Digest>,
    request: Request,
) -> ApiResult<Response> {
    // The garbage collector must not delete the package between its last byte and the log entry.
    let gc_guard = api.packages.store.pin(&digest);

    let file = incoming(&api, &caller, &digest).await;
    let uploader = if file.is_shared() { None } else { caller.author() };
    let received = receive_body(&api, file, request).await?;
    if let UploadProgress::Part(length) = received {
        return Ok(partial(length));
    }

    let was_committed = commit(&api, digest, received, uploader).await?;
    drop(gc_guard);
    let status = if was_committed { StatusCode::OK } else { StatusCode::CREATED };
    Ok(status.into_response())
}

/// HEAD [`REPLICA_PACKAGE`](crate::consensus::peer_requests::REPLICA_PACKAGE).
pub(crate) async fn replica_lookup(State(api): State<Arc<Api>>, Path(digest): Path<Digest>) -> ApiResult<Response> {
    let gc_guard = api.packages.store.pin(&digest);
    let Some(size) = stored(&api, &digest).await? else {
        return Err(not_found(&digest, received_bytes(&api, &digest).await?));
    };

    if committed_size(&api, &digest).is_none() {
        make_durable(&api, &digest).await?;
    }
    drop(gc_guard);
    Ok(size_response(size))
}

/// GET [`REPLICA_PACKAGE`](crate::consensus::peer_requests::REPLICA_PACKAGE).
pub(crate) async fn replica_download(
    State(api): State<Arc<Api>>,
    Path(digest): Path<Digest>,
    headers: HeaderMap,
) -> ApiResult<Response> {
    let Some(local_size) = stored(&api, &digest).await? else {
        return Err(not_found(&digest, 0));
    };
    let size = committed_size(&api, &digest).unwrap_or(local_size);
    let offset = requested_offset(&headers, size)?;
    match read(&api, &digest, size, offset).await? {
        Some(bytes) => Ok(respond(&api, bytes, size, offset)),
        None => Err(not_found(&digest, 0)),
    }
}

/// PUT [`REPLICA_PACKAGE`](crate::consensus::peer_requests::REPLICA_PACKAGE).
pub(crate) async fn replica_upload(
    State(api): State<Arc<Api>>,
    Path(digest): Path<Digest>,
    request: Request,
) -> ApiResult<Response> {
    let gc_guard = api.packages.store.pin(&digest);
    let received = receive_body(&api, Incoming::from(&digest), request).await?;
    if received == UploadProgress::AlreadyStored {
        make_durable(&api, &digest).await?;
    }
    drop(gc_guard);
    Ok(match received {
        UploadProgress::Part(length) => partial(length),
        UploadProgress::Whole => StatusCode::CREATED.into_response(),
        UploadProgress::AlreadyStored => StatusCode::OK.into_response(),
    })
}

/// GET [`REPLICA_PACKAGES`](crate::consensus::peer_requests::REPLICA_PACKAGES): the packages that this pacemaker lacks,
/// or some of them if there are many.
pub(crate) async fn replica_missing(State(api): State<Arc<Api>>) -> axum::Json<Vec<Digest>> {
    let missing = api.packages.fetches.missing(&api.replica);
    axum::Json(missing.into_iter().take(MISSING_MAX).map(|package| package.digest).collect())
}

/// Receives the body. If it is refused, the rest is read and dropped.
async fn receive_body(api: &Api, file: Incoming, request: Request) -> ApiResult<UploadProgress> {
    let (parts, body) = request.into_parts();
    let mut body = body.into_data_stream();
    let progress = receive(api, file, &parts.headers, &mut body).await;
    if !matches!(progress, Ok(UploadProgress::Whole | UploadProgress::Part(_))) {
        drain(body).await;
    }
    progress
}

async fn receive<E>(
    api: &Api,
    file: Incoming,
    headers: &HeaderMap,
    body: &mut (impl Stream<Item = Result<Bytes, E>> + Unpin),
) -> ApiResult<UploadProgress> {
    if file.is_shared() && stored(api, file.digest()).await?.is_some() {
        return Ok(UploadProgress::AlreadyStored);
    }

    let offset = number_header(headers, UPLOAD_OFFSET)?;
    let total = number_header(headers, UPLOAD_LENGTH)?;
    if total > PACKAGE_MAX_BYTES {
        return Err(Failure::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "package_too_large",
            "The package is too large.",
            format!("The package has {total} bytes; at most {PACKAGE_MAX_BYTES} are allowed."),
        ));
    }

    let counter = api.metrics.package_bytes_received.clone();
    let counted_body = body.inspect(move |chunk| {
        if let Ok(chunk) = chunk {
            counter.inc_by(chunk.len() as u64);
        }
    });
    api.packages.store.receive(file, offset, total, counted_body).await.map_err(|error| refusal(error, total))
}

/// Copies a complete package to a majority, and adds it to the state. Returns true if it was there before.
///
/// An `uploader` may use the package only because they have uploaded it, and does not learn whether it was there
/// before.
async fn commit(api: &Api, digest: Digest, received: UploadProgress, uploader: Option<Author>) -> ApiResult<bool> {
    let Some(size) = stored(api, &digest).await? else {
        return Err(not_found(&digest, 0));
    };

    let is_committed = committed_size(api, &digest) == Some(size);
    if is_committed && uploader.is_none() {
        renew(api, &digest, size).await?;
        return Ok(true);
    }

    if received == UploadProgress::AlreadyStored {
        make_durable(api, &digest).await?;
    }
    let package = PackageReference { digest, size };
    if !is_committed {
        api.packages.pushes.to_majority(&package).await.map_err(|error| push_failed(&error, &package))?;
    }

    propose_as(api, Command::CommitPackage(CommitPackage { package }), uploader).await?;
    Ok(false)
}

/// Commits a package, and records its `uploader`, if it has one.
async fn propose_as(api: &Api, mut command: Command, uploader: Option<Author>) -> ApiResult<()> {
    if uploader.is_some() {
        let key = random_key().ok_or_else(|| {
            let reason = io::Error::other("could not generate random bytes");
            Failure::internal("recording who uploaded a package", &reason)
        })?;
        command = command.with_key(key).with_author(uploader);
    }
    propose(api, command).await
}

/// The upload of a package. Users who may not use the package can only continue what they have sent themselves.
async fn incoming(api: &Api, caller: &Caller, digest: &Digest) -> Incoming {
    match caller.user() {
        Some(user) if !may_use(api, caller, digest).await => Incoming::from_start(digest, &user.holder.name),
        Some(_) | None => Incoming::from(digest),
    }
}

/// True if the package exists for the caller: see [`pacemaker_views::packages::stored::may_use_package`].
async fn may_use(api: &Api, caller: &Caller, digest: &Digest) -> bool {
    let Some(user) = caller.user() else {
        return true;
    };

    let check = || api.read(|state| may_use_package(state, &user.holder, digest));
    if check() {
        return true;
    }
    // The package may have been uploaded a moment ago, through another pacemaker.
    api.catch_up().await;
    check()
}

/// A package that was looked up may be deployed next, so its grace period starts again before it ends.
async fn renew(api: &Api, digest: &Digest, size: u64) -> ApiResult<()> {
    let now = api.replica.now();
    let needs_renewal = api.read(|state| {
        state.packages().get(digest).is_some_and(|record| {
            let is_released = record.was_used && !is_referenced(state, digest);
            is_released || now.since(record.committed).0 > PACKAGE_GRACE.0 / 2
        })
    });

    if needs_renewal {
        let package = PackageReference { digest: digest.clone(), size };
        propose(api, Command::CommitPackage(CommitPackage { package })).await?;
    }
    Ok(())
}

/// Reports to the cluster that a package is stored. This can be repeated safely, so it is repeated if the answer was
/// lost.
async fn propose(api: &Api, command: Command) -> ApiResult<()> {
    for _ in 0..ATTEMPTS_MAX {
        match api.proposer.propose(command.clone()).await {
            Err(ProposeError::OutcomeUnknown) => {}
            result => {
                result??;
                return Ok(());
            }
        }
    }
    Err(ProposeError::OutcomeUnknown.into())
}

/// The size of a package, if the cluster knows it.
fn committed_size(api: &Api, digest: &Digest) -> Option<u64> {
    api.read(|state| Some(state.packages().get(digest)?.size))
}

async fn stored(api: &Api, digest: &Digest) -> ApiResult<Option<u64>> {
    api.packages.store.size(digest).await.map_err(|error| Failure::internal("looking up a package", &error))
}

async fn received_bytes(api: &Api, file: impl Into<Incoming>) -> ApiResult<u64> {
    api.packages.store.partial_size(file).await.map_err(|error| Failure::internal("looking up a package", &error))
}

async fn make_durable(api: &Api, digest: &Digest) -> ApiResult<()> {
    api.packages.store.make_durable(digest).await.map_err(|error| Failure::internal("storing a package", &error))
}

async fn read(
    api: &Api,
    digest: &Digest,
    size: u64,
    offset: u64,
) -> ApiResult<Option<impl Stream<Item = io::Result<Bytes>> + Send + use<>>> {
    api.packages.store.read(digest, size, offset).await.map_err(|error| Failure::internal("reading a package", &error))
}

fn size_response(size: u64) -> Response {
    let mut response = StatusCode::OK.into_response();
    response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(size));
    response
}

fn partial(length: u64) -> Response {
    let header = [(UPLOAD_OFFSET, length.to_string())];
    (StatusCode::ACCEPTED, header).into_response()
}

fn respond(
    api: &Api,
    bytes: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    size: u64,
    offset: u64,
) -> Response {
    let counter = api.metrics.package_bytes_sent.clone();
    let bytes = bytes.inspect(move |chunk| {
        if let Ok(chunk) = chunk {
            counter.inc_by(chunk.len() as u64);
        }
    });

    let mut response = Body::from_stream(bytes).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(CONTENT_LENGTH, HeaderValue::from(size - offset));

    if offset > 0 {
        let range = format!("bytes {offset}-{}/{size}", size.saturating_sub(1));
        let range = HeaderValue::try_from(range).expect("digits and signs are a header value");
        headers.insert(CONTENT_RANGE, range);
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    response
}

fn number_header(headers: &HeaderMap, name: &'static str) -> ApiResult<u64> {
    headers.get(name).and_then(|value| value.to_str().ok()).and_then(|value| value.parse().ok()).ok_or_else(|| {
        Failure::bad_request("upload_headers", format!("An upload needs the header `{name}` with a number of bytes."))
    })
}

/// The offset at which the answer begins.
fn requested_offset(headers: &HeaderMap, size: u64) -> ApiResult<u64> {
    let Some(range) = headers.get(RANGE) else {
        return Ok(0);
    };
    range_start(range).filter(|offset| *offset <= size).ok_or_else(|| {
        Failure::new(
            StatusCode::RANGE_NOT_SATISFIABLE,
            "range_invalid",
            "The range is not valid.",
            format!("Only ranges of the form `bytes=N-` are supported, with N at most {size}."),
        )
    })
}

fn range_start(range: &HeaderValue) -> Option<u64> {
    range.to_str().ok()?.strip_prefix("bytes=")?.strip_suffix('-')?.parse().ok()
}

/// Reads the rest of a body: if the connection is closed while the client is still sending, the client may lose the
/// answer.
async fn drain<E>(mut body: impl Stream<Item = Result<Bytes, E>> + Unpin) {
    let read_rest = async {
        let mut remaining = PACKAGE_MAX_BYTES;
        while let Some(Ok(chunk)) = body.next().await {
            remaining = remaining.saturating_sub(chunk.len() as u64);
            if remaining == 0 {
                return;
            }
        }
    };
    if tokio::time::timeout(DRAIN_TIMEOUT, read_rest).await.is_err() {
        tracing::debug!("the rest of an unwanted body did not arrive in time");
    }
}
