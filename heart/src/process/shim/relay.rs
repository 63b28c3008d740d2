//! The relay of forwarders and tunnels: accepts connections, and copies bytes between two of them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use node::dialer::{Stream, copy};
use rustix::process::{Resource, getrlimit};
use socket2::{SockRef, TcpKeepalive};
use tokio::sync::Semaphore;

/// A listener accepts this many connections at once, or a quarter of the process's files if that is more, as for a
/// tunnel. A forwarder's memory does not count towards its instance's limit.
const CONNECTIONS_MAX: u32 = 16_384;
/// The delay after a failure to accept, which usually means that no file descriptors are left.
const ACCEPT_DELAY: Duration = Duration::from_millis(100);
/// The probes of an idle connection. A program's own probes end at the relay, so the relay must find a dead machine.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(15)).with_interval(Duration::from_secs(5));

/// Runs `handle` for each connection, forever. A failure closes the connection, and its client reports that.
pub(crate) async fn serve<S, A, Accepted, Handled>(accept: impl Fn() -> Accepted, handle: impl Fn(S) -> Handled)
where
    Accepted: Future<Output = io::Result<(S, A)>>,
    Handled: Future<Output = io::Result<()>> + Send + 'static,
{
    let file_limit = getrlimit(Resource::Nofile).current.and_then(|file_limit| u32::try_from(file_limit).ok());
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX.max(file_limit.unwrap_or(0) / 4) as usize));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let Ok((client, _)) = accept().await else {
            host::delay(ACCEPT_DELAY).await;
            continue;
        };
        let handled = handle(client);
        tokio::spawn(async move {
            let _permit = permit;
            handled.await
        });
    }
}

/// Configures two new connections, and carries the bytes between them.
pub(super) async fn join(mut client: Stream, server: io::Result<Stream>) -> io::Result<()> {
    let mut server = server.inspect_err(|_| reset(&mut client))?;
    configure(&socket(&mut client));
    configure(&socket(&mut server));
    carry(&mut client, server).await
}

/// Makes a socket send without delay, and notice a dead machine.
pub(super) fn configure(socket: &SockRef<'_>) {
    // These fail only for a connection that has ended, which the copy notices.
    socket.set_tcp_nodelay(true).ok();
    socket.set_tcp_keepalive(&KEEPALIVE).ok();
}

/// Copies in both directions. A failure resets both connections, so that neither side mistakes it for the end.
pub(super) async fn carry(client: &mut Stream, mut server: Stream) -> io::Result<()> {
    copy(client, &mut server).await.inspect_err(|_| {
        reset(client);
        reset(&mut server);
    })
}

fn reset(stream: &mut Stream) {
    if let Stream::Right(link) = stream {
        link.abandon();
    }
    socket(stream).set_linger(Some(Duration::ZERO)).unwrap_or_default();
}

fn socket(stream: &mut Stream) -> SockRef<'_> {
    SockRef::from(match stream {
        Stream::Left(plain) => &*plain,
        Stream::Right(link) => link.socket(),
    })
}

/// The address to which a client has connected, before a rule of nftables led it here.
pub(super) fn original_destination(client: &tokio::net::TcpStream) -> io::Result<std::net::SocketAddr> {
    let socket = SockRef::from(client);
    let local = client.local_addr()?;
    let original =
        if local.ip().to_canonical().is_ipv4() { socket.original_dst_v4() } else { socket.original_dst_v6() };
    Ok(original.ok().and_then(|address| address.as_socket()).unwrap_or(local))
}
