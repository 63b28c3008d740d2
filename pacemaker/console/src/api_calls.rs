//! Calls the API in this process on behalf of a visitor: with their token and rights, so that the audit log names
//! them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, FromRequestParts, Request};
use axum::response::Response;
use bytes::Bytes;
use common::api::ApplicationView;
use common::api::applications::RESTART;
use common::api::comparison::{CONFIRMS_HEADER, Difference, DryRun, comparison_id, dry_run_path};
use common::api::logs::{LOG_TIMES, LogSearch, LogTimes, SEARCH, TIMES_MAX};
use common::api::{
    Endpoint, Form, Json, LOG_END, LOG_OFFSET, Names, NoQuery, Problem, ProblemCode, STALE, Text, Watch, WatchQuery,
};
use common::digest::Digest;
use common::id::{ApplicationId, Generation};
use futures_util::TryStreamExt as _;
use http::header::{
    ACCEPT, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HeaderMap, HeaderValue, TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::{Extensions, StatusCode};
use pacemaker_client::{LogEntries, log_entries};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};
use tower::ServiceExt as _;

use crate::{Console, session, visitor_connection};

/// The largest response that a page reads: a list of about ten thousand instances.
const RESPONSE_MAX_BYTES: usize = 64 * 1024 * 1024;

/// How long a page waits for figures that it can do without.
pub(crate) const OPTIONAL_TIMEOUT: Duration = Duration::from_millis(500);

/// The longest wait of a form for the backups of a protected application. Proxies often give up after a minute.
const RETURN_POINT_TIMEOUT: Duration = Duration::from_secs(50);

/// Marks requests that an open page sends to refresh itself. They are answered from the state of this pacemaker, so
/// that a thousand open pages do not burden the leader.
#[derive(Clone, Copy, Debug)]
pub struct LocalRead;

/// A person who views pages.
#[derive(Clone)]
pub(crate) struct Visitor {
    pub(crate) console: Arc<Console>,
    /// The browser's headers, without cookies and the headers that each request sets.
    headers: HeaderMap,
    address: Option<ConnectInfo<SocketAddr>>,
    /// The token for the API; none before signing in.
    token: Option<HeaderValue>,
    is_watching: bool,
    /// True once a response was not confirmed by a leader.
    has_seen_stale: Arc<AtomicBool>,
    pub(crate) consent: Consent,
}

/// The fields of a form that decide whether its change is made, or first shown.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Consent {
    /// The ID of the comparison that the visitor has confirmed.
    pub(crate) confirms: String,
    /// The title of the comparison, if the comparison is to be shown even without a warning.
    review: Option<String>,
}

impl Consent {
    /// The value of `confirms` for a request to deploy, which the API needs before it drops written files.
    pub(crate) fn comparison(&self) -> Option<Digest> {
        Digest::try_from(self.confirms.clone()).ok()
    }
}

// Leaves out the token.
common::debug_fields!(Visitor);

/// An error of the API or of the console itself, and the comparison of a change that waits for a confirmation.
#[derive(Clone, Debug)]
pub(crate) struct Refusal(pub(crate) Problem);

impl Refusal {
    /// An error of the console itself.
    pub(crate) fn new(status: StatusCode, title: &str, detail: impl Into<String>) -> Self {
        Self(Problem::new(status.as_u16(), "console", title, detail))
    }

    /// The refusal of a value that the visitor entered.
    pub(crate) fn invalid(title: &str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, title, detail)
    }

    /// The refusal of a change until the visitor has seen its effects.
    pub(crate) fn unconfirmed(comparison: Vec<Difference>) -> Self {
        let Self(problem) = Self::new(StatusCode::CONFLICT, "Nothing was changed.", "This needs a confirmation.");
        Self(Problem { dry_run: Some(Box::new(DryRun { comparison, ..DryRun::default() })), ..problem })
    }

    /// The error for an address that does not exist.
    pub(crate) fn no_such_page() -> Self {
        let hint = "Check that you copied the whole address.";
        Self::new(StatusCode::NOT_FOUND, "Page not found.", hint)
    }

    /// The error of a command that ran for a page.
    pub(crate) fn command_failed(error: &std::io::Error) -> Self {
        Self::new(StatusCode::BAD_GATEWAY, "The command failed.", error.to_string())
    }

    /// True if the visitor has to sign in, or sign in again.
    pub(crate) fn needs_sign_in(&self) -> bool {
        self.0.status == StatusCode::UNAUTHORIZED.as_u16()
    }

    /// True if the requested object does not exist, or the visitor may not know of it.
    pub(crate) fn is_missing(&self) -> bool {
        self.0.status == StatusCode::NOT_FOUND.as_u16()
    }

    /// True if a retry would not help: the object does not exist, or the visitor has lost access.
    pub(crate) fn is_final(&self) -> bool {
        self.needs_sign_in() || self.is_missing() || self.is_forbidden()
    }

    /// True if the visitor's role is not sufficient.
    pub(crate) fn is_forbidden(&self) -> bool {
        self.0.status == StatusCode::FORBIDDEN.as_u16()
    }

    /// Logs why a page is shown without some data, unless the data does not exist or the visitor may not see it.
    pub(crate) fn log_if_unexpected(&self, data: &str) {
        if self.is_final() {
            return;
        }

        let Problem { code, detail, .. } = &self.0;
        tracing::warn!(data, problem = %code, %detail, "could not load a part of a page of the console");
    }
}

