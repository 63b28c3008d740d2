//! Sends a request to a FastCGI program, and streams its response.
//!
//! The crate `fastcgi-client` reads nothing until it has sent the whole request. If a script responded to an upload
//! while it was arriving, both sides would wait forever.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::Path;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{HeaderName, HeaderValue, Method, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use rustix::net::{self, AddressFamily, SendFlags, SocketAddrUnix, SocketFlags, SocketType};
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;

use super::super::body::ResponseBody;
use super::record::{RecordKind, ResponsePart, is_end, read, request, write};

/// The largest head of a response, which is also the router's limit.
const HEAD_MAX_BYTES: usize = 64 << 10;
/// How many pieces of a response to buffer for a slow client, so that the program is free for other requests.
const QUEUED_CHUNKS: usize = 256;
/// The limit for uploads, unless the type has `limits.body`.
const DEFAULT_UPLOAD_BYTES: u64 = 256 << 20;
/// How far a body may exceed that limit, so that PHP can explain a near miss in its own page.
const FORM_BYTES: u64 = 1 << 20;
/// How much of a stored body to read at once.
const CHUNK_BYTES: usize = 32 << 10;

/// The largest upload that PHP accepts, in bytes.
pub(super) fn upload_limit() -> u64 {
    let limit = std::env::var(common::rules::UPLOAD_LIMIT_VARIABLE).ok();
    limit.and_then(|bytes| bytes.parse().ok()).unwrap_or(DEFAULT_UPLOAD_BYTES)
}

/// The complete body of a request, stored in a file so that a slow client does not occupy a scarce PHP process.
#[derive(Debug)]
pub(super) struct Upload(Option<File>);

impl Upload {
    /// Waits until the body has arrived, and returns its length.
    ///
    /// # Errors
    /// [`io::ErrorKind::FileTooLarge`] if the body exceeds the limit, because no other limit applies to this file.
    pub(super) async fn of(mut body: Incoming) -> io::Result<(Self, u64)> {
        if body.is_end_stream() {
            return Ok((Self(None), 0));
        }
        let max_bytes = upload_limit().saturating_add(FORM_BYTES);
        let too_long = || io::Error::from(io::ErrorKind::FileTooLarge);
        if body.size_hint().lower() > max_bytes {
            return Err(too_long());
        }

        let mut file = tempfile::tempfile()?;
        let mut length = 0;
        while let Some(frame) = body.frame().await {
            if let Ok(chunk) = frame.map_err(io::Error::other)?.into_data() {
                length += chunk.len() as u64;
                if length > max_bytes {
                    return Err(too_long());
                }
                file.write_all(&chunk)?;
            }
        }

        file.rewind()?;
        Ok((Self(Some(file)), length))
    }

    /// The next piece; empty at the end.
    fn next(&mut self) -> io::Result<Vec<u8>> {
        let mut chunk = vec![0; CHUNK_BYTES];
        let length = match &mut self.0 {
            Some(file) => file.read(&mut chunk)?,
            None => 0,
        };
        chunk.truncate(length);
        Ok(chunk)
    }
}

/// Sends a request, and returns when the head of the response has arrived.
pub(super) async fn exchange(
    socket: &Path,
    parameters: &[(String, Vec<u8>)],
    upload: Upload,
    method: &Method,
) -> io::Result<Response<ResponseBody>> {
    let mut source = BufReader::new(begin(socket, request(parameters), upload)?);
    let mut received = Vec::new();
    let head_end = loop {
        if let Some(head_end) = head_length(&received) {
            break head_end;
        }
        if received.len() > HEAD_MAX_BYTES {
            return Err(io::Error::other("the headers of its response are too long"));
        }
        match next(&mut source).await? {
            Some(chunk) => received.extend(chunk),
            None => return Err(io::Error::other("it ended without a response")),
        }
    };

    let rest = received.split_off(head_end);
    let mut response = parse_head(&received)?;

    // A page that has arrived completely needs one write here and one in the router. The response to HEAD has no body
    // from which its length could be taken.
    if *method != Method::HEAD && is_end(source.buffer()) && !has_framing(&response) {
        *response.body_mut() = ResponseBody::Text(rest.into());
        return Ok(response);
    }

    let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
    tokio::task::spawn_local(async move {
        let mut chunk = Ok(Some(rest));
        // If the client has disconnected, stop reading, so that the program notices.
        while let Some(result) = chunk.transpose() {
            let has_failed = result.is_err();
            if sender.send(result.map(Bytes::from)).await.is_err() || has_failed {
                return;
            }
            chunk = next(&mut source).await;
        }
    });

    *response.body_mut() = ResponseBody::Streaming(receiver);
    Ok(response)
}

/// True if the program itself says how the end of its response is found.
fn has_framing(response: &Response<ResponseBody>) -> bool {
    let headers = response.headers();
    headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING)
}

