//! Chooses a backend for each request, connects to it, and ejects it if that fails.
//!
//! If a worker cannot connect to a backend, it ejects the backend: it prefers any other usable backend, and probes the
//! ejected backend in the background. Meanwhile, the other workers avoid that backend too. Clients that disconnect, bad
//! responses and slow responses never eject a backend.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use host::Backoff;
use tokio::time::{timeout, timeout_at};

use super::{PreparedRequest, RETRIES_MAX, visit};
use crate::http::record::Record;
use crate::http::refusal::Refusal;
use crate::table::routes::CompiledTable;
use crate::upstream::backend::Backend;
use crate::upstream::exchange::BackendConnection;
use crate::upstream::in_flight::InFlight;
use crate::upstream::reach::{PROBE_TIMEOUT, is_local_error, is_refusal};
use crate::upstream::select::{self, Candidate};
use crate::worker::Worker;

/// The delay between two probes of an ejected backend, and so the longest time until its recovery is noticed.
const PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// How many requests one worker holds at a time; each needs memory for its connection and head.
pub(super) const HELD_MAX: u64 = 1_024;

/// The purpose of a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// An ordinary request.
    Request,
    /// A request that becomes a tunnel if the backend agrees.
    Upgrade,
    /// A request to a backend that speaks HTTP/2.
    Http2,
}

/// What earlier attempts of the same request have shown.
#[derive(Debug, Default)]
pub(super) struct FailedAttempts {
    /// Backends that must not be tried again.
    backends: [Option<u64>; 1 + RETRIES_MAX as usize],
    /// An idle connection turned out to be closed, so all further attempts use new connections.
    pub(super) needs_fresh: bool,
    /// The backend of that connection. It may be healthy and have closed an idle connection, or be shutting down while
    /// its port still accepts connections. So another backend is preferred, if there is one.
    pub(super) suspect: Option<u64>,
    /// The number of earlier attempts.
    pub(super) attempts: u32,
    /// The request was sent to a backend that did not respond. That may happen only once, so that a request that
    /// crashes an application does not reach all of its instances.
    pub(super) was_sent: bool,
}

impl FailedAttempts {
    pub(super) fn exclude(&mut self, backend: &Backend) {
        if let Some(free) = self.backends.iter_mut().find(|entry| entry.is_none()) {
            *free = Some(backend.number);
        }
    }

    fn suspects(&self, backend: &Backend) -> bool {
        self.suspect == Some(backend.number)
    }

    fn excludes(&self, backend: &Backend) -> bool {
        self.backends.contains(&Some(backend.number))
    }
}

/// A chosen backend, which counts the request as in flight.
pub(super) struct ChosenBackend {
    pub(super) backend: Arc<Backend>,
    /// When the backend was chosen. Reuses the request's start time if nothing was waited for.
    pub(super) at: Instant,
    /// The timeout for the head of the backend's response.
    pub(super) answer_limit: Duration,
}

impl ChosenBackend {
    fn new(record: &mut Record, backend: Arc<Backend>, in_flight: InFlight, at: Instant) -> Self {
        record.set_in_flight(in_flight);
        Self { backend, at, answer_limit: record.answer_limit().unwrap_or_default() }
    }
}

/// The result of looking for a backend in the table.
enum Selection {
    Chosen(Arc<Backend>, InFlight),
    /// The route has no backend now, and requests should wait.
    Hold,
    Refused(Refusal),
}

/// Chooses a backend and counts the request there; waits for one if the route says so.
pub(super) async fn choose(
    worker: &Worker,
    record: &mut Record,
    request: &PreparedRequest,
    failed: &FailedAttempts,
) -> Result<ChosenBackend, Refusal> {
    match try_choose(worker, record, request, failed) {
        Selection::Chosen(backend, in_flight) => {
            // The time that a request has waited for rules or for its upload must not shorten its timeout.
            let may_have_waited = failed.attempts > 0 || request.visit.is_some() || request.outgoing.was_collected();
            let at = if may_have_waited { Instant::now() } else { record.started() };
            Ok(ChosenBackend::new(record, backend, in_flight, at))
        }
        Selection::Refused(refusal) => Err(refusal),
        // Boxed, like every rare wait, because each connection reserves room for this future.
        Selection::Hold => Box::pin(wait_for_backend(worker, record, request, failed)).await,
    }
}

