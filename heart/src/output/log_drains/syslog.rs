//! A syslog drain: messages of RFC 5424, each preceded by its length (RFC 5425), over TLS or plain TCP.

use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use common::log_drain::{DrainScheme, STRUCTURED_DATA};
use host::Backoff;
use reqwest::Url;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use rustls_platform_verifier::ConfigVerifierExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use super::blocking;
use super::progress::{Excerpt, LineSource};
use crate::process::shim::log::Line;

const TLS_PORT: u16 = 6514;
const PLAIN_PORT: u16 = 514;
/// Facility "user" and severity "informational", followed by the version of the format.
const PRIORITY_AND_VERSION: &str = "<14>1";
/// The longest message. By default, rsyslog cuts off slightly longer ones, so a long line becomes several messages.
const MESSAGE_MAX_BYTES: usize = 8_000;
/// The longest APP-NAME that the format allows.
const APP_NAME_MAX: usize = 48;
/// The delays between two checks for the receiver's acknowledgment.
const CHECK_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(50));

/// The time that a new connection must stay open before lines count as sent. A proxy without a backend, or a server
/// that dislikes the token, acknowledges the lines and then closes the connection.
const PROBATION: Duration = Duration::from_millis(500);
/// The most that a receiver may send during one batch. Syslog servers send nothing.
const INPUT_MAX_BYTES: usize = 16 << 10;

/// A connection to a syslog server.
pub(super) struct Syslog {
    stream: Either<Box<TlsStream<TcpStream>>, TcpStream>,
    /// The socket below `stream`.
    socket: OwnedFd,
    structured_data: String,
    opened: Instant,
}

impl Syslog {
    pub(super) async fn connect(url: &Url, scheme: DrainScheme) -> io::Result<Self> {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let default_port = if scheme.has_tls() { TLS_PORT } else { PLAIN_PORT };
        let tcp = TcpStream::connect((host, url.port().unwrap_or(default_port))).await?;
        tcp.set_nodelay(true)?;
        let socket = tcp.as_fd().try_clone_to_owned()?;

        let stream = if scheme.has_tls() {
            let config = blocking(ClientConfig::with_platform_verifier).await;
            let connector = TlsConnector::from(Arc::new(config.map_err(io::Error::other)?));
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            Either::Left(Box::new(connector.connect(name, tcp).await?))
        } else {
            Either::Right(tcp)
        };

        let parameter = url.query_pairs().find(|(name, _)| name == STRUCTURED_DATA);
        Ok(Self {
            stream,
            socket,
            opened: Instant::now(),
            structured_data: parameter.map_or_else(|| "-".to_owned(), |(_, data)| data.into_owned()),
        })
    }

    /// Sends a batch, and waits until the receiver's machine has acknowledged it. Syslog has no responses, and a write
    /// succeeds even if the receiver is gone.
    pub(super) async fn send(&mut self, batch: &[Excerpt]) -> io::Result<()> {
        let mut frames = String::new();
        for excerpt in batch {
            for line in &excerpt.lines {
                frames.extend(frames_of(&excerpt.source, &self.structured_data, line));
            }
        }
        self.stream.write_all(frames.as_bytes()).await?;
        self.stream.flush().await?;

        let mut backoff = CHECK_BACKOFF;
        let mut ignored = [0; 1024];
        let mut received = 0;
        while received <= INPUT_MAX_BYTES {
            match tokio::time::timeout(backoff.next_wait(), self.stream.read(&mut ignored)).await {
                Ok(Ok(0)) => return Err(io::Error::other("the receiver closed the connection")),
                Ok(Err(error)) => return Err(error),
                Ok(Ok(count)) => received += count,
                Err(_) if self.opened.elapsed() < PROBATION => {}
                Err(_) if unacknowledged_bytes(&self.socket)? == 0 => return Ok(()),
                Err(_) => {}
            }
        }

        Err(io::Error::other("the receiver keeps sending, so it is not a syslog server"))
    }
}

/// The messages for a line, each preceded by its length.
fn frames_of(source: &LineSource, structured_data: &str, line: &Line) -> Vec<String> {
    let LineSource { application, workspace, instance_type, instance, .. } = source;
    let time = line.time;
    let name = application.as_str();
    let header = format!(
        "{PRIORITY_AND_VERSION} {time} {name}.{workspace} {name:.APP_NAME_MAX$} {instance_type}.{instance} - \
         {structured_data} "
    );

    // A URL has at most 2,000 bytes, so the header leaves room.
    let max_length = MESSAGE_MAX_BYTES - header.len();
    let mut frames = Vec::new();
    let mut rest = line.text.as_str();
    loop {
        let (part, after) = rest.split_at(rest.floor_char_boundary(max_length));
        frames.push(format!("{} {header}{part}", header.len() + part.len()));
        if after.is_empty() {
            return frames;
        }
        rest = after;
    }
}

#[expect(unsafe_code, reason = "neither nix nor rustix offers this request")]
fn unacknowledged_bytes(socket: &OwnedFd) -> io::Result<libc::c_int> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the descriptor is open, and this request writes one integer.
    if unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(bytes)
}