/// Connects, and sends what fits without waiting. A task sends the rest, if there is any.
///
/// A Unix socket connects immediately. Tokio would still wait for an event, while PHP wakes up and finds no request.
fn begin(path: &Path, mut records: Vec<u8>, upload: Upload) -> io::Result<OwnedReadHalf> {
    if upload.0.is_none() {
        write(&mut records, RecordKind::Body, &[]);
    }

    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    net::connect(&socket, &SocketAddrUnix::new(path)?)?;
    let sent = net::send(&socket, &records, SendFlags::NOSIGNAL)?;
    let (source, sink) = UnixStream::from_std(socket.into())?.into_split();

    if sent < records.len() || upload.0.is_some() {
        tokio::task::spawn_local(send(sink, records.split_off(sent), upload));
    }
    Ok(source)
}

/// Sends the records and the upload. Dropping `sink` then ends the stream, which a PHP process waits for before it
/// takes its next request. PHP does not take that for a disconnected client: only a failed write tells it so.
async fn send(mut sink: OwnedWriteHalf, mut records: Vec<u8>, mut upload: Upload) {
    // A write may fail, because the program does not have to read the whole body.
    while sink.write_all(&records).await.is_ok() && upload.0.is_some() {
        // If the file is unreadable, the request ends incomplete.
        let Ok(chunk) = upload.next() else { return };
        if chunk.is_empty() {
            upload.0 = None;
        }
        records.clear();
        write(&mut records, RecordKind::Body, &chunk);
    }
}

/// The next piece of a response. Error messages go to the instance's log.
async fn next(source: &mut BufReader<OwnedReadHalf>) -> io::Result<Option<Vec<u8>>> {
    loop {
        match read(source).await? {
            ResponsePart::Output(chunk) => return Ok(Some(chunk)),
            ResponsePart::End => return Ok(None),
            ResponsePart::ErrorOutput(text) => {
                let mut log = io::stderr();
                // If the log cannot be written, pages are still served.
                log.write_all(&text).and_then(|()| log.write_all(b"\n")).ok();
            }
        }
    }
}

/// The length of a head, including the empty line.
fn head_length(text: &[u8]) -> Option<usize> {
    let find = |end: &[u8]| text.windows(end.len()).position(|part| part == end).map(|start| start + end.len());
    find(b"\r\n\r\n").or_else(|| find(b"\n\n"))
}

/// Parses the head of a response, in which `Status` is an ordinary header.
fn parse_head(text: &[u8]) -> io::Result<Response<ResponseBody>> {
    let mut response = Response::new(ResponseBody::empty());
    for line in text.split(|byte| *byte == b'\n') {
        let line = line.trim_ascii();
        let Some(colon) = line.iter().position(|byte| *byte == b':') else {
            continue;
        };

        let name = &line[..colon];
        let value = line[colon + 1..].trim_ascii();
        if name.eq_ignore_ascii_case(b"status") {
            let code = value.get(..3).unwrap_or_default();
            *response.status_mut() = StatusCode::from_bytes(code).map_err(io::Error::other)?;
            continue;
        }

        let name = HeaderName::from_bytes(name).map_err(io::Error::other)?;
        let value = HeaderValue::from_bytes(value).map_err(io::Error::other)?;
        response.headers_mut().append(name, value);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncReadExt as _;
    use tokio::net::UnixListener;
    use tokio::task::LocalSet;

    use super::*;

    #[tokio::test]
    async fn request_of_any_size_arrives_once_and_ends_before_the_response() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("php.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        // The larger request does not fit into the socket's buffer.
        for size in [1, 4 << 20] {
            let parameters = [("A".to_owned(), vec![b'x'; size])];
            let mut expected = request(&parameters);
            write(&mut expected, RecordKind::Body, &[]);
            let program = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut received = Vec::new();
                stream.read_to_end(&mut received).await.unwrap();
                received
            };
            let method = Method::GET;

            let client = exchange(&socket, &parameters, Upload(None), &method);
            let both = tokio::time::timeout(Duration::from_secs(30), futures_util::future::join(program, client));
            let (received, response) = LocalSet::new().run_until(both).await.unwrap();

            assert_eq!(received, expected);
            assert_eq!(response.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        }
    }

    #[test]
    fn response_headers_end_at_an_empty_line() {
        assert_eq!(head_length(b"A: 1\r\n\r\nbody"), Some(8));
        assert_eq!(head_length(b"A: 1\n\nbody"), Some(6));
        assert_eq!(head_length(b"A: 1\r\n"), None);

        let response = parse_head(b"Status: 404 Not Found\r\nSet-Cookie: a\r\nSet-Cookie: b\r\n\r\n").unwrap();

        assert_eq!(response.status(), StatusCode::NOT_FOUND);
        assert_eq!(response.headers().get_all("set-cookie").iter().count(), 2);
        assert!(parse_head(b"a b: 1\n\n").is_err());
    }
}
