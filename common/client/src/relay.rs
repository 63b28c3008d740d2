//! Forwards requests to the pacemakers unchanged. Clients authenticate themselves; this node adds only a key that lets
//! pacemakers trust the client address it reports.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use common::api::{NoQuery, VISITOR, cluster, nodes};
use common::secret::Secret;
use node::tls::Tls;
use parking_lot::Mutex;
use reqwest::header::{CONNECTION, CONTENT_LENGTH, HOST, HeaderMap, HeaderValue, TRANSFER_ENCODING, UPGRADE};
use tokio::time::Instant;

use crate::Client;
use crate::error::Error;
use crate::transport::{Trust, anonymous_pool, configuration, plain_pool, upload, upload_address};

/// How long a pacemaker may take to say that it is ready.
const READY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a pacemaker's reported readiness is cached.
const READY_TTL: Duration = Duration::from_secs(1);

/// How long this node's key is reused. The key changes when a pacemaker is removed.
const KEY_TTL: Duration = Duration::from_secs(10);
/// The largest body that is sent through the pool. The pacemaker's kernel accepts that much even if it is not read.
const POOLED_BODY_MAX_BYTES: u64 = 64 * 1024;

/// Forwards requests.
#[derive(Debug)]
pub struct Relay {
    /// Has the current endpoints of the pacemakers.
    pacemakers: Client,
    http: reqwest::Client,
    trust: Trust,
    /// The pacemaker that was ready last.
    last_ready: Mutex<Option<ReadyPacemaker>>,
    /// Counts the searches for a ready pacemaker, so that each search starts at a different endpoint.
    rotation: AtomicUsize,
    key: Mutex<Option<CachedKey>>,
}

/// A pacemaker that has reported that it is ready.
#[derive(Clone, Debug)]
struct ReadyPacemaker {
    endpoint: String,
    upload_address: Option<SocketAddr>,
    answered_at: Instant,
}

/// This node's key for forwarding requests.
#[derive(Clone, Debug)]
struct CachedKey {
    /// None until a pacemaker has issued a key.
    key: Option<Secret>,
    requested_at: Instant,
}

impl Relay {
    /// Forwards to the pacemakers of this client.
    ///
    /// # Errors
    /// If the HTTP client cannot be built.
    pub fn new(pacemakers: Client, tls: Option<&Tls>) -> Result<Self, Error> {
        let http = match tls {
            Some(tls) => anonymous_pool(&tls.identity().authority)?,
            None => plain_pool()?,
        };
        Ok(Self {
            pacemakers,
            http,
            trust: tls.map_or(Trust::System, |tls| Trust::Authority(tls.identity().authority.as_str().into())),
            last_ready: Mutex::default(),
            rotation: AtomicUsize::new(0),
            key: Mutex::default(),
        })
    }

    /// Forwards a request from this address to a pacemaker that is ready, and returns the answer unchanged.
    ///
    /// # Errors
    /// If no pacemaker is ready, or the connection breaks.
    pub async fn forward(
        &self,
        request: http::Request<reqwest::Body>,
        visitor: Option<IpAddr>,
    ) -> Result<http::Response<reqwest::Body>, Error> {
        const ACTION: &str = "forward a request";
        let ReadyPacemaker { endpoint, upload_address, .. } = self.find_ready_pacemaker().await?;
        let is_upload = is_upload(request.headers());

        let (mut parts, body) = request.into_parts();
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        parts.uri = format!("{endpoint}{path}").parse().map_err(|error| configuration(&endpoint, error))?;

        let protocol = parts.headers.remove(UPGRADE);
        for header in [HOST, CONNECTION, TRANSFER_ENCODING] {
            parts.headers.remove(header);
        }
        // The console's terminal needs a WebSocket. Other protocols are only for pacemakers.
        if let Some(protocol) = protocol
            && protocol.as_bytes().eq_ignore_ascii_case(b"websocket")
        {
            parts.headers.insert(CONNECTION, UPGRADE.into());
            parts.headers.insert(UPGRADE, protocol);
        }

        parts.headers.remove(VISITOR);
        if let Some(visitor) = visitor {
            // Without a key, the pacemaker still learns that the request came through a router.
            let key = self.key().await.unwrap_or_default();
            let mut value = HeaderValue::from_str(&format!("{visitor} {}", key.reveal()))
                .map_err(|error| configuration("the key for forwarding requests", error))?;
            value.set_sensitive(true);
            parts.headers.insert(VISITOR, value);
        }

        parts.version = http::Version::default();
        let unreachable = |source| Error::Unreachable { endpoint: endpoint.clone(), action: ACTION, source };
        let request = reqwest::Request::try_from(http::Request::from_parts(parts, body)).map_err(unreachable)?;
        let answer = match upload_address {
            Some(address) if is_upload => upload(ACTION, address, &self.trust, request).await,
            Some(_) | None => self.http.execute(request).await.map_err(unreachable),
        };
        let answer = answer.inspect_err(|_| *self.last_ready.lock() = None)?;

        let mut answer = http::Response::from(answer);
        if answer.status() != http::StatusCode::SWITCHING_PROTOCOLS {
            for header in [CONNECTION, TRANSFER_ENCODING] {
                answer.headers_mut().remove(header);
            }
        }
        Ok(answer)
    }

    /// The key that makes pacemakers trust the reported address.
    async fn key(&self) -> Option<Secret> {
        let cached = self.key.lock().clone();
        if let Some(cached) = &cached
            && cached.requested_at.elapsed() < KEY_TTL
        {
            return cached.key.clone();
        }

        let key = match self.pacemakers.get(&nodes::API_PROXY_KEY, (), &NoQuery {}).await {
            Ok(answer) => Some(answer.key),
            Err(error) => {
                tracing::debug!(%error, "could not get the key for forwarding requests");
                cached.and_then(|cached| cached.key)
            }
        };
        *self.key.lock() = Some(CachedKey { key: key.clone(), requested_at: Instant::now() });
        key
    }

    /// Finds a pacemaker that is ready, because the body of a request can be sent only once.
    async fn find_ready_pacemaker(&self) -> Result<ReadyPacemaker, Error> {
        let last_ready = self.last_ready.lock().clone();
        if let Some(pacemaker) = last_ready
            && pacemaker.answered_at.elapsed() < READY_TTL
        {
            return Ok(pacemaker);
        }

        // Take turns, so that the first pacemaker, which may be the leader, does not serve all open pages.
        let mut endpoints = self.pacemakers.endpoints();
        let rotation = self.rotation.fetch_add(1, Ordering::Relaxed);
        let count = endpoints.len().max(1);
        endpoints.rotate_left(rotation % count);

        let mut last_error = configuration("a pacemaker", "none is ready");
        for endpoint in endpoints {
            let url = format!("{endpoint}{}", cluster::READY.path);
            let response = self.http.get(url).timeout(READY_TIMEOUT).send().await;
            match response.and_then(reqwest::Response::error_for_status) {
                Ok(response) => {
                    let upload_address = upload_address(&response);
                    let pacemaker = ReadyPacemaker { endpoint, upload_address, answered_at: Instant::now() };
                    *self.last_ready.lock() = Some(pacemaker.clone());
                    return Ok(pacemaker);
                }
                Err(source) => last_error = Error::Unreachable { endpoint, action: "find a pacemaker", source },
            }
        }
        Err(last_error)
    }
}

/// True if a request's body is large, or of unknown size.
fn is_upload(headers: &HeaderMap) -> bool {
    let length = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    headers.contains_key(TRANSFER_ENCODING) || length.is_some_and(|length| length > POOLED_BODY_MAX_BYTES)
}
