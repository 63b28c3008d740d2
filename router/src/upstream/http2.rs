//! A connection to a backend that speaks HTTP/2.
//!
//! It carries one request at a time, so that a slow client or a failed connection affects no other request.

use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use node::dialer::Stream;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::http::intake::HEAD_MAX_BYTES;
use crate::http::request_body::RequestBody;

/// The flow control window of a response, which limits what is buffered for a slow client.
const WINDOW_BYTES: u32 = 256 * 1024;

/// Closes when it is dropped, even if an upload is waiting for the backend.
pub(crate) struct Http2Connection {
    pub(crate) sender: SendRequest<RequestBody>,
    _tasks: DropGuard,
}

impl Http2Connection {
    pub(crate) async fn handshake(stream: Stream) -> Result<Self, hyper::Error> {
        let tasks = ConnectionTasks(CancellationToken::new());
        let (sender, connection) = Builder::new(tasks.clone())
            .initial_stream_window_size(WINDOW_BYTES)
            .max_header_list_size(u32::try_from(HEAD_MAX_BYTES).unwrap_or(u32::MAX))
            .handshake(TokioIo::new(stream))
            .await?;
        // The request gets any error of the connection.
        tasks.execute(connection);
        Ok(Self { sender, _tasks: tasks.0.drop_guard() })
    }
}

/// Runs hyper's tasks for one connection on the worker's thread, until they are canceled.
#[derive(Clone)]
struct ConnectionTasks(CancellationToken);

impl<F: Future<Output: 'static> + 'static> Executor<F> for ConnectionTasks {
    fn execute(&self, task: F) {
        tokio::task::spawn_local(self.0.clone().run_until_cancelled_owned(task));
    }
}
