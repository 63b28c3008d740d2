//! Handles one request in four steps, which [`serve`] lists: prepare, admit, exchange, finish.
//!
//! A request is retried, preferably at another backend, only if it cannot take effect twice:
//! - If nothing of it was sent, it can be retried whatever its method is.
//! - If it was sent and no response arrived, it is retried once, provided that it is idempotent and has no body.
//!
//! A backend may close an idle connection just when it is reused; the retry then uses a new connection. A machine that
//! has vanished never closes its connections. So if a repeatable request waits long for its response, the router checks
//! whether the backend's address still responds, and if not, sends the request again.

mod admission;
mod backends;
mod collection;
mod earlier_assets;
mod outgoing;
mod own;
mod prepared;
mod tunnel;
mod visit;

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common::time::Span;
use http::header::{AUTHORIZATION, CONNECTION, STRICT_TRANSPORT_SECURITY};
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::{Body as _, Incoming};

use crate::connections::client::Client;
use crate::http::backend_body::BackendBody;
use crate::http::body::ResponseBody;
use crate::http::borrowed::{BodyRegistry, ClientBody};
use crate::http::file_cache::PartialFile;
use crate::http::record::Record;
use crate::http::refusal::Refusal;
use crate::http::{answer, headers, read_ahead};
use crate::upstream::backend::Backend;
use crate::upstream::exchange::{BackendConnection, SendFailure, Sent, WaitOutcome};
use crate::worker::Worker;
use backends::{ChosenBackend, FailedAttempts, Purpose};
use outgoing::OutgoingRequest;
use prepared::PreparedRequest;
use tunnel::Tunnel;
use visit::Visit;

/// Retries after the first attempt. Two are enough to hide one dead backend and one stale connection, or two backends
/// that died together.
const RETRIES_MAX: u32 = 2;

