//! One request to the health path, as a proxy would send it.

use std::error::Error;
use std::net::SocketAddr;

use common::api::rehearsals::RehearsalLogin;
use futures_util::future::{Either, select};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, LOCATION};
use hyper_util::rt::TokioIo;
use node::instance_request;
use tokio::net::TcpStream;

/// How many bytes of an error page to read.
const PREFIX_BYTES: usize = 1024;
/// The most bytes of HTML to read. The forms of installers begin well before that.
const HTML_BYTES: usize = 128 << 10;

/// The response to a probe.
#[derive(Debug)]
pub(super) struct ProbeResponse {
    pub(super) status: u16,
    /// The target of a redirect.
    pub(super) location: Option<String>,
    /// The first bytes of an error page.
    pub(super) prefix: Vec<u8>,
    /// The beginning of a working page, with [`ProbeDepth::Html`].
    pub(super) html: Vec<u8>,
}

/// The part of a working page that a probe waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProbeDepth {
    Head,
    Html,
}

/// A request to send.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe<'a> {
    pub(super) address: SocketAddr,
    /// The application's hostname, because frameworks refuse unknown hostnames; none if it has no hostname.
    pub(super) hostname: Option<&'a str>,
    pub(super) path: &'a str,
}

impl Probe<'_> {
    /// Sends the request on a new connection.
    pub(super) async fn send(&self) -> Result<ProbeResponse, Box<dyn Error + Send + Sync>> {
        self.fetch(ProbeDepth::Head, None).await
    }

    /// Like [`send`](Self::send), but may also read a working page, or log in.
    pub(super) async fn fetch(
        &self,
        depth: ProbeDepth,
        login: Option<&RehearsalLogin>,
    ) -> Result<ProbeResponse, Box<dyn Error + Send + Sync>> {
        let stream = TcpStream::connect(self.address).await?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;

        let address = self.address.to_string();
        let mut request = instance_request::builder(self.hostname.unwrap_or(&address), "paasmaker-health");
        if let Some(login) = login {
            request = request.header(&login.header, login.value.reveal());
        }
        let request = request.uri(self.path).body(Empty::<bytes::Bytes>::new())?;

        let exchange = async {
            let response = sender.send_request(request).await?;
            let status = response.status().as_u16();
            let location = if response.status().is_redirection() { response.headers().get(LOCATION) } else { None };
            let location = location.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
            let is_html =
                response.headers().get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(b"text/html"));

            let mut result = ProbeResponse { status, location, prefix: Vec::new(), html: Vec::new() };
            if status >= 400 {
                result.prefix = read_prefix(response.into_body()).await;
            } else if status == 200 && is_html && depth == ProbeDepth::Html {
                result.html = read_html(response.into_body()).await?;
            }
            Ok::<_, Box<dyn Error + Send + Sync>>(result)
        };

        let exchange = std::pin::pin!(exchange);
        let connection = std::pin::pin!(connection);
        match select(exchange, connection).await {
            Either::Left((response, _)) => response,
            // The response and the end of the connection may arrive together.
            Either::Right((_, exchange)) => exchange.await,
        }
    }
}

async fn read_prefix(mut body: Incoming) -> Vec<u8> {
    let mut prefix = Vec::new();
    while prefix.len() < PREFIX_BYTES
        && let Some(Ok(frame)) = body.frame().await
    {
        prefix.extend(frame.into_data().unwrap_or_default());
    }
    prefix.truncate(PREFIX_BYTES);
    prefix
}

/// Fails if the page breaks off, because a part of an installer could pass for an installed site.
async fn read_html(mut body: Incoming) -> Result<Vec<u8>, hyper::Error> {
    let mut html = Vec::new();
    while html.len() < HTML_BYTES
        && let Some(frame) = body.frame().await
    {
        html.extend(frame?.into_data().unwrap_or_default());
    }
    Ok(html)
}