/// The result of building a page or processing a form.
pub(crate) type PageResult<T> = Result<T, Refusal>;

/// A type of response that is read as a whole.
pub(crate) trait ReadableResponse: Form {
    fn read(body: &[u8]) -> Result<Self::Value, serde_json::Error>;
}

impl ReadableResponse for () {
    fn read(_: &[u8]) -> Result<(), serde_json::Error> {
        Ok(())
    }
}

impl<T: DeserializeOwned> ReadableResponse for Json<T> {
    fn read(body: &[u8]) -> Result<T, serde_json::Error> {
        serde_json::from_slice(body)
    }
}

/// A piece of a log.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogPart {
    pub(crate) bytes: Bytes,
    /// The offset of the next piece.
    pub(crate) next: u64,
    /// True if the log has ended.
    pub(crate) is_end: bool,
    pub(crate) times: LogTimes,
}

impl FromRequestParts<Arc<Console>> for Visitor {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, console: &Arc<Console>) -> Result<Self, !> {
        let token = session::token_of(&parts.headers);
        let mut headers = parts.headers.clone();
        for name in [ACCEPT, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, TRANSFER_ENCODING, UPGRADE] {
            headers.remove(name);
        }

        Ok(Self {
            console: Arc::clone(console),
            headers,
            address: parts.extensions.get().copied(),
            token,
            is_watching: false,
            has_seen_stale: Arc::default(),
            consent: Consent::default(),
        })
    }
}

impl Visitor {
    /// True if the browser sent a token, which may have expired.
    pub(crate) const fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// The same visitor with another token.
    pub(crate) fn with_token(mut self, token: HeaderValue) -> Self {
        self.token = Some(token);
        self
    }

    /// False if no leader answers, so that the page may show old data.
    pub(crate) fn has_leader(&self) -> bool {
        !self.has_seen_stale.load(Ordering::Relaxed) && (self.console.has_leader)()
    }

    /// The position in the log that this pacemaker has reached. Later reads show all changes up to it.
    pub(crate) fn position(&self) -> Generation {
        *self.console.changes.borrow()
    }

    /// True for requests that refresh an open page.
    pub(crate) const fn is_watching(&self) -> bool {
        self.is_watching
    }

    /// The same visitor for refreshing an open page, which this pacemaker answers from its own state.
    pub(crate) fn watching(mut self) -> Self {
        self.is_watching = true;
        self
    }

    /// Reads from an endpoint.
    pub(crate) async fn get<P, Q, A>(
        &self,
        endpoint: &Endpoint<P, Q, (), Json<A>>,
        names: P,
        query: &Q,
    ) -> PageResult<A>
    where
        P: Names,
        Q: Serialize,
        A: DeserializeOwned,
    {
        let request = self.build_request(endpoint, &names, query, Body::empty())?;
        let (_, body) = self.fetch(request).await?;
        read::<Json<A>>(&body)
    }

    /// Reads from an endpoint that can be watched; `None` if nothing has changed.
    pub(crate) async fn watch<P, A>(
        &self,
        endpoint: &Endpoint<P, WatchQuery, (), Watch<A>>,
        names: P,
        query: WatchQuery,
    ) -> PageResult<Option<A>>
    where
        P: Names,
        A: DeserializeOwned,
    {
        let request = self.build_request(endpoint, &names, &query, Body::empty())?;
        let (_, body) = self.fetch(request).await?;
        if body.is_empty() {
            return Ok(None);
        }
        read::<Json<A>>(&body).map(Some)
    }

    /// Waits only briefly for optional data, which is slow when a node is down. The page appears without it and
    /// receives it while it is open.
    pub(crate) async fn best_effort<T>(&self, request: impl Future<Output = PageResult<T>>) -> Option<T> {
        if self.is_watching {
            return request.await.ok();
        }
        timeout(OPTIONAL_TIMEOUT, request).await.ok()?.ok()
    }