/// Handles one request of `client`; a failure becomes an error response. `bodies` stores the response bodies lent to
/// HTTP/2 clients.
///
/// Everything that does not wait happens before the future is created, and the future stores its data only once. That
/// keeps the future small: it is moved for each request, and every connection reserves room for it.
pub(crate) fn serve(
    worker: Rc<Worker>,
    client: Rc<Client>,
    bodies: &Rc<BodyRegistry>,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response<ClientBody>, !>> + use<> {
    // Prepare: check the request. The router answers ACME challenges and redirects to HTTPS itself.
    let http2_bodies = (request.version() == Version::HTTP_2).then(|| Rc::clone(bodies));
    // With HTTP/1, hyper leaves out the body of a response to HEAD. With HTTP/2, it would send it.
    let omits_body = http2_bodies.is_some() && request.method() == Method::HEAD;
    let mut record = Record::begin(&worker, &client, &request);
    let is_health_check = answer::is_health_check(request.method(), request.uri());
    let mut prepared = PreparedRequest::new(&worker, &client, &mut record, request);
    let mut local_response = match &prepared {
        Ok(prepared) => own::respond(&worker, &client, &mut record, prepared),
        Err(_) => None,
    };

    async move {
        // Admit: apply the rules of the hostname, and collect the upload.
        if local_response.is_none()
            && let Ok(prepared) = &mut prepared
            && admission::is_needed(&worker, prepared)
        {
            local_response = Box::pin(admission::admit(&worker, &mut record, prepared)).await;
        }

        // Exchange: ask a backend, unless the router already has a response.
        let outcome = if let Some(response) = local_response {
            record.on_local_response(response.status());
            Outcome::Local(response)
        } else {
            let exchanged = match &mut prepared {
                Ok(prepared) => exchange(&worker, &mut record, prepared).await,
                Err(refusal) => Err(*refusal),
            };
            flush_interim_responses(&client).await;
            exchanged
                .and_then(|source| outcome_of(source, &record, &mut prepared))
                .unwrap_or_else(|refusal| fail(&worker, &mut record, refusal, is_health_check))
        };

        // Finish: complete the response, and give it to hyper.
        let visit = prepared.as_mut().ok().and_then(|prepared| prepared.visit.take());
        if matches!(outcome, Outcome::Local(_) | Outcome::Refused(..)) {
            drop(prepared);
            stop_reading(&record).await;
        }
        Ok(finish(outcome, visit, record, ClientConnection { worker, client, http2_bodies, omits_body }))
    }
}

/// The connection on which a request arrived, and which gets its response.
struct ClientConnection {
    worker: Rc<Worker>,
    client: Rc<Client>,
    /// The registry for response bodies that are lent to hyper; `None` with HTTP/1.
    http2_bodies: Option<Rc<BodyRegistry>>,
    /// The response must have no body, and hyper does not see to that.
    omits_body: bool,
}

/// The result of a request, before its response is completed.
enum Outcome {
    /// A response from a backend or the cache, or to a health check.
    Response(Response<ResponseBody>),
    /// A backend's 101, and the tunnel that follows it.
    Tunnel(Response<ResponseBody>, Tunnel),
    /// The router's own response, from before any backend was chosen.
    Local(Box<Response<ResponseBody>>),
    /// An error, with the timeout of the chosen backend.
    Refused(Refusal, Option<Duration>),
}

/// Sends interim responses before the final response, which hyper would write immediately.
async fn flush_interim_responses(client: &Client) {
    let bypass = &client.activity.bypass;
    if bypass.has_output() {
        std::future::poll_fn(|ctx| bypass.poll_flushed(ctx)).await;
    }
}

/// Records that a request could not be forwarded. A health check without a route is for the router itself.
fn fail(worker: &Worker, record: &mut Record, refusal: Refusal, is_health_check: bool) -> Outcome {
    if is_health_check && refusal.is_unrouted() {
        let response = answer::health(worker.is_ready());
        record.on_local_response(response.status());
        return Outcome::Response(response);
    }

    let refusal = match refusal {
        // Load balancers send health checks without a host, and should retry soon.
        Refusal::NoHost if !worker.has_routes() => Refusal::NoTable,
        refusal => refusal,
    };
    let answer_limit = record.answer_limit();
    record.on_refusal(refusal);
    Outcome::Refused(refusal, answer_limit)
}

/// Lets hyper notice that the rest of the request will not be read, so that the response tells the client.
async fn stop_reading(record: &Record) {
    if record.is_uploading() {
        tokio::task::yield_now().await;
    }
}

/// Applies the hostname's rules to the response, and prepares it for hyper. `record` ends with its body or tunnel.
fn finish(
    outcome: Outcome,
    visit: Option<Box<Visit>>,
    record: Box<Record>,
    ClientConnection { worker, client, http2_bodies, omits_body }: ClientConnection,
) -> Response<ClientBody> {
    let (mut response, tunnel) = match outcome {
        Outcome::Response(response) => (response, None),
        Outcome::Tunnel(response, tunnel) => (response, Some(tunnel)),
        Outcome::Local(response) => (*response, None),
        Outcome::Refused(refusal, limit) => (answer::refuse(refusal, limit, record.searchable_id()), None),
    };
    if let Some(visit) = visit {
        visit.finish(&record, &mut response);
    }
    if omits_body {
        response.body_mut().clear_text();
    }

    if let Some(tunnel) = tunnel {
        tunnel.spawn(worker, client, record);
        return response.map(ClientBody::Owned);
    }

    response.body_mut().set_record(record);
    client.activity.bypass.set_may_be_tunnel(false);
    if worker.is_closing.get() && http2_bodies.is_none() {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }

    response.map(|body| match http2_bodies {
        Some(bodies) => ClientBody::new(bodies, Arc::clone(&client.activity), body),
        None => ClientBody::Owned(body),
    })
}

/// Turns the result of an exchange into a response for the client, or into a tunnel.
fn outcome_of(
    source: ResponseSource,
    record: &Record,
    prepared: &mut Result<Box<PreparedRequest>, Refusal>,
) -> Result<Outcome, Refusal> {
    let prepared = prepared.as_mut().map_err(|refusal| *refusal)?;
    let mut response = match (source, prepared.upgrade.take()) {
        (ResponseSource::Backend(backend_response, _), Some(client_side))
            if backend_response.response.status() == StatusCode::SWITCHING_PROTOCOLS =>
        {
            if record.is_uploading() {
                return Err(Refusal::BackendProtocol);
            }
            let (response, tunnel) = tunnel::accept(backend_response, client_side)?;
            return Ok(Outcome::Tunnel(response, tunnel));
        }
        (ResponseSource::Backend(backend_response, cache_copy), _) => {
            respond(backend_response, &prepared.outgoing, record, cache_copy)?
        }
        (ResponseSource::Cache(response), _) => response.map(ResponseBody::text),
    };

    if prepared.is_secure
        && let Some(hsts) = record.hsts()
    {
        response.headers_mut().entry(STRICT_TRANSPORT_SECURITY).or_insert_with(|| hsts.clone());
    }
    Ok(Outcome::Response(response))
}

/// The source of the response to a forwarded request.
enum ResponseSource {
    /// A backend's response. If it is cacheable, its body is also copied into the partial file.
    Backend(BackendResponse, Option<Box<PartialFile>>),
    /// A file from the cache, or from an earlier release.
    Cache(Response<Bytes>),
}

/// A response's head, and the connection that delivers its body.
struct BackendResponse {
    response: Response<Incoming>,
    connection: Box<BackendConnection>,
}

/// Sends a request to a backend of its route, and after a failure to another backend, if that is safe.
async fn exchange(
    worker: &Rc<Worker>,
    record: &mut Record,
    prepared: &mut PreparedRequest,
) -> Result<ResponseSource, Refusal> {
    let mut failed = FailedAttempts::default();
    let mut last_refusal = None;
    for retries in 0..=RETRIES_MAX {
        if retries > 0 {
            record.on_retry();
            failed.attempts = retries;
        }

        let mut chosen = match backends::choose(worker, record, prepared, &failed).await {
            Ok(chosen) => chosen,
            // If no other backend is left, report why the last attempt failed.
            Err(refusal) => return Err(last_refusal.unwrap_or(refusal)),
        };
        if chosen.backend.may_sleep() {
            Box::pin(chosen.backend.wake()).await;
            chosen.at = Instant::now();
        }

        let file_key = || prepared.outgoing.file_key(record);
        if let Some(response) = worker.file_cache.get(chosen.backend.number, chosen.at, file_key) {
            record.on_cached_response();
            return Ok(ResponseSource::Cache(response));
        }

        if let Some(proxy_secret) = record.proxy_secret() {
            prepared.outgoing.add_proxy_secret(proxy_secret.clone(), prepared.visitor_address);
            // The reader of `pm logs` or of an export may pause, and so may the program that feeds an import.
            if prepared.outgoing.headers.contains_key(AUTHORIZATION) {
                record.client().activity.allow_long_pauses();
            }
        }
        if let Some(in_flight) = record.in_flight()
            && prepared.outgoing.upload.is_some()
        {
            collection::count_if_streamed(worker, prepared, in_flight);
        }

        match attempt(worker, record, &chosen, prepared, &mut failed).await {
            Ok(backend_response) => {
                if let Some(releases) =
                    earlier_assets::candidates(record, &prepared.outgoing, &backend_response.response)
                    && let Some(response) = Box::pin(earlier_assets::find(releases, record, &prepared.outgoing)).await
                {
                    record.on_cached_response();
                    return Ok(ResponseSource::Cache(response));
                }

                let file_key = || prepared.outgoing.file_key(record);
                let cache_copy = worker.file_cache.begin(chosen.backend.number, &backend_response.response, file_key);
                return Ok(ResponseSource::Backend(backend_response, cache_copy));
            }
            Err(AttemptError::Final(refusal)) => return Err(refusal),
            Err(AttemptError::Retry(refusal)) => last_refusal = Some(refusal),
        }
    }

    Err(last_refusal.unwrap_or(Refusal::BackendRefused))
}

/// How one attempt failed.
enum AttemptError {
    /// Another attempt is allowed; the client gets this error if no attempt is left.
    Retry(Refusal),
    /// The request must not be sent again.
    Final(Refusal),
}

/// Sends a request to the chosen backend once, over an idle connection from the pool or over a new connection.
async fn attempt(
    worker: &Rc<Worker>,
    record: &mut Record,
    chosen: &ChosenBackend,
    prepared: &mut PreparedRequest,
    failed: &mut FailedAttempts,
) -> Result<BackendResponse, AttemptError> {
    let ChosenBackend { backend, at, .. } = chosen;
    let purpose = prepared.adapt_to_backend(record).map_err(AttemptError::Final)?;
    let outgoing = &mut prepared.outgoing;

    let may_reuse = purpose != Purpose::Upgrade && !failed.needs_fresh;
    let pooled = if may_reuse { worker.pool.take(backend, *at) } else { None };
    let is_reused = pooled.is_some();
    let mut connection = match pooled {
        Some(connection) => connection,
        None => match Box::pin(backends::connect(worker, backend, purpose)).await {
            Ok(connection) => connection,
            Err(refusal) => {
                failed.exclude(backend);
                return Err(AttemptError::Retry(refusal));
            }
        },
    };

    match send(worker, chosen, outgoing, &mut connection, failed).await? {
        Ok(response) => {
            backend.reach.clear();
            record.on_response(&response, at.elapsed());
            Ok(BackendResponse { response, connection })
        }
        Err(failure) => {
            if is_reused {
                failed.needs_fresh = true;
                failed.suspect = Some(backend.number);
            } else {
                failed.exclude(backend);
            }
            Err(decide_retry(outgoing, *failure, failed))
        }
    }
}

/// Sends a request and waits for the head of its response, as long as the backend may be alive.
///
/// The outer error means that the router stopped waiting. The error in [`Sent`] means that the connection failed.
async fn send(
    worker: &Rc<Worker>,
    ChosenBackend { backend, at, answer_limit }: &ChosenBackend,
    outgoing: &mut OutgoingRequest,
    connection: &mut BackendConnection,
    failed: &mut FailedAttempts,
) -> Result<Sent, AttemptError> {
    let is_replayable = outgoing.is_replayable;
    let should_probe = || {
        let is_suspect = || backend.is_draining() || backends::is_suspect(worker, backend);
        is_replayable && (is_suspect() || backend.reach.claim_probe())
    };

    connection.set_target(outgoing.backend_target());
    let request = outgoing.take();
    let upload = outgoing.upload.clone();
    let mut sending = pin!(connection.send(request, *at, *answer_limit, upload, should_probe));

    let mut outcome = sending.as_mut().await;
    loop {
        outcome = match outcome {
            WaitOutcome::Sent(sent) => return Ok(sent),
            WaitOutcome::TimedOut if outgoing.awaits_client() => {
                return Err(AttemptError::Final(Refusal::BadBody));
            }
            WaitOutcome::TimedOut => return Err(AttemptError::Final(Refusal::BackendTimeout)),
            // Boxed, like every rare wait, because each connection reserves room for this future.
            WaitOutcome::ShouldProbe => tokio::select! {
                biased;
                outcome = sending.as_mut() => outcome,
                has_vanished = Box::pin(backends::is_unreachable(worker, backend)) => {
                    if has_vanished {
                        return Err(give_up(backend, failed));
                    }
                    sending.as_mut().await
                }
            },
        };
    }
}

/// Abandons a backend that has vanished; only for repeatable requests.
fn give_up(backend: &Backend, failed: &mut FailedAttempts) -> AttemptError {
    tracing::debug!(instance = backend.instance.0, address = %backend.address, "a backend vanished during a request");

    failed.exclude(backend);
    let was_sent_before = std::mem::replace(&mut failed.was_sent, true);
    if was_sent_before {
        AttemptError::Final(Refusal::BackendUnreachable)
    } else {
        AttemptError::Retry(Refusal::BackendUnreachable)
    }
}

/// Decides whether a request that got no response may be sent again.
fn decide_retry(outgoing: &mut OutgoingRequest, mut failure: SendFailure, failed: &mut FailedAttempts) -> AttemptError {
    let unsent = failure.take_message();
    let was_sent = unsent.is_none();
    let was_sent_twice = was_sent && failed.was_sent;
    failed.was_sent |= was_sent;

    if let Some(upload) = &outgoing.upload {
        if upload.is_too_large() {
            return AttemptError::Final(Refusal::BodyTooLarge);
        }
        if upload.has_failed.get() {
            return AttemptError::Final(Refusal::BadBody);
        }
    }

    let error = failure.error();
    if error.is_parse_too_large() {
        return AttemptError::Final(Refusal::BackendHeadTooLarge);
    }
    if error.is_parse() || error.is_user() {
        return AttemptError::Final(Refusal::BackendProtocol);
    }

    if outgoing.restore(unsent) && !was_sent_twice {
        AttemptError::Retry(Refusal::BackendClosed)
    } else {
        AttemptError::Final(Refusal::BackendClosed)
    }
}

/// Turns a backend's response into the response for the client.
fn respond(
    backend_response: BackendResponse,
    outgoing: &OutgoingRequest,
    record: &Record,
    cache_copy: Option<Box<PartialFile>>,
) -> Result<Response<ResponseBody>, Refusal> {
    let BackendResponse { response, mut connection } = backend_response;
    let (mut parts, body) = response.into_parts();
    if parts.status.is_informational() {
        return Err(Refusal::BackendProtocol);
    }

    let mut should_close = false;
    if let Some(upload) = &outgoing.upload
        && !upload.is_forwarded()
    {
        // A backend that closes its connection will not read the rest of the request, and the client should know.
        let is_backend_done =
            upload.has_ended.get() || parts.version < Version::HTTP_11 || headers::wants_close(&parts.headers);
        should_close = is_backend_done && !upload.is_complete.get();
        connection.detach();
    }

    headers::forward_response(&mut parts.headers);
    if should_close {
        parts.headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    parts.version = Version::HTTP_11;

    let may_be_large = body.size_hint().upper().is_none_or(|length| length > read_ahead::DIRECT_BYTES);
    let idle_limit = record.timeouts().idle.map(Span::duration);
    let mut body = ResponseBody::backend(BackendBody::new(body, connection, idle_limit, cache_copy));
    if may_be_large && read_ahead::is_wanted(record, &parts.headers) {
        body.allow_reading_ahead();
    }
    Ok(Response::from_parts(parts, body))
}
