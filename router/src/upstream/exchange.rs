//! One connection to a backend, driven by the request that uses it.
//!
//! hyper splits a connection into a sender and a future that moves bytes. Running that future as its own task would
//! cost two wake-ups per request. Instead, the request's task polls it while it waits for the head and while it reads
//! the body, and an idle connection is not polled until it is used again. The connection gets its own task only when a
//! response starts before the request's body has ended, so that a slow reader cannot stop the upload.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use common::id::Generation;
use futures_util::future::Either;
use http::{Request, Response};
use hyper::body::{Body as _, Frame, Incoming};
use hyper::client::conn::http1::{Builder, Connection, SendRequest};
use hyper_util::rt::TokioIo;
use node::dialer::Stream;
use pin_project_lite::pin_project;
use tokio::task::coop::{Unconstrained, unconstrained};
use tokio::time::{Instant, Sleep};

use crate::http::intake::{HEAD_MAX_BYTES, LINES_MAX};
use crate::http::request_body::RequestBody;
use crate::http::streamed_body::{Progress, Upload};
use crate::upstream::backend_stream::{BackendStream, StreamState};
use crate::upstream::http2::Http2Connection;

/// How often a request without a response checks whether its backend is still trusted. Longer than the check that
/// follows, and short compared to a client's patience.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Why a request got no response.
pub(crate) type SendFailure = hyper::client::conn::TrySendError<Request<RequestBody>>;

/// A connection to a backend, for one request at a time. Its users box it, because it moves with each response.
pub(crate) struct BackendConnection {
    sender: Sender,
    driver: Driver,
    state: Arc<StreamState>,
    /// The generation of the mesh that chose this connection's path.
    pub(crate) mesh: Generation,
}

enum Sender {
    Http1(SendRequest<RequestBody>),
    Http2(Box<Http2Connection>),
}

enum Driver {
    /// Polled by the task that uses the connection.
    Inline(Box<Connection<TokioIo<BackendStream>, RequestBody>>),
    /// Polled by its own task; with HTTP/1, such a connection is not reused.
    Task,
    /// The connection has ended.
    Ended,
}

impl fmt::Debug for BackendConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let driver = match self.driver {
            Driver::Inline(_) => "inline",
            Driver::Task => "task",
            Driver::Ended => "ended",
        };
        f.debug_struct("BackendConnection").field("driver", &driver).finish_non_exhaustive()
    }
}

impl BackendConnection {
    /// Starts HTTP/1.1 on a new connection.
    pub(crate) async fn http1(stream: Stream) -> Result<Self, hyper::Error> {
        let state = Arc::new(StreamState::default());
        let stream = BackendStream::new(stream, Arc::clone(&state));
        let (sender, connection) = builder().handshake(TokioIo::new(stream)).await?;
        Ok(Self {
            mesh: Generation(0),
            sender: Sender::Http1(sender),
            driver: Driver::Inline(Box::new(connection)),
            state,
        })
    }

    /// Starts HTTP/1.1 on a new connection that may become a tunnel.
    pub(crate) async fn for_upgrade(stream: Stream) -> Result<Self, hyper::Error> {
        let state = Arc::new(StreamState::default());
        let stream = BackendStream::for_upgrade(stream, Arc::clone(&state));
        let (sender, connection) = builder().handshake(TokioIo::new(stream)).await?;
        spawn(connection.with_upgrades());
        Ok(Self { mesh: Generation(0), sender: Sender::Http1(sender), driver: Driver::Task, state })
    }

    /// Starts HTTP/2 on a new connection.
    pub(crate) async fn http2(stream: Stream) -> Result<Self, hyper::Error> {
        Ok(Self {
            mesh: Generation(0),
            sender: Sender::Http2(Box::new(Http2Connection::handshake(stream).await?)),
            driver: Driver::Task,
            state: Arc::default(),
        })
    }

    pub(crate) fn is_http2(&self) -> bool {
        matches!(self.sender, Sender::Http2(_))
    }

    /// Checks an idle connection: false if it is closed or still busy.
    ///
    /// Registers no waker, so the end of the connection does not wake the task that used it last.
    pub(crate) fn is_ready(&mut self) -> bool {
        self.driver.drive(&mut Context::from_waker(Waker::noop()));
        match (&self.sender, &self.driver) {
            (Sender::Http1(sender), Driver::Inline(_)) => sender.is_ready() && !self.state.is_last(),
            (Sender::Http1(_), Driver::Task | Driver::Ended) => false,
            (Sender::Http2(http2), _) => http2.sender.is_ready(),
        }
    }

    /// Replaces the target of the next request.
    pub(crate) fn set_target(&self, target: Option<Bytes>) {
        self.state.request(target);
    }