    /// Sends a change. All forms come through here, so each shows the warnings of its change, and tells the cluster
    /// which comparison the visitor has confirmed.
    pub(crate) async fn change<P, B, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: P,
        body: &B::Value,
    ) -> PageResult<A::Value>
    where
        P: Names,
        B: Form<Value: Serialize>,
        A: ReadableResponse,
    {
        let mut confirms = if endpoint.is_compared {
            self.require_consent(self.json_request(endpoint, &names, body)?).await?
        } else {
            None
        };

        let deadline = Instant::now() + RETURN_POINT_TIMEOUT;
        let mut has_kept_files = false;
        loop {
            let mut request = self.json_request(endpoint, &names, body)?;
            if let Some(id) = &confirms {
                request.headers_mut().insert(CONFIRMS_HEADER, id.clone());
            }
            match self.fetch(request).await {
                // The API has already waited a moment for the backups, or for files to be kept.
                Err(Refusal(problem))
                    if (problem.code == ProblemCode::ReturnPointPending
                        || problem.code == ProblemCode::FilesPending)
                        && Instant::now() < deadline =>
                {
                    has_kept_files |= problem.code == ProblemCode::FilesPending;
                }
                // Keeping the files has changed the effects, so the visitor is asked again if they have a warning.
                Err(Refusal(problem)) if has_kept_files && problem.code == ProblemCode::ComparisonStale => {
                    has_kept_files = false;
                    confirms = self.require_consent(self.json_request(endpoint, &names, body)?).await?;
                }
                outcome => {
                    let (_, response_body) = outcome?;
                    return read::<A>(&response_body);
                }
            }
        }
    }

    /// Requires the visitor's consent for a commit that the cluster has yet to fetch. Deploying the commit replaces the
    /// instances, so this shows the comparison of a restart.
    pub(crate) async fn confirm_replacement(&self, view: &ApplicationView) -> PageResult<()> {
        // A running job would be the reason to refuse a restart, but a fetch waits for it.
        if view.current.is_none() || view.job.is_some() {
            return Ok(());
        }
        self.require_consent(self.json_request(&RESTART, &view.id, &())?).await.map(drop)
    }

    /// Asks what a request would do, and refuses if the visitor has yet to confirm that. Returns the value of
    /// `PM-Confirms` if the visitor has confirmed a warning.
    async fn require_consent(&self, mut request: Request) -> PageResult<Option<HeaderValue>> {
        let uri = dry_run_path(request.uri().path()).parse::<http::Uri>();
        *request.uri_mut() = uri.map_err(|error| internal_error(&error))?;
        let (_, body) = self.fetch(request).await?;
        let comparison = read::<Json<DryRun>>(&body)?.comparison;

        let has_warning = comparison.iter().any(Difference::needs_consent);
        let needs_review = self.consent.review.is_some() || has_warning;
        if needs_review && comparison_id(&comparison).as_str() != self.consent.confirms {
            return Err(Refusal::unconfirmed(comparison));
        }
        if !has_warning {
            return Ok(None);
        }
        HeaderValue::from_str(&self.consent.confirms).map(Some).map_err(|error| internal_error(&error))
    }

    fn json_request<P: Names, B, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: &P,
        body: &impl Serialize,
    ) -> PageResult<Request> {
        let body = serde_json::to_vec(body).map_err(|error| internal_error(&error))?;
        let mut request = self.build_request(endpoint, names, &NoQuery {}, Body::from(body))?;
        request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Ok(request)
    }

    /// Sends a request that deletes data for good. Its form must have asked the visitor.
    pub(crate) async fn destroy<P: Names>(&self, endpoint: &Endpoint<P, NoQuery, (), ()>, names: P) -> PageResult<()> {
        let mut request = self.json_request(endpoint, &names, &())?;
        request.headers_mut().insert(CONFIRMS_HEADER, HeaderValue::from_static("yes"));
        self.fetch(request).await.map(drop)
    }

    /// Sends a removal, with its options as the query.
    pub(crate) async fn remove<P, Q>(&self, endpoint: &Endpoint<P, Q, (), ()>, names: P, query: &Q) -> PageResult<()>
    where
        P: Names,
        Q: Serialize,
    {
        let request = self.build_request(endpoint, &names, query, Body::empty())?;
        self.fetch(request).await.map(drop)
    }

    /// Sends a body, and returns the response's body as a stream.
    pub(crate) async fn stream<P: Names, B, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: &P,
        body: Body,
    ) -> PageResult<Body> {
        self.open(self.build_request(endpoint, names, &NoQuery {}, body)?).await
    }

    /// Reads from an endpoint that returns bytes.
    pub(crate) async fn download<P: Names, Q: Serialize, A>(
        &self,
        endpoint: &Endpoint<P, Q, (), A>,
        names: &P,
        query: &Q,
    ) -> PageResult<Body> {
        self.open(self.build_request(endpoint, names, query, Body::empty())?).await
    }

    /// Searches the logs of an application.
    pub(crate) async fn search_logs(&self, id: ApplicationId, search: &LogSearch) -> PageResult<LogEntries> {
        let body = self.open(self.build_request(&SEARCH, &id, search, Body::empty())?).await?;
        Ok(log_entries(body.into_data_stream().map_err(std::io::Error::other)))
    }

    async fn open(&self, request: Request) -> PageResult<Body> {
        let response = self.send(request).await;
        if response.status().is_success() {
            return Ok(response.into_body());
        }

        let body = to_bytes(response.into_body(), RESPONSE_MAX_BYTES).await.map_err(|error| internal_error(&error))?;
        Err(refusal(&body))
    }

    /// The console's address in the browser, such as `https://paasmaker.example.com`.
    pub(crate) fn origin(&self) -> String {
        let is_secure = visitor_connection::is_secure(&self.headers);
        let scheme = if is_secure { "https" } else { "http" };
        let host = visitor_connection::host(&self.headers).unwrap_or("localhost");
        format!("{scheme}://{host}")
    }

    /// Reads a piece of a log.
    pub(crate) async fn log<P: Names, Q: Serialize>(
        &self,
        endpoint: &Endpoint<P, Q, (), Text>,
        names: P,
        query: &Q,
    ) -> PageResult<LogPart> {
        let mut request = self.build_request(endpoint, &names, query, Body::empty())?;
        request.headers_mut().insert(LOG_TIMES, TIMES_MAX.into());
        let (headers, bytes) = self.fetch(request).await?;
        let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
        Ok(LogPart {
            next: header(LOG_OFFSET).and_then(|offset| offset.parse().ok()).unwrap_or(0),
            is_end: header(LOG_END) == Some("true"),
            times: LogTimes::parse(header(LOG_TIMES).unwrap_or_default()),
            bytes,
        })
    }

    fn build_request<P: Names, Q: Serialize, B, A>(
        &self,
        endpoint: &Endpoint<P, Q, B, A>,
        names: &P,
        query: &Q,
        body: Body,
    ) -> PageResult<Request> {
        let query = serde_urlencoded::to_string(query).map_err(|error| internal_error(&error))?;
        let path = endpoint.path_to(names);
        let mut request = Request::builder()
            .method(endpoint.method.as_str())
            .uri(format!("{path}?{query}"))
            .body(body)
            .map_err(|error| internal_error(&error))?;

        request.headers_mut().clone_from(&self.headers);
        if let Some(token) = &self.token {
            request.headers_mut().insert(AUTHORIZATION, token.clone());
        }

        let extensions: &mut Extensions = request.extensions_mut();
        if let Some(address) = &self.address {
            extensions.insert(*address);
        }
        if self.is_watching {
            extensions.insert(LocalRead);
        }

        Ok(request)
    }

    async fn send(&self, request: Request) -> Response {
        let api: Router = self.console.api.clone();
        match api.oneshot(request).await {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }

    async fn fetch(&self, request: Request) -> PageResult<(HeaderMap, Bytes)> {
        let response = self.send(request).await;
        self.read_all(response).await
    }

    async fn read_all(&self, response: Response) -> PageResult<(HeaderMap, Bytes)> {
        let (parts, body) = response.into_parts();
        let body = to_bytes(body, RESPONSE_MAX_BYTES).await.map_err(|error| internal_error(&error))?;
        if !parts.status.is_success() {
            return Err(refusal(&body));
        }

        if parts.headers.contains_key(STALE) {
            self.has_seen_stale.store(true, Ordering::Relaxed);
        }
        Ok((parts.headers, body))
    }
}

/// The error in a response without a success status.
fn refusal(body: &[u8]) -> Refusal {
    serde_json::from_slice(body).map_or_else(|error| internal_error(&error), Refusal)
}

fn read<A: ReadableResponse>(body: &[u8]) -> PageResult<A::Value> {
    A::read(body).map_err(|error| internal_error(&error))
}

/// An error that only a bug can cause.
fn internal_error(error: &dyn std::error::Error) -> Refusal {
    tracing::error!(%error, "could not query the API for a page of the console");
    Refusal::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        "The console could not show this page.",
        "This is a bug in Paasmaker. The log of the pacemaker has the details.",
    )
}
