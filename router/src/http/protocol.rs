//! Serves the requests of one client with hyper, over HTTP/1 or HTTP/2.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};

use crate::connections::client::{
    CONNECTION_WINDOW_BYTES, Client, ConnectionSignal, STREAM_WINDOW_BYTES, WatchedConnection,
};
use crate::connections::client_socket::ClientSocket;
use crate::connections::client_stream::ClientStream;
use crate::http::borrowed::{BodyRegistry, ClientBody};
use crate::http::intake::{HEAD_MAX_BYTES, LINES_MAX};
use crate::http::proxy;
use crate::worker::Worker;

/// Concurrent requests on one HTTP/2 connection.
const STREAMS_MAX: u32 = 128;
/// Response bytes that are buffered for one HTTP/2 request.
const STREAM_BUFFER_BYTES: usize = 64 * 1024;
/// Streams that a client may reset before the router has handled them (rapid reset attacks).
const RESETS_MAX: usize = 32;

/// Runs the tasks that hyper spawns for HTTP/2 on the worker's own thread.
#[derive(Clone, Copy, Debug)]
struct LocalExecutor;

impl<F: Future<Output: 'static> + 'static> hyper::rt::Executor<F> for LocalExecutor {
    fn execute(&self, future: F) {
        drop(tokio::task::spawn_local(host::bugs::contain(future)));
    }
}

/// The handler for the requests of one client.
pub(crate) struct Requests {
    pub(crate) worker: Rc<Worker>,
    pub(crate) client: Rc<Client>,
    pub(crate) bodies: Rc<BodyRegistry>,
}

/// How serving a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Ended,
    /// The connection is idle, and will probably stay idle for a while.
    Idle,
}

impl Requests {
    fn handle(&self, request: Request<Incoming>) -> impl Future<Output = Result<Response<ClientBody>, !>> + use<> {
        let worker = Rc::clone(&self.worker);
        let client = Rc::clone(&self.client);
        proxy::serve(worker, client, &self.bodies, request)
    }

    /// Serves HTTP/1; returns the socket when the connection [rests](WatchedConnection::can_park).
    pub(crate) async fn serve_http_1(self, stream: ClientStream, watched: &WatchedConnection) -> Option<ClientSocket> {
        let remote = self.client.remote;
        let service = service_fn(move |request| self.handle(request));
        let mut builder = http1::Builder::new();
        // This also limits how much is buffered for a slow client.
        builder.max_buf_size(HEAD_MAX_BYTES).max_headers(LINES_MAX);
        let mut connection = builder.serve_connection(TokioIo::new(stream), service).with_upgrades();

        let finish = http1::UpgradeableConnection::graceful_shutdown;
        match drive(Pin::new(&mut connection), finish, watched, remote).await {
            Outcome::Ended => None,
            Outcome::Idle => connection.into_parts()?.io.into_inner().into_socket(),
        }
    }

    /// Serves HTTP/2 until the connection ends.
    pub(crate) async fn serve_http_2(self, stream: ClientStream, watched: &WatchedConnection) {
        let remote = self.client.remote;
        let service = service_fn(move |request| self.handle(request));
        let mut builder = http2::Builder::new(LocalExecutor);
        builder
            .timer(TokioTimer::new())
            .max_concurrent_streams(STREAMS_MAX)
            .max_pending_accept_reset_streams(RESETS_MAX)
            .max_local_error_reset_streams(RESETS_MAX)
            .max_send_buf_size(STREAM_BUFFER_BYTES)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_header_list_size(u32::try_from(HEAD_MAX_BYTES).unwrap_or(u32::MAX));

        let connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
        let finish = http2::Connection::graceful_shutdown;
        drive(connection, finish, watched, remote).await;
    }
}

/// Drives a connection, and obeys its worker's signals.
async fn drive<C: Future<Output = hyper::Result<()>>>(
    mut connection: Pin<&mut C>,
    finish: impl Fn(Pin<&mut C>),
    watched: &WatchedConnection,
    remote: SocketAddr,
) -> Outcome {
    let mut is_finishing = false;
    std::future::poll_fn(|ctx| {
        watched.register_waker(ctx);
        loop {
            match watched.signal() {
                // hyper would discard a partially read head.
                ConnectionSignal::Finish if !is_finishing && !watched.awaits_head() => {
                    is_finishing = true;
                    finish(connection.as_mut());
                }
                ConnectionSignal::Continue | ConnectionSignal::Finish => {}
                ConnectionSignal::End => return Poll::Ready(Outcome::Ended),
            }

            if let Poll::Ready(result) = connection.as_mut().poll(ctx) {
                if let Err(error) = result {
                    tracing::debug!(%remote, %error, "a client connection failed");
                }
                return Poll::Ready(Outcome::Ended);
            }

            if watched.can_park() {
                return Poll::Ready(Outcome::Idle);
            }
            let may_finish = watched.signal() == ConnectionSignal::Finish && !watched.awaits_head();
            if is_finishing || !may_finish {
                return Poll::Pending;
            }
        }
    })
    .await
}
