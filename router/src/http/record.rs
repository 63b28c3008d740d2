//! The metrics and log record of one request, written when the request ends for any reason.

use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use common::application::TimeoutsSpec;
use common::time::Span;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use hyper::body::Body;
use tokio::sync::OwnedSemaphorePermit;

use crate::connections::client::Client;
use crate::http::refusal::Refusal;
use crate::http::streamed_body::{Progress, Upload};
use crate::statistics::RouteStatistics;
use crate::statistics::access_log::Line;
use crate::statistics::tally::FinishedRequest;
use crate::upstream::backend::Backend;
use crate::upstream::exchange::BackendConnection;
use crate::upstream::in_flight::InFlight;
use crate::upstream::trouble::GIVEN_UP_AFTER;
use crate::worker::Worker;

/// The status that is logged if the client disconnects before the response, as in nginx.
const CLIENT_CLOSED: StatusCode = match StatusCode::from_u16(499) {
    Ok(status) => status,
    Err(_) => StatusCode::BAD_REQUEST,
};

/// One request, from its head to the end of its response.
#[derive(Debug)]
pub(crate) struct Record {
    worker: Rc<Worker>,
    client: Rc<Client>,
    started: Instant,
    status: Option<StatusCode>,
    refusal: Option<Refusal>,
    is_complete: bool,
    /// The backend ended its response early.
    is_aborted: bool,
    /// The request is counted in [`Worker::requests`].
    has_slot: bool,
    /// The response has no length, so the client reads until the connection ends.
    ends_with_connection: bool,
    bytes_out: u64,
    upload: Option<Rc<Upload>>,
    retries: u32,
    /// The time from choosing the backend to the head of its response.
    upstream_time: Option<Duration>,
    in_flight: Option<InFlight>,
    /// Set if the route is known but no backend was chosen, or none responded.
    statistics: Option<Arc<RouteStatistics>>,
    /// The backend that did not respond, if the router generated the response.
    failed_backend: Option<Arc<Backend>>,
    /// The connection to the backend, which returns to the pool. Set only if the response is complete.
    connection: Option<Box<BackendConnection>>,
    /// None if the router keeps no access log.
    logged_head: Option<LoggedHead>,
    /// The request's turn within the application's limit on concurrent requests.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
}

/// Everything that a request occupies only until its backend has sent the whole response.
#[derive(Debug)]
pub(crate) struct BackendTurn {
    pub(crate) worker: Rc<Worker>,
    pub(crate) in_flight: InFlight,
    /// The request's turn within the application's limit on concurrent requests.
    _permit: Option<OwnedSemaphorePermit>,
}

/// Parts of the request's head that only the log needs.
#[derive(Debug)]
struct LoggedHead {
    method: Method,
    uri: Uri,
    host: Option<HeaderValue>,
    request_id: Option<HeaderValue>,
    /// The address of the visitor behind a trusted client.
    visitor: Option<String>,
}

impl Record {
    /// Starts the record of a request. Boxed, because the record moves many times with its request and response.
    pub(crate) fn begin<B>(worker: &Rc<Worker>, client: &Rc<Client>, request: &Request<B>) -> Box<Self> {
        client.activity.on_request(request.version());
        let logged_head = worker.log.is_some().then(|| LoggedHead {
            method: request.method().clone(),
            uri: request.uri().clone(),
            host: host(request),
            request_id: None,
            visitor: None,
        });

        Box::new(Self {
            worker: Rc::clone(worker),
            client: Rc::clone(client),
            started: Instant::now(),
            status: None,
            refusal: None,
            is_complete: false,
            is_aborted: false,
            has_slot: false,
            ends_with_connection: request.version() < http::Version::HTTP_11,
            bytes_out: 0,
            upload: None,
            retries: 0,
            upstream_time: None,
            in_flight: None,
            statistics: None,
            failed_backend: None,
            connection: None,
            logged_head,
            permit: None,
        })
    }

