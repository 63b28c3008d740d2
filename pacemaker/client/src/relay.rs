//! Forwards requests to the pacemakers unchanged. Clients authenticate themselves; this node adds only a key that lets
//! pacemakers trust the client address it reports.

use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use common::api::{NoQuery, VISITOR, cluster, nodes};
use common::secret::Secret;
use node::tls::Tls;
use parking_lot::Mutex;
use reqwest::header::{CONNECTION, HOST, HeaderValue, TRANSFER_ENCODING, UPGRADE};
use tokio::time::Instant;

use crate::Client;
use crate::error::Error;
use crate::transport::{anonymous_pool, configuration, plain_pool};

/// How long a pacemaker may take to say that it is ready.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How long that answer is reused.
const READY_TTL: Duration = Duration::from_secs(1);

/// How long this node's key is reused. It changes when a pacemaker is removed.
const KEY_TTL: Duration = Duration::from_secs(10);

/// Forwards requests.
#[derive(Debug)]
pub struct Relay {
    /// Has the current endpoints of the pacemakers.
    pacemakers: Client,
    http: reqwest::Client,
    /// The pacemaker that was ready last, and when it said so.
    found: Mutex<Option<(String, Instant)>>,
    /// Counts the searches, to start each at another pacemaker.
    rotation: AtomicUsize,
    /// This node's key, and when it was requested. Pacemakers of earlier releases issue none.
    key: Mutex<Option<(Option<Secret>, Instant)>>,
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
        Ok(Self { pacemakers, http, found: Mutex::default(), rotation: AtomicUsize::new(0), key: Mutex::default() })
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
        let endpoint = self.ready().await?;
        let (mut parts, body) = request.into_parts();
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        parts.uri = format!("{endpoint}{path}").parse().map_err(|error| configuration(&endpoint, error))?;
        let protocol = parts.headers.remove(UPGRADE);
        for header in [HOST, CONNECTION, TRANSFER_ENCODING] {
            parts.headers.remove(header);
        }
        // The console's terminal needs a WebSocket. Other protocols are only for pacemakers.
        if let Some(protocol) = protocol.filter(|one| one.as_bytes().eq_ignore_ascii_case(b"websocket")) {
            parts.headers.insert(CONNECTION, UPGRADE.into());
            parts.headers.insert(UPGRADE, protocol);
        }
        parts.headers.remove(VISITOR);
        if let Some(visitor) = visitor {
            // Without a key, the pacemaker still learns that the request came through a router.
            let key = self.key().await.unwrap_or_default();
            let value = HeaderValue::from_str(&format!("{visitor} {}", key.reveal()));
            let mut value = value.map_err(|error| configuration("the key for forwarding requests", error))?;
            value.set_sensitive(true);
            parts.headers.insert(VISITOR, value);
        }
        parts.version = http::Version::default();
        let unreachable = |source| Error::Unreachable { endpoint: endpoint.clone(), action: ACTION, source };
        let request = reqwest::Request::try_from(http::Request::from_parts(parts, body));
        let answer = self.http.execute(request.map_err(unreachable)?).await;
        let answer = answer.map_err(|error| {
            *self.found.lock() = None;
            unreachable(error)
        })?;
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
        let lock = || self.key.lock();
        let cached = lock().clone();
        let (cached, is_fresh) = cached.map_or((None, false), |(key, at)| (key, at.elapsed() < KEY_TTL));
        if is_fresh {
            return cached;
        }
        let key = match self.pacemakers.get(&nodes::API_PROXY_KEY, (), &NoQuery {}).await {
            Ok(reported) => Some(reported.key),
            Err(error) => {
                tracing::debug!(%error, "could not get the key for forwarding requests");
                cached
            }
        };
        *lock() = Some((key.clone(), Instant::now()));
        key
    }

    /// Finds a pacemaker that is ready, because the body of a request can be sent only once.
    async fn ready(&self) -> Result<String, Error> {
        let found = self.found.lock().clone();
        if let Some((endpoint, _)) = found.filter(|(_, at)| at.elapsed() < READY_TTL) {
            return Ok(endpoint);
        }
        let mut last = configuration("a pacemaker", "none is ready");
        // Take turns, so that the first pacemaker, which may be the leader, does not serve all open pages.
        let mut endpoints = self.pacemakers.endpoints();
        let rotation = self.rotation.fetch_add(1, Ordering::Relaxed);
        let count = endpoints.len().max(1);
        endpoints.rotate_left(rotation % count);
        for endpoint in endpoints {
            let url = format!("{endpoint}{}", cluster::READY.path);
            let response = self.http.get(url).timeout(TIMEOUT).send().await;
            match response.and_then(reqwest::Response::error_for_status) {
                Ok(_) => {
                    let found = Some((endpoint.clone(), Instant::now()));
                    *self.found.lock() = found;
                    return Ok(endpoint);
                }
                Err(source) => last = Error::Unreachable { endpoint, action: "find a pacemaker", source },
            }
        }
        Err(last)
    }
}