/// Waits until a newer table has a backend for the request, or until the limit on holding expires.
async fn wait_for_backend(
    worker: &Worker,
    record: &mut Record,
    request: &PreparedRequest,
    failed: &FailedAttempts,
) -> Result<ChosenBackend, Refusal> {
    let held_count = &worker.statistics().requests_held;
    if held_count.load(Ordering::Relaxed) >= HELD_MAX {
        return Err(Refusal::NoBackend);
    }

    let _held = HeldRequest::begin(held_count);
    let deadline = tokio::time::Instant::now() + worker.shared.limits.hold;

    loop {
        let table_changed = worker.table_changed.notified();
        match try_choose(worker, record, request, failed) {
            Selection::Chosen(backend, in_flight) => {
                let at = Instant::now();
                return Ok(ChosenBackend::new(record, backend, in_flight, at));
            }
            Selection::Refused(refusal) => return Err(refusal),
            Selection::Hold => {}
        }

        if timeout_at(deadline, table_changed).await.is_err() {
            return Err(Refusal::HoldExpired);
        }
    }
}

/// Counts a held request until this is dropped.
pub(super) struct HeldRequest<'worker>(&'worker AtomicU64);

impl<'worker> HeldRequest<'worker> {
    pub(super) fn begin(held_count: &'worker AtomicU64) -> Self {
        held_count.fetch_add(1, Ordering::Relaxed);
        Self(held_count)
    }
}

impl Drop for HeldRequest<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

fn try_choose(worker: &Worker, record: &mut Record, request: &PreparedRequest, failed: &FailedAttempts) -> Selection {
    worker.with_table(|table| choose_in_table(table, worker, record, request, failed))
}

fn choose_in_table(
    table: &CompiledTable,
    worker: &Worker,
    record: &mut Record,
    request: &PreparedRequest,
    failed: &FailedAttempts,
) -> Selection {
    let Some(route) = table.lookup(request.hostname.as_str()) else {
        return Selection::Refused(if worker.is_removed() {
            Refusal::Removed
        } else if worker.is_complete(table) {
            Refusal::NoRoute
        } else {
            Refusal::NoTable
        });
    };

    let visit = request.visit.as_deref();
    let route = visit.map_or(route, |visit| route.for_bucket(visit.bucket));
    let route = route.for_path(|| request.outgoing.uri.path());
    let sticky_index = match visit::recheck(visit, route) {
        Ok(sticky_index) => sticky_index,
        Err(refusal) => return Selection::Refused(refusal),
    };

    let candidate = |index: usize| {
        let backend = &route.backends[index];
        if failed.excludes(backend) {
            Candidate::Excluded
        } else if failed.suspects(backend) || backend.trouble.is_avoided() || is_suspect(worker, backend) {
            Candidate::Ejected
        } else {
            Candidate::Usable(backend.in_flight())
        }
    };
    let chosen = sticky_index
        .filter(|index| matches!(candidate(*index), Candidate::Usable(_)))
        .or_else(|| select::choose(route.backends.len(), worker.random.next(), candidate));

    match chosen {
        Some(index) => {
            let in_flight = InFlight::begin(Arc::clone(route), index);
            Selection::Chosen(Arc::clone(&route.backends[index]), in_flight)
        }
        None if route.hold && route.backends.is_empty() => Selection::Hold,
        None => {
            record.set_statistics(&route.statistics);
            Selection::Refused(if route.is_data_missing { Refusal::DataMissing } else { Refusal::NoBackend })
        }
    }
}

/// True if this or another worker could not connect to the backend.
pub(super) fn is_suspect(worker: &Worker, backend: &Backend) -> bool {
    backend.reach.is_failing() || worker.pool.is_ejected(backend)
}