    /// Reserves one of the worker's slots for requests until the request ends.
    pub(crate) fn acquire_slot(&mut self) -> Result<(), Refusal> {
        let in_use = self.worker.requests.get();
        if in_use >= self.worker.shared.limits.requests {
            return Err(Refusal::Overloaded);
        }

        self.worker.requests.set(in_use + 1);
        self.has_slot = true;
        Ok(())
    }

    fn release_slot(&mut self) {
        if self.has_slot {
            self.has_slot = false;
            let in_use = self.worker.requests.get();
            self.worker.requests.set(in_use.saturating_sub(1));
        }
    }

    pub(crate) fn set_request_id(&mut self, id: HeaderValue) {
        if let Some(head) = &mut self.logged_head {
            head.request_id = Some(id);
        }
    }

    /// Logs this address instead of the proxy's. Its port is unknown.
    pub(crate) fn set_visitor(&mut self, visitor: IpAddr) {
        if let Some(head) = &mut self.logged_head {
            head.visitor = Some(SocketAddr::new(visitor, 0).to_string());
        }
    }

    /// The ID by which users can find this request: none without an access log, or without an application.
    pub(crate) fn searchable_id(&self) -> Option<&HeaderValue> {
        let has_application = self.in_flight.is_some() || self.statistics.is_some();
        if !has_application {
            return None;
        }
        self.logged_head.as_ref()?.request_id.as_ref()
    }

    pub(crate) fn set_upload(&mut self, upload: Rc<Upload>) {
        self.upload = Some(upload);
    }

    /// Counts the request at a newly chosen backend.
    pub(crate) fn set_in_flight(&mut self, in_flight: InFlight) {
        self.in_flight = Some(in_flight);
    }

    /// Gives up what the request occupies at its backend, to the task that reads the response ahead.
    pub(crate) fn hand_over_turn(&mut self) -> Option<BackendTurn> {
        let in_flight = self.in_flight.as_mut()?.hand_over();
        Some(BackendTurn { worker: Rc::clone(&self.worker), in_flight, _permit: self.permit.take() })
    }

    pub(crate) fn client(&self) -> Rc<Client> {
        Rc::clone(&self.client)
    }

    /// The chosen backend and its route.
    pub(crate) fn in_flight(&self) -> Option<&InFlight> {
        self.in_flight.as_ref()
    }

    /// Counts a failed attempt that is followed by another.
    pub(crate) fn on_retry(&mut self) {
        self.retries += 1;
        self.worker.statistics().retries.add(1);
    }

    /// Records the route, even if it has no backend.
    pub(crate) fn set_statistics(&mut self, statistics: &Arc<RouteStatistics>) {
        self.statistics = Some(Arc::clone(statistics));
    }

    /// The timeouts in the manifest of the chosen backend.
    pub(crate) fn timeouts(&self) -> TimeoutsSpec {
        self.in_flight.as_ref().map_or_else(TimeoutsSpec::default, |in_flight| in_flight.route().timeouts)
    }

    /// The `Strict-Transport-Security` header of the chosen backend's application.
    pub(crate) fn hsts(&self) -> Option<&HeaderValue> {
        self.in_flight.as_ref()?.route().hsts.as_ref()
    }

    /// The secret for the local API proxy, if the request goes there.
    pub(crate) fn proxy_secret(&self) -> Option<&HeaderValue> {
        self.in_flight.as_ref()?.route().proxy_secret.as_ref()
    }

    /// The timeout for the head of the chosen backend's response.
    pub(crate) fn answer_limit(&self) -> Option<Duration> {
        let limit = self.in_flight.as_ref()?.route().timeouts.answer;
        Some(limit.map_or(self.worker.shared.limits.response, Span::duration))
    }

    /// True while the client may still be sending its request.
    pub(crate) fn is_uploading(&self) -> bool {
        self.upload.as_ref().is_some_and(|upload| !upload.is_complete.get())
    }

    /// Waits until all output for the client has reached the kernel.
    pub(crate) fn poll_flushed(&self, ctx: &mut Context<'_>) -> Poll<()> {
        self.client.activity.bypass.poll_flushed(ctx)
    }