    /// Sends `request` and waits for the head of the response, at most for `limit` after `chosen_at`.
    ///
    /// Progress of `upload` restarts the backend's timeout, and the time spent waiting for the client is not counted.
    /// Meanwhile, `should_probe` is called periodically.
    pub(crate) fn send<D: Fn() -> bool>(
        &mut self,
        request: Request<RequestBody>,
        chosen_at: std::time::Instant,
        limit: Duration,
        upload: Option<Rc<Upload>>,
        should_probe: D,
    ) -> SendFuture<'_, impl Future<Output = Result<Response<Incoming>, SendFailure>>, D> {
        let chosen_at = Instant::from(chosen_at);
        SendFuture {
            // Only `drive` can produce the response, so this future needs no waker. It must run unconstrained: if
            // Tokio's budget made it return early, nothing would wake it again.
            response: unconstrained(match &mut self.sender {
                Sender::Http1(sender) => Either::Left(sender.try_send_request(request)),
                Sender::Http2(http2) => Either::Right(Box::pin(http2.sender.try_send_request(request))),
            }),
            driver: &mut self.driver,
            timer: tokio::time::sleep_until(chosen_at + limit.min(CHECK_INTERVAL)),
            deadline: chosen_at + limit,
            limit,
            upload,
            should_probe,
            progress: Progress::default(),
            has_waited: false,
        }
    }

    /// Moves the connection to its own task, because its request's body has not ended.
    pub(crate) fn detach(&mut self) {
        let Driver::Inline(connection) = std::mem::replace(&mut self.driver, Driver::Task) else {
            return;
        };
        spawn(connection);
    }

    /// Reads the next part of a response's body.
    pub(crate) fn poll_body(
        &mut self,
        body: &mut Incoming,
        ctx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let read = |ctx: &mut Context<'_>| Pin::new(&mut *body).poll_frame(ctx);
        self.driver.poll_output(ctx, read)
    }
}

/// Drives a connection in its own task.
fn spawn(connection: impl Future<Output = hyper::Result<()>> + 'static) {
    tokio::task::spawn_local(host::bugs::contain(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "a connection to a backend failed");
        }
    }));
}

impl Driver {
    /// Polls something that the connection produces, and drives the connection if that is not ready yet.
    fn poll_output<T>(&mut self, ctx: &mut Context<'_>, mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
        if matches!(self, Self::Task) {
            return poll(ctx);
        }

        let mut without_waker = Context::from_waker(Waker::noop());
        if let Poll::Ready(output) = poll(&mut without_waker) {
            return Poll::Ready(output);
        }

        self.drive(ctx);
        poll(&mut without_waker)
    }

    fn drive(&mut self, ctx: &mut Context<'_>) {
        let Self::Inline(connection) = self else {
            return;
        };
        if let Poll::Ready(result) = Pin::new(connection).poll(ctx) {
            if let Err(error) = result {
                tracing::debug!(%error, "a connection to a backend failed");
            }
            // Dropping the connection returns the requests that it had not started to send.
            *self = Self::Ended;
        }
    }
}

/// The outcome of a request that was sent. The failure is boxed, because it can contain the whole request.
pub(crate) type Sent = Result<Response<Incoming>, Box<SendFailure>>;

/// The event that ended a wait for a response.
#[derive(Debug)]
pub(crate) enum WaitOutcome {
    /// The head of the response arrived, or the connection ended.
    Sent(Sent),
    /// The backend's timeout has expired, or the client's timeout if the backend was waiting for the upload.
    TimedOut,
    /// The backend may be gone. Poll again to continue waiting.
    ShouldProbe,
}

pin_project! {
    /// A request in progress. Written by hand, because an `async fn` would store the request twice.
    pub(crate) struct SendFuture<'connection, R, D> {
        #[pin]
        response: Unconstrained<R>,
        driver: &'connection mut Driver,
        #[pin]
        timer: Sleep,
        deadline: Instant,
        limit: Duration,
        upload: Option<Rc<Upload>>,
        should_probe: D,
        progress: Progress,
        has_waited: bool,
    }
}

impl<R, D> Future for SendFuture<'_, R, D>
where
    R: Future<Output = Result<Response<Incoming>, SendFailure>>,
    D: Fn() -> bool,
{
    type Output = WaitOutcome;

    fn poll(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<WaitOutcome> {
        let mut this = self.project();
        // The response has probably arrived. If hyper got the task's waker now, reading the body would wake the task.
        if std::mem::replace(this.has_waited, true) && this.upload.is_none() {
            this.driver.drive(&mut Context::from_waker(Waker::noop()));
        }

        let response = |ctx: &mut Context<'_>| this.response.as_mut().poll(ctx);
        if let Poll::Ready(sent) = this.driver.poll_output(ctx, response) {
            return Poll::Ready(WaitOutcome::Sent(sent.map_err(Box::new)));
        }

        if let Some(upload) = this.upload
            && *this.progress != upload.progress.get()
        {
            *this.progress = upload.progress.get();
            let now = Instant::now();
            *this.deadline = now + *this.limit;
            if this.progress.is_awaited {
                *this.deadline += upload.pause_limit;
            }
            let next_check = now + CHECK_INTERVAL.min(*this.limit);
            this.timer.as_mut().reset(next_check);
        }

        while this.timer.as_mut().poll(ctx).is_ready() {
            let now = Instant::now();
            if now >= *this.deadline {
                return Poll::Ready(WaitOutcome::TimedOut);
            }
            let next_check = (now + CHECK_INTERVAL).min(*this.deadline);
            this.timer.as_mut().reset(next_check);
            if (this.should_probe)() {
                return Poll::Ready(WaitOutcome::ShouldProbe);
            }
        }

        Poll::Pending
    }
}

/// As lenient as browsers: an invalid header line is dropped, not the whole response.
fn builder() -> Builder {
    let mut builder = Builder::new();
    builder
        // This also limits the size of each part of a body.
        .max_buf_size(HEAD_MAX_BYTES)
        .max_headers(LINES_MAX)
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true);
    builder
}