/// Connects to `backend`, and ejects it if it cannot be reached.
pub(super) async fn connect(
    worker: &Rc<Worker>,
    backend: &Arc<Backend>,
    purpose: Purpose,
) -> Result<Box<BackendConnection>, Refusal> {
    worker.statistics().backend_connections.add(1);
    let limit = worker.shared.limits.connect;
    let mesh_generation = worker.pool.mesh.get();
    let started = Instant::now();

    let stream = match worker.shared.dialer.connect_within(backend.destination(), limit).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            tracing::debug!(
                instance = backend.instance.0,
                address = %backend.address,
                %error,
                "could not connect to a backend"
            );
            if !is_local_error(&error) {
                backend.reach.record_failure(started, is_refusal(&error));
                eject(worker, backend);
            }
            return Err(Refusal::BackendRefused);
        }
        Err(_elapsed) => {
            backend.reach.record_failure(started, false);
            eject(worker, backend);
            return Err(if backend.is_overloaded() { Refusal::BackendOverloaded } else { Refusal::BackendUnreachable });
        }
    };
    backend.reach.clear();

    let opened = match purpose {
        Purpose::Request => BackendConnection::http1(stream).await,
        Purpose::Upgrade => BackendConnection::for_upgrade(stream).await,
        Purpose::Http2 => BackendConnection::http2(stream).await,
    };
    let mut connection = opened.map_err(|_| Refusal::BackendClosed)?;
    connection.mesh = mesh_generation;
    Ok(Box::new(connection))
}

/// Probes a backend, and ejects it if nothing responds. Returns true only if it was already suspect, because a backend
/// that is silent for the first time may just be overloaded. A refused connection counts as a response: the backend may
/// still answer the requests that it has started, and otherwise its kernel closes their connections.
pub(super) async fn is_unreachable(worker: &Rc<Worker>, backend: &Arc<Backend>) -> bool {
    use rustix::io::Errno;

    if backend.is_overloaded() {
        return false;
    }

    let fatal_errors = [Errno::TIMEDOUT, Errno::HOSTUNREACH, Errno::NETUNREACH];
    let started = Instant::now();
    let was_suspect = backend.is_draining() || worker.pool.is_ejected(backend);
    let is_unreachable = match timeout(PROBE_TIMEOUT, worker.shared.dialer.connect(backend.destination())).await {
        Ok(Ok(_stream)) => false,
        Ok(Err(error)) => fatal_errors.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error())),
        Err(_elapsed) => true,
    };

    if is_unreachable {
        backend.reach.record_failure(started, false);
        eject(worker, backend);
    }

    is_unreachable && !backend.is_overloaded() && (was_suspect || backend.reach.is_unreachable())
}

fn eject(worker: &Rc<Worker>, backend: &Arc<Backend>) {
    if worker.pool.set_ejected(backend, true) {
        worker.statistics().ejections.add(1);
        tracing::info!(
            instance = backend.instance.0,
            address = %backend.address,
            worker = worker.index,
            "ejected a backend that could not be reached"
        );
        tokio::task::spawn_local(probe(Rc::clone(worker), Arc::clone(backend)));
    } else if !worker.pool.is_ejected(backend) {
        // This worker's table has dropped the backend, so nothing probes it.
        backend.reach.clear();
    }
}

/// Probes an ejected backend until it accepts a connection or the table drops it.
async fn probe(worker: Rc<Worker>, backend: Arc<Backend>) {
    let mut backoff = PROBE_BACKOFF;
    loop {
        let shutdown = worker.force_close.cancelled();
        if timeout(backoff.next_wait(), shutdown).await.is_ok() || !worker.pool.is_ejected(&backend) {
            // Once the probing ends, this worker would never notice that the backend has recovered.
            backend.reach.clear();
            return;
        }

        let started = Instant::now();
        let connect = worker.shared.dialer.connect(backend.destination());
        match timeout(worker.shared.limits.connect, connect).await {
            Ok(Ok(_stream)) => break,
            // The backend may be asleep, and only a request would wake it.
            Ok(Err(error)) if backend.lease.is_some() && is_refusal(&error) => break,
            Ok(Err(error)) if is_local_error(&error) => {}
            Ok(Err(error)) => backend.reach.record_failure(started, is_refusal(&error)),
            Err(_elapsed) => backend.reach.record_failure(started, false),
        }
    }

    backend.reach.clear();
    if worker.pool.set_ejected(&backend, false) {
        worker.statistics().readmissions.add(1);
        tracing::info!(
            instance = backend.instance.0,
            address = %backend.address,
            worker = worker.index,
            "an ejected backend accepts connections again"
        );
    }
}
