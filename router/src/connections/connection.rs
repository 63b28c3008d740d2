//! One connection of a client, from its arrival to its end.
//!
//! ```text
//!  arrives ──> rests ──> hyper serves requests ──> lingers, while its client is sending or has paused
//!                ^── no request for a moment ──┘
//! ```
//! At any moment, most connections are idle. For an idle connection, only the socket is kept: hyper needs ten times as
//! much memory.

use std::future::Future;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead as _, AsyncWriteExt as _, ReadBuf};

use crate::connections::activity::Activity;
use crate::connections::arrival::{AcceptedConnection, Handshake, ReadyClient};
use crate::connections::client::WatchedConnection;
use crate::connections::client_socket::ClientSocket;
use crate::connections::client_stream::ClientStream;
use crate::connections::linger;
use crate::http::borrowed::BodyRegistry;
use crate::http::intake::{BUFFER_BYTES, Intake, is_http2_preface};
use crate::http::protocol::Requests;
use crate::worker::Worker;

/// Serves one connection until it ends. The connection is registered as open as soon as this is called.
pub(crate) fn serve(
    worker: Rc<Worker>,
    bodies: Rc<BodyRegistry>,
    accepted: AcceptedConnection,
) -> impl Future<Output = ()> {
    let activity = Arc::new(Activity::new(Arc::clone(&worker.clock), worker.shared.limits.timeouts));
    let watched = Rc::new(WatchedConnection::new(Arc::clone(&activity)));
    let registration = worker.connections.register(&worker, Rc::clone(&watched));
    let handshake = Handshake::begin(&worker, activity, accepted);

    async move {
        let established = match handshake {
            Handshake::Done(established) => Some(established),
            Handshake::Pending(arrival) => watched.until_closed(arrival).await.flatten(),
        };
        let Some(established) = established else {
            return;
        };

        let client = Rc::clone(&established.client);
        if let Err(error) = serve_requests(worker, bodies, &watched, *established).await {
            tracing::debug!(remote = %client.remote, %error, "a client connection failed");
        }

        if let Some(socket) = client.activity.bypass.take_lingering() {
            // Boxed, like every rare wait, because each connection reserves room for this future.
            Box::pin(watched.linger(linger::drain(socket, &client.activity))).await;
        }
        drop(registration);
    }
}

/// Serves requests until the connection accepts no more.
async fn serve_requests(
    worker: Rc<Worker>,
    bodies: Rc<BodyRegistry>,
    watched: &WatchedConnection,
    established: ReadyClient,
) -> io::Result<()> {
    let ReadyClient { client, mut socket, mut buffered } = established;
    let mut is_first = true;
    loop {
        let received = watched.receive(await_request(&mut socket, &mut buffered, is_first)).await;
        if !is_first {
            worker.statistics().connections_resumed.add(1);
        }
        let Some(is_http_2) = received.transpose()?.flatten() else {
            watched.until_closed(socket.shutdown()).await.transpose()?;
            return Ok(());
        };

        is_first = false;
        let first_bytes = std::mem::take(&mut buffered);
        let requests = Requests { worker: Rc::clone(&worker), client: Rc::clone(&client), bodies: Rc::clone(&bodies) };
        // Boxed, so that an idle connection does not reserve room for hyper's servers.
        if is_http_2 {
            let stream = ClientStream::new(socket, Intake::http_2(first_bytes));
            Box::pin(requests.serve_http_2(stream, watched)).await;
            return Ok(());
        }

        let stream = ClientStream::new(socket, Intake::http_1(first_bytes));
        let Some(idle_socket) = Box::pin(requests.serve_http_1(stream, watched)).await else {
            return Ok(());
        };
        worker.statistics().connections_parked.add(1);
        socket = idle_socket;
    }
}

/// Waits for the next request. True if it uses HTTP/2, as its first bytes show; `None` if the client has closed the
/// connection.
async fn await_request(socket: &mut ClientSocket, buffered: &mut Vec<u8>, is_first: bool) -> io::Result<Option<bool>> {
    loop {
        if is_first {
            if let Some(is_http_2) = is_http2_preface(buffered) {
                return Ok(Some(is_http_2));
            }
        } else if !buffered.is_empty() {
            return Ok(Some(false));
        }

        if std::future::poll_fn(|ctx| poll_more(socket, buffered, ctx)).await? == 0 {
            return Ok(None);
        }
    }
}

/// Appends newly received bytes to `buffered`; returns their number.
fn poll_more(socket: &mut ClientSocket, buffered: &mut Vec<u8>, ctx: &mut Context<'_>) -> Poll<io::Result<usize>> {
    let mut scratch = [const { MaybeUninit::uninit() }; BUFFER_BYTES];
    let mut buffer = ReadBuf::uninit(&mut scratch);
    ready!(Pin::new(&mut *socket).poll_read(ctx, &mut buffer))?;

    let received = buffer.filled();
    if !received.is_empty() {
        socket.tracked().activity.on_read();
        buffered.extend_from_slice(received);
    }
    Poll::Ready(Ok(received.len()))
}