    /// Called if the backend sends nothing for too long in the middle of its response.
    pub(crate) fn on_backend_silent(&mut self) {
        self.refusal = Some(Refusal::BackendTimeout);
        self.mark_aborted();
    }

    /// Called if the backend ends its response early.
    pub(crate) fn mark_aborted(&mut self) {
        self.is_aborted = true;
    }

    /// Called when the head of the backend's response has arrived.
    pub(crate) fn on_response<B: Body>(&mut self, response: &Response<B>, upstream_time: Duration) {
        self.status = Some(response.status());
        let has_length = response.body().size_hint().exact().is_some();
        if has_length {
            self.ends_with_connection = false;
        }
        self.upstream_time = Some(upstream_time);
        if let Some(in_flight) = &self.in_flight {
            in_flight.backend().trouble.record_answer();
        }

        // Like a WebSocket, an event stream is idle for most of its life, so it gives up its turn.
        if self.permit.is_some() && is_event_stream(response) {
            self.permit = None;
        }
    }

    /// Called if the response comes from the cache instead of the chosen backend.
    pub(crate) fn on_cached_response(&mut self) {
        self.status = Some(StatusCode::OK);
    }

    /// When the request's head was read.
    pub(crate) fn started(&self) -> Instant {
        self.started
    }

    /// Called if the router responds with an error of its own.
    pub(crate) fn on_refusal(&mut self, refusal: Refusal) {
        self.status = Some(refusal.status());
        self.refusal = Some(refusal);
        self.worker.statistics().refusals.0[refusal.index()].add(1);

        self.release_slot();
        if let Some(in_flight) = self.in_flight.take() {
            self.statistics = Some(Arc::clone(&in_flight.route().statistics));
            self.failed_backend = Some(Arc::clone(in_flight.backend()));
        }
    }

