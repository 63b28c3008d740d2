//! One connection to a TCP port. Like a WebSocket, it counts as a request in flight until it ends.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::id::ApplicationId;
use common::rules::tcp::{PORT_PREAMBLE, TcpService};
use node::dialer::{Destination, Dialer, Stream};
use rustls::ServerConfig;
use tokio::io::{AsyncWriteExt as _, copy_bidirectional};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_util::io::InspectWriter;

use crate::connections::activity::Activity;
use crate::connections::client_socket::ClientSocket;
use crate::connections::tracked_socket::TrackedSocket;
use crate::http::refusal::Refusal;
use crate::rules::{access, maintenance};
use crate::statistics::tally::FinishedRequest;
use crate::table::routes::CompiledRoute;
use crate::upstream::in_flight::InFlight;
use crate::upstream::select::{self, Candidate};
use crate::worker::Worker;

/// Forwards a connection until it ends.
pub(super) async fn serve(worker: &Worker, stream: TcpStream, tls: Arc<ServerConfig>) -> io::Result<()> {
    let remote = stream.peer_addr()?;
    let local = stream.local_addr()?;
    let limits = worker.shared.limits;
    let (route, service) = find(worker, local.port())?;
    let rules = route.rules.as_ref().ok_or_else(|| refusal_error(Refusal::NoRoute))?;
    access::check_address(&rules.spec.restrictions, remote.ip()).map_err(refusal_error)?;
    maintenance::check(&rules.spec.restrictions, remote.ip()).map_err(refusal_error)?;
    rules.limiter.count(remote.ip(), Instant::now()).map_err(refusal_error)?;

    // What is written to either socket is noted, which covers all traffic in both directions.
    let activity = Arc::new(Activity::new(Arc::clone(&worker.clock), limits.timeouts));
    activity.allow_long_pauses();
    let socket = TrackedSocket::new(stream, Arc::clone(&activity));
    let mut client = if service.tls {
        let handshake = tls_handshake(worker, route.application, socket, tls);
        timeout(Duration::from_secs(limits.timeouts.head.into()), handshake).await??
    } else {
        ClientSocket::Plain(socket)
    };

    let started = Instant::now();
    let ConnectedBackend { stream: mut backend, in_flight, service } =
        timeout(limits.hold, connect(worker, service.port)).await??;
    let duration = started.elapsed();
    if service.proxy {
        backend.write_all(proxy_header(remote, local).as_bytes()).await?;
    }
    backend.flush().await?;

    let mut backend = InspectWriter::new(backend, |bytes| activity.on_write(bytes.len()));
    let copied = tokio::select! {
        copied = copy_bidirectional(&mut client, &mut backend) => copied,
        () = activity.until_idle(route.timeouts.idle) => Err(io::ErrorKind::TimedOut.into()),
    };

    let (bytes_in, bytes_out) = copied.as_ref().copied().unwrap_or_default();
    in_flight.backend().tallies.count(worker.index, FinishedRequest { duration, is_error: false, bytes_in, bytes_out });
    copied.map(drop)
}

fn refusal_error(refusal: Refusal) -> io::Error {
    io::Error::other(refusal.code())
}

fn find(worker: &Worker, port: u16) -> io::Result<(Arc<CompiledRoute>, TcpService)> {
    let route = worker.with_table(|table| table.ports.get(&port).cloned());
    let service = route.as_ref().and_then(|route| route.rules.as_ref()?.spec.tcp);
    route.zip(service).ok_or_else(|| refusal_error(Refusal::NoRoute))
}

/// Refuses the hostnames of other applications, because browsers send their cookies to every port.
async fn tls_handshake(
    worker: &Worker,
    application: ApplicationId,
    socket: TrackedSocket,
    tls: Arc<ServerConfig>,
) -> io::Result<ClientSocket> {
    let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), socket).await?;
    let owner = |name: &str| worker.with_table(|table| Some(table.lookup(name)?.application));
    if start.client_hello().server_name().is_some_and(|name| owner(name) != Some(application)) {
        return Err(refusal_error(Refusal::NoRoute));
    }
    Ok(ClientSocket::Tls(Box::new(start.into_stream(tls).await?)))
}

/// A backend that has accepted a connection.
struct ConnectedBackend {
    stream: Stream,
    in_flight: InFlight,
    /// The port's settings in the table from which the backend was chosen.
    service: TcpService,
}

/// Tries the backends of a port until one accepts, and waits for one during a handover.
async fn connect(worker: &Worker, port: u16) -> io::Result<ConnectedBackend> {
    let mut failed = Vec::new();
    loop {
        let changed = worker.table_changed.notified();
        let (route, service) = find(worker, port)?;
        let chosen = select::choose(route.backends.len(), worker.random.next(), |index| match &route.backends[index] {
            backend if failed.contains(&backend.number) => Candidate::Excluded,
            backend => Candidate::Usable(backend.in_flight()),
        });
        if chosen.is_none() && route.hold {
            changed.await;
            continue;
        }

        let index = chosen.ok_or_else(|| refusal_error(Refusal::NoBackend))?;
        let in_flight = InFlight::begin(route, index);
        let backend = in_flight.backend();
        backend.wake().await;
        if let Ok(Ok(stream)) =
            timeout(worker.shared.limits.connect, dial(&worker.shared.dialer, backend.destination(), service.to)).await
        {
            return Ok(ConnectedBackend { stream, in_flight, service });
        }
        failed.push(backend.number);
    }
}

/// Connects to a port in the instance's own network, or else to its allocated port.
async fn dial(dialer: &Dialer, destination: Destination, inner_port: Option<u16>) -> io::Result<Stream> {
    match (dialer.connect(Destination { inner_port, ..destination }).await, inner_port) {
        // The forwarders of older releases read the port from the connection.
        (Err(error), Some(port)) if error.kind() == io::ErrorKind::ConnectionRefused => {
            let mut stream = dialer.connect(destination.address.into()).await?;
            stream.write_all(&[&PORT_PREAMBLE[..], &port.to_be_bytes()].concat()).await?;
            Ok(stream)
        }
        (connected, _) => connected,
    }
}

fn proxy_header(remote: SocketAddr, local: SocketAddr) -> String {
    let from = remote.ip().to_canonical();
    let to = local.ip().to_canonical();
    let family = if from.is_ipv4() { 4 } else { 6 };
    format!("PROXY TCP{family} {from} {to} {} {}\r\n", remote.port(), local.port())
}
