//! A minimal HTTP/1.1 client on a single connection. It never retries or follows redirects, and a dropped connection
//! is an error.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The maximum size of an answer's header, in bytes.
const HEAD_MAX_BYTES: usize = 64 * 1024;
/// The number of bytes to read at once.
const READ_BYTES: usize = 16 * 1024;

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

impl HttpResponse {
    /// The first header with this name, which must be in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// A persistent connection.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    /// Bytes that were received, but not used yet.
    buffer: Vec<u8>,
}

impl Connection {
    /// Opens a connection.
    ///
    /// # Errors
    /// If the connection is refused.
    pub async fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await.with_context(|| format!("connecting to {address}"))?;
        stream.set_nodelay(true).context("setting TCP_NODELAY")?;
        Ok(Self { stream, buffer: Vec::with_capacity(READ_BYTES) })
    }

    /// Sends a GET, and reads the whole answer.
    ///
    /// # Errors
    /// When the connection breaks before the end of the answer, or the answer is not HTTP.
    pub async fn get(&mut self, host: &str, path: &str) -> Result<HttpResponse> {
        // The router's cache of static files would hide a dead instance.
        let headers = format!("host: {host}\r\ncache-control: no-cache");
        self.send(&format!("GET {path} HTTP/1.1\r\n{headers}\r\n\r\n")).await
    }

    /// Sends a complete request as text, and reads the whole answer.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub async fn send(&mut self, request: &str) -> Result<HttpResponse> {
        self.stream.write_all(request.as_bytes()).await.context("sending the request")?;
        let (status, headers) = self.read_head().await?;

        let header = |name: &str| headers.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let body = if header("transfer-encoding").is_some_and(|coding| coding == "chunked") {
            self.read_chunks().await?
        } else {
            let length: usize =
                header("content-length").map_or(Ok(0), str::parse).context("reading the content length")?;
            self.read_bytes(length).await?
        };

        Ok(HttpResponse { status, headers, body })
    }

    async fn read_head(&mut self) -> Result<(u16, Vec<(String, String)>)> {
        let end = loop {
            if let Some(end) = find(&self.buffer, b"\r\n\r\n") {
                break end;
            }
            if self.buffer.len() > HEAD_MAX_BYTES {
                bail!("the head of the answer is larger than {HEAD_MAX_BYTES} bytes");
            }
            self.fill("the head of the answer").await?;
        };
        let head: Vec<u8> = self.buffer.drain(..end + 4).collect();
        let head = String::from_utf8_lossy(&head);

        let mut lines = head.lines();
        let status_line = lines.next().unwrap_or_default();
        let status = status_line
            .split(' ')
            .nth(1)
            .and_then(|text| text.parse().ok())
            .with_context(|| format!("reading the status line {status_line:?}"))?;
        let headers = lines
            .filter_map(|line| line.split_once(':'))
            .map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()))
            .collect();

        Ok((status, headers))
    }

    async fn read_chunks(&mut self) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        loop {
            let end = loop {
                if let Some(end) = find(&self.buffer, b"\r\n") {
                    break end;
                }
                self.fill("the size of a chunk").await?;
            };
            let line: Vec<u8> = self.buffer.drain(..end + 2).collect();
            let line = String::from_utf8_lossy(&line);
            let size = usize::from_str_radix(line.trim(), 16).context("reading a chunk's size")?;

            let chunk = self.read_bytes(size + 2).await?;
            if size == 0 {
                return Ok(body);
            }
            body.extend_from_slice(&chunk[..size]);
        }
    }

    async fn read_bytes(&mut self, count: usize) -> Result<Vec<u8>> {
        while self.buffer.len() < count {
            self.fill("the body of the answer").await?;
        }
        Ok(self.buffer.drain(..count).collect())
    }

    async fn fill(&mut self, what: &str) -> Result<()> {
        self.buffer.reserve(READ_BYTES);
        let count = self.stream.read_buf(&mut self.buffer).await.with_context(|| format!("reading {what}"))?;
        if count == 0 {
            bail!("the connection was closed while reading {what}");
        }
        Ok(())
    }
}

fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    haystack.windows(needle.len()).position(|window| window == needle)
}