    /// The error that the router has responded with.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        self.refusal
    }

    /// Called if the router responds instead of a backend, for example to a health check.
    pub(crate) fn on_local_response(&mut self, status: StatusCode) {
        self.status = Some(status);
        self.release_slot();
    }

    pub(crate) fn bytes_out(&self) -> u64 {
        self.bytes_out
    }

    pub(crate) fn add_bytes_out(&mut self, length: usize) {
        self.bytes_out += u64::try_from(length).unwrap_or(0);
    }

    /// Called when a tunnel has ended, with the bytes of each direction.
    pub(crate) fn on_tunnel_end(&mut self, from_client: u64, from_backend: u64) {
        let upload = Upload::default();
        upload.progress.set(Progress { bytes: from_client, ..Progress::default() });
        self.upload = Some(Rc::new(upload));
        self.bytes_out = from_backend;
    }

    /// Called when the response was complete.
    pub(crate) fn mark_complete(&mut self) {
        self.is_complete = true;
    }

    /// Keeps the connection until the request ends. It then returns to the pool, for later requests to its backend.
    pub(crate) fn keep_for_pool(&mut self, connection: Box<BackendConnection>) {
        self.connection = Some(connection);
    }

    /// The counters of the request's route, if the route is known.
    fn route_statistics(&self) -> Option<&Arc<RouteStatistics>> {
        match &self.in_flight {
            Some(in_flight) => Some(&in_flight.route().statistics),
            None => self.statistics.as_ref(),
        }
    }

    /// Counts the request in the metrics of its route, and in the statistics of its backend.
    fn count(&self, status: StatusCode, duration: Duration, bytes_in: u64) {
        let Some(statistics) = self.route_statistics() else {
            return;
        };

        let counters = statistics.for_worker(self.worker.index);
        counters.record(status, duration);
        counters.bytes_out.add(self.bytes_out);
        counters.bytes_in.add(bytes_in);
        if !self.is_complete {
            counters.aborted.add(1);
        }

        let backend = match &self.in_flight {
            Some(in_flight) => Some(in_flight.backend()),
            None => self.failed_backend.as_ref(),
        };
        if let Some(backend) = backend {
            self.record_trouble(backend, status, duration);
        }

        // The life of a tunnel says nothing about speed, so only the time until the 101 is counted.
        let is_tunnel = status == StatusCode::SWITCHING_PROTOCOLS;
        let latency = if is_tunnel { self.upstream_time.unwrap_or(duration) } else { duration };
        // Planned maintenance should not wake anyone.
        let is_unplanned_error = status.is_server_error() && self.refusal != Some(Refusal::Maintenance);
        let request = FinishedRequest {
            duration: latency,
            is_error: is_unplanned_error || self.is_aborted,
            bytes_in,
            bytes_out: self.bytes_out,
        };
        let tallies = backend.map_or(&statistics.no_backend, |backend| &backend.tallies);
        tallies.count(self.worker.index, request);
    }

    /// Records a timeout or a server error as evidence that the backend hangs or fails.
    fn record_trouble(&self, backend: &Backend, status: StatusCode, duration: Duration) {
        let has_client_given_up = self.status.is_none() && duration >= GIVEN_UP_AFTER;
        let has_timed_out = status == StatusCode::GATEWAY_TIMEOUT || has_client_given_up;
        let has_backend_responded = self.upstream_time.is_some();
        if has_timed_out && !has_backend_responded && !self.is_uploading() {
            backend.trouble.record_timeout(self.started + duration);
        }

        let has_failed = has_timed_out || status.is_server_error();
        if has_failed
            && let Some(head) = &self.logged_head
            && head.method == Method::GET
        {
            backend.trouble.record_error(head.uri.path(), self.started + duration);
        }
    }

    /// The line for the access log; none if the router keeps no log.
    fn log_line(&self, status: StatusCode, duration: Duration, bytes_in: u64) -> Option<Line<'_>> {
        let head = self.logged_head.as_ref()?;
        let backend = self.in_flight.as_ref().map(InFlight::backend);

        Some(Line {
            time: SystemTime::now(),
            remote: head.visitor.as_deref().unwrap_or(&self.client.remote_text),
            scheme: self.client.scheme.as_str(),
            method: &head.method,
            uri: &head.uri,
            host: head.host.as_ref(),
            request_id: head.request_id.as_ref(),
            status: status.as_u16(),
            route: self.route_statistics().map(|statistics| &statistics.log_fields),
            backend: backend.map(|backend| (backend.instance, backend.version)),
            bytes_in,
            bytes_out: self.bytes_out,
            duration,
            upstream: self.upstream_time,
            retries: self.retries,
            refusal: self.refusal,
            is_complete: self.is_complete,
        })
    }
}

fn is_event_stream<B>(response: &Response<B>) -> bool {
    let content_type = response.headers().get(header::CONTENT_TYPE);
    content_type.is_some_and(|content_type| content_type.as_bytes().starts_with(b"text/event-stream"))
}

/// The host as the client wrote it; in HTTP/2, it is part of the target.
fn host<B>(request: &Request<B>) -> Option<HeaderValue> {
    match request.headers().get(header::HOST) {
        Some(host) => Some(host.clone()),
        None => HeaderValue::try_from(request.uri().authority()?.as_str()).ok(),
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let status = self.status.unwrap_or(CLIENT_CLOSED);
        let now = Instant::now();
        let duration = now.saturating_duration_since(self.started);

        if let Some(connection) = self.connection.take()
            && let Some(in_flight) = &self.in_flight
        {
            self.worker.pool.put(in_flight.backend(), connection, now);
        }
        self.release_slot();

        let bytes_in = self.upload.as_ref().map_or(0, |upload| upload.progress.get().bytes);
        self.count(status, duration, bytes_in);
        if let Some(line) = self.log_line(status, duration, bytes_in)
            && let Some(log) = &self.worker.log
        {
            log.add(&line, now);
        }

        // Without a length, the client would take an orderly close for the end of a complete response.
        if !self.is_complete && self.ends_with_connection {
            self.client.activity.abort();
        }
        self.client.activity.on_request_end();
    }
}
