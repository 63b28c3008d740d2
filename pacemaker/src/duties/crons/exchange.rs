//! One request and its answer over one connection to an instance, which may behave in any way.
//!
//! Everything that an instance sends is limited: the head ([`HEAD_MAX_BYTES`]) and the body ([`BODY_READ_BYTES`]). The
//! caller limits the time. No name is looked up, no proxy is used, and no other address is ever connected to.

use std::future::pending;

use bytes::Bytes;
use host::error_chain;
use http::{HeaderMap, Request, Response, StatusCode, Version};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use node::dialer::Stream;

use crate::storage::blobs::{BODY_KEPT_BYTES, LogWriter};

/// The longest head of an answer, in bytes; real applications send much less.
const HEAD_MAX_BYTES: usize = 64 * 1024;
/// The most headers of an answer.
const HEADERS_MAX: usize = 100;
/// How much of a body is read. Shorter bodies are read completely, so that the application can finish writing.
pub(super) const BODY_READ_BYTES: u64 = 64 * 1024 * 1024;

/// An answer whose body has been read.
#[derive(Debug)]
pub(super) struct CompleteResponse {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: BodyEnd,
}

/// How a body ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BodyEnd {
    /// The body ended as the headers specified.
    Complete,
    /// The body is longer than [`BODY_READ_BYTES`].
    TooLong,
    /// The connection was closed early, after this many bytes.
    BrokenOff(u64),
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExchangeError {
    /// The instance closed or reset the connection.
    #[error("the connection was closed before an answer arrived")]
    Closed,
    /// The head of the answer is too long.
    #[error("the head of the answer has more than {HEAD_MAX_BYTES} bytes or {HEADERS_MAX} headers")]
    HeadTooLong,
    /// The answer is not HTTP.
    #[error("the answer is not HTTP/1")]
    NotHttp,
    /// Any other error.
    #[error("the request failed: {0}")]
    Other(String),
}

/// Sends a request, reads the answer, and writes it to `log` as it arrives. The connection is closed as soon as this
/// future ends or is dropped, not some time later.
pub(super) async fn exchange(
    stream: Stream,
    request: Request<Empty<Bytes>>,
    log: &mut LogWriter,
) -> Result<CompleteResponse, ExchangeError> {
    let request_line = format!("> {} {}", request.method(), request.uri());
    let (mut sender, connection) = http1::Builder::new()
        .max_buf_size(HEAD_MAX_BYTES)
        .max_headers(HEADERS_MAX)
        .handshake(TokioIo::new(stream))
        .await
        .map_err(|error| classify_error(&error))?;

    let driving = async {
        if let Err(error) = connection.await {
            tracing::trace!(%error, "the connection of a cron's request was closed with an error");
        }
        pending::<!>().await
    };
    let exchanging = async {
        let response = sender.send_request(request).await.map_err(|error| classify_error(&error))?;
        log.line(request_line.as_bytes()).await;
        log_head(&response, log).await;
        let (head, body) = response.into_parts();
        let body = read(body, log).await;
        Ok(CompleteResponse { status: head.status, headers: head.headers, body })
    };

    tokio::select! {
        response = exchanging => response,
        never = driving => match never {},
    }
}

async fn log_head(response: &Response<Incoming>, log: &mut LogWriter) {
    let version = if response.version() == Version::HTTP_10 { "HTTP/1.0" } else { "HTTP/1.1" };
    log.line(format!("{version} {}", response.status()).as_bytes()).await;
    for (name, value) in response.headers() {
        let line = [name.as_str().as_bytes(), b": ", value.as_bytes()].concat();
        log.line(&line).await;
    }
    log.line(b"").await;
}

async fn read(mut body: Incoming, log: &mut LogWriter) -> BodyEnd {
    let mut length: u64 = 0;
    let end = loop {
        match body.frame().await {
            None => break BodyEnd::Complete,
            Some(Err(_)) => break BodyEnd::BrokenOff(length),
            Some(Ok(frame)) => {
                // Trailers end a body, and are not needed.
                if let Ok(part) = frame.into_data() {
                    length += part.len() as u64;
                    log.body(&part).await;
                }
            }
        }
        if length > BODY_READ_BYTES {
            break BodyEnd::TooLong;
        }
    };

    if length > BODY_KEPT_BYTES {
        let line = format!("\n[{length} bytes were read; the first {BODY_KEPT_BYTES} are kept]");
        log.line(line.as_bytes()).await;
    }
    end
}

fn classify_error(error: &hyper::Error) -> ExchangeError {
    if error.is_parse_too_large() {
        ExchangeError::HeadTooLong
    } else if error.is_parse() {
        ExchangeError::NotHttp
    } else if error.is_incomplete_message() || error.is_closed() || is_reset(error) {
        ExchangeError::Closed
    } else {
        ExchangeError::Other(error_chain(error))
    }
}

fn is_reset(error: &hyper::Error) -> bool {
    use std::error::Error as _;

    error.source().and_then(|source| source.downcast_ref::<std::io::Error>()).is_some_and(|error| {
        matches!(error.kind(), std::io::ErrorKind::ConnectionReset | std::io::ErrorKind::BrokenPipe)
    })
}
