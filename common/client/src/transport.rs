//! Sends a request to whichever pacemaker answers.
//!
//! Every request can safely be repeated: it only reads, or it has an `Idempotency-Key`, an offset, a sequence number
//! or the node's own key. So if a pacemaker is unreachable, drops the connection or is busy (503), the next one is
//! tried. So it is if a pacemaker is cut off from the leader, and may have an old state.
//! The exception is a stream of input, which can be sent only once.

mod http;
mod protocol;
mod route;
mod stale;
mod uploads;

use std::time::Duration;

use common::api::cluster::READY;
use common::api::protection::RETURN_POINT;
use common::api::{
    ANSWER_SECONDS, Endpoint, IDEMPOTENCY_KEY, PROTOCOL_HEADER, Problem, ProblemCode, STALE, WATCH_SECONDS,
};
use common::application::written::NOTICE_HEADER;
use common::protocol::ProtocolVersion;
use host::Backoff;
use node::tls::Tls;
use reqwest::header::{AUTHORIZATION, HeaderValue, RETRY_AFTER};
use reqwest::{Body, Method, RequestBuilder, Response, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::error::Error;
use crate::transport::http::Http;

pub(crate) use crate::transport::http::{anonymous_pool, build, node_settings, plain_pool};
pub(crate) use crate::transport::protocol::ProtocolCheck;
use crate::transport::route::{Candidate, Route};
use crate::transport::stale::StaleAnswers;
pub(crate) use crate::transport::uploads::{Trust, upload, upload_address};

/// The timeout of an answer if the request can go to another pacemaker, or if its caller repeats it.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout at the last pacemaker. It exceeds the pacemaker's own limit, so the pacemaker's explanation arrives.
const LAST_ANSWER_TIMEOUT: Duration = Duration::from_secs(ANSWER_SECONDS + 5);
/// The timeout at other pacemakers once one has given a stale answer. They may be down, and a person is waiting.
const FRESHER_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a watch may take in total.
pub(crate) const WATCH_TIMEOUT: Duration = Duration::from_secs(WATCH_SECONDS + 10);
/// How long a report may take if there are other pacemakers: three reports fit into a node's TTL (3 s), so that a
/// paused or isolated pacemaker does not make its nodes appear dead.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a request is retried while pacemakers are busy: long enough for several elections, or for a pacemaker to
/// start.
const SETTLING_TIMEOUT: Duration = Duration::from_secs(5);
/// The pauses between two rounds.
const ROUND_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(400));
/// The code of the problem if a router answers instead of a pacemaker.
pub const ROUTER_ANSWERED: &str = "router_answered";
/// The maximum length of an error answer that is not a problem document, in characters.
const ERROR_TEXT_MAX_CHARACTERS: usize = 400;

/// Endpoints, credentials and the connection pool; shared by all clones of a client.
#[derive(Clone, Debug)]
pub(crate) struct Transport {
    http: Http,
    trust: Trust,
    route: Route,
    /// Marked as sensitive, so that it is never printed. None for nodes, which present certificates.
    authorization: Option<HeaderValue>,
    /// Tells the user about the return points that requests create, and about the jobs that they wait for.
    pub(crate) report_notice: Option<fn(&str)>,
    /// Set if pacemakers that are too old are refused.
    pub(crate) protocol_check: Option<ProtocolCheck>,
    stale_answers: StaleAnswers,
}

/// Completes a request. It is a trait object, so that the retries are compiled once, and not for each endpoint.
type BuildRequest<'a> = &'a (dyn Fn(RequestBuilder) -> RequestBuilder + Sync);

/// How persistently to retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// Try each pacemaker once, because the caller retries.
    OneRound,
    /// Repeat the rounds for up to [`SETTLING_TIMEOUT`] while a pacemaker is busy, and limit the time of each answer.
    UntilSettled,
}

/// The method and the path of a request.
#[derive(Clone, Copy)]
struct RequestLine<'a> {
    method: &'a Method,
    path: &'a str,
}

impl Transport {
    /// Authenticates with a bearer token.
    pub(crate) fn with_token(endpoints: &[String], token: &str, authority: Option<&str>) -> Result<Self, Error> {
        let route = Route::new(endpoints)?;
        // The error does not contain the token.
        let mut authorization =
            HeaderValue::from_str(&format!("Bearer {token}")).map_err(|error| configuration("the token", error))?;
        authorization.set_sensitive(true);
        let http = match authority {
            Some(authority) => Http::pinned(endpoints, authority)?,
            None => Http::plain(endpoints)?,
        };
        let trust = authority.map_or(Trust::System, |authority| Trust::Authority(authority.into()));
        Ok(Self {
            http,
            trust,
            route,
            authorization: Some(authorization),
            report_notice: None,
            protocol_check: None,
            stale_answers: StaleAnswers::default(),
        })
    }

    /// Authenticates with a node's certificate.
    pub(crate) fn with_tls(endpoints: &[String], tls: &Tls) -> Result<Self, Error> {
        Ok(Self {
            route: Route::new(endpoints)?,
            http: Http::for_node(tls)?,
            trust: Trust::Node(tls.clone()),
            authorization: None,
            report_notice: None,
            protocol_check: None,
            stale_answers: StaleAnswers::default(),
        })
    }

    /// Trusts the authority and has no credentials, for a machine that is joining.
    pub(crate) fn anonymous(endpoints: &[String], authority: &str) -> Result<Self, Error> {
        Ok(Self {
            route: Route::new(endpoints)?,
            http: Http::pinned(endpoints, authority)?,
            trust: Trust::Authority(authority.into()),
            authorization: None,
            report_notice: None,
            protocol_check: Some(ProtocolCheck::default()),
            stale_answers: StaleAnswers::default(),
        })
    }

    #[cfg(target_os = "linux")]
    pub(crate) fn waker(&self, dialer: node::dialer::Dialer) -> crate::Waker {
        crate::Waker {
            connections: crate::Connections::new(self.http.tls()).with_dialer(dialer),
            authorization: self.authorization.clone(),
        }
    }

    pub(crate) fn set_endpoints(&self, endpoints: &[String]) {
        self.route.replace(endpoints);
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.route.endpoints()
    }

    pub(crate) fn last_endpoint(&self) -> String {
        self.route.preferred()
    }

    /// Sends a request to the endpoint that answered last, then to the others, until one answers.
    ///
    /// Calls `build` for each attempt. The answer may have an error status, including 503 if all pacemakers are busy.
    pub(crate) async fn send(
        &self,
        action: &'static str,
        method: Method,
        path: &str,
        policy: RetryPolicy,
        build: impl Fn(RequestBuilder) -> RequestBuilder + Sync,
    ) -> Result<Response, Error> {
        self.send_in_rounds(action, RequestLine { method: &method, path }, policy, &build).await
    }

    async fn send_in_rounds(
        &self,
        action: &'static str,
        request_line: RequestLine<'_>,
        policy: RetryPolicy,
        build: BuildRequest<'_>,
    ) -> Result<Response, Error> {
        let deadline = Instant::now() + SETTLING_TIMEOUT;
        let mut backoff = ROUND_BACKOFF;
        let mut is_first_round = true;

        loop {
            let result = self.try_each_endpoint(action, request_line, policy, build).await;
            let is_settling = match &result {
                Ok(response) => response.status() == StatusCode::SERVICE_UNAVAILABLE,
                // A pacemaker that is too old stays so.
                Err(Error::Refused { .. }) => false,
                // A single pacemaker that is unreachable may stay so; of several, another one will become leader.
                Err(error) => self.route.has_several() || error.is_interruption(),
            };

            // A pacemaker cuts off a handshake that has stalled for seconds, so no time may be left by then.
            let gets_second_round = is_first_round && result.as_ref().is_err_and(Error::is_cut_off);
            let next_round = Instant::now() + backoff.next_wait();
            let is_exhausted = policy == RetryPolicy::OneRound || (next_round > deadline && !gets_second_round);
            if !is_settling || is_exhausted {
                return result;
            }

            is_first_round = false;
            tokio::time::sleep_until(next_round).await;
        }
    }

    /// Tries each endpoint at most once.
    async fn try_each_endpoint(
        &self,
        action: &'static str,
        RequestLine { method, path }: RequestLine<'_>,
        policy: RetryPolicy,
        build: BuildRequest<'_>,
    ) -> Result<Response, Error> {
        let http = self.http.current()?;
        let mut busy = None;
        let mut out_of_space = None;
        let mut unauthorized = None;
        let mut stale = None;
        let mut last_error = None;
        let seeks_fresh_answer = policy == RetryPolicy::UntilSettled && !self.stale_answers.has_settled();

        let mut candidates = self.route.candidates().into_iter().peekable();
        while let Some(candidate) = candidates.next() {
            let timeout = if candidates.peek().is_some() { ANSWER_TIMEOUT } else { LAST_ANSWER_TIMEOUT };
            let timeout = if stale.is_some() { FRESHER_TIMEOUT } else { timeout };
            let build = |request: RequestBuilder| match policy {
                RetryPolicy::OneRound => build(request),
                RetryPolicy::UntilSettled => build(request.timeout(timeout)),
            };
            match self.send_to(&http, &candidate, action, method, path, &build).await {
                Ok(response) if response.status() == StatusCode::SERVICE_UNAVAILABLE => {
                    busy = Some(response);
                }
                // An upload can go to another pacemaker with free disk space; a change always goes to the leader.
                Ok(response)
                    if response.status() == StatusCode::INSUFFICIENT_STORAGE && policy == RetryPolicy::OneRound =>
                {
                    out_of_space = Some(response);
                }
                // Another pacemaker may accept these credentials: the clock or state of this pacemaker may be wrong.
                Ok(response) if response.status() == StatusCode::UNAUTHORIZED => {
                    unauthorized = Some(response);
                }
                Ok(response) if seeks_fresh_answer && response.headers().contains_key(STALE) => {
                    stale.get_or_insert((candidate, response));
                }
                Ok(response) => {
                    self.route.prefer(&candidate);
                    self.report_notices(&response);
                    return Ok(response);
                }
                // That a pacemaker is too old says more than that another one does not answer.
                Err(_) if matches!(last_error, Some(Error::Refused { .. })) => {}
                Err(error) => last_error = Some(error),
            }
        }

        if let Some((candidate, response)) = stale {
            self.route.prefer(&candidate);
            self.stale_answers.settle(&response, self.report_notice);
            return Ok(response);
        }

        match (unauthorized.or(out_of_space).or(busy), last_error) {
            (Some(response), _) => Ok(response),
            (None, Some(error)) => Err(error),
            (None, None) => unreachable!("a route has at least one endpoint"),
        }
    }

    /// Tells the user about the return points and the waits that an answer announces.
    fn report_notices(&self, response: &Response) {
        let Some(report) = self.report_notice else { return };
        for (header, label) in [(RETURN_POINT, "protected"), (NOTICE_HEADER, "notice")] {
            for text in response.headers().get_all(header).iter().filter_map(|value| value.to_str().ok()) {
                report(&format!("{label}: {text}"));
            }
        }
    }

    async fn send_to(
        &self,
        http: &reqwest::Client,
        candidate: &Candidate,
        action: &'static str,
        method: &Method,
        path: &str,
        build: BuildRequest<'_>,
    ) -> Result<Response, Error> {
        let endpoint = &candidate.endpoint;
        let request = build(self.begin_request(http, method.clone(), format!("{endpoint}{path}")));
        match &self.protocol_check {
            Some(check) => Box::pin(check.send(action, endpoint, request)).await,
            None => request.send().await.map_err(unreachable(action, endpoint)),
        }
    }

    /// A request with the headers that all requests have.
    fn begin_request(&self, http: &reqwest::Client, method: Method, url: String) -> RequestBuilder {
        let request = http.request(method, url).header(PROTOCOL_HEADER, ProtocolVersion::CURRENT.0);
        match &self.authorization {
            Some(authorization) => request.header(AUTHORIZATION, authorization),
            None => request,
        }
    }

    /// Sends a `GET` in one round, but repeats it if its connection turns out to be closed. A reader of the output may
    /// have blocked this process for so long that the pacemaker has closed the idle connection.
    pub(crate) async fn send_after_pause(
        &self,
        action: &'static str,
        path: &str,
        build: impl Fn(RequestBuilder) -> RequestBuilder + Sync,
    ) -> Result<Response, Error> {
        let request_line = RequestLine { method: &Method::GET, path };
        let send = || self.send_in_rounds(action, request_line, RetryPolicy::OneRound, &build);
        match send().await {
            Err(error) if error.is_cut_off() => send().await,
            result => result,
        }
    }

    /// Sends a stream of input. It can be sent only once, so this first finds a pacemaker that answers.
    pub(crate) async fn send_input(
        &self,
        action: &'static str,
        method: Method,
        path: &str,
        input: Body,
    ) -> Result<Response, Error> {
        let ready = self.send_after_pause(action, READY.path, |request| request.timeout(ANSWER_TIMEOUT)).await?;
        let endpoint = ready.url().as_str().trim_end_matches(READY.path);

        let request = self.begin_request(&self.http.current()?, method, format!("{endpoint}{path}")).body(input);
        let response = match upload_address(&ready) {
            Some(address) => {
                let request = request.build().map_err(|error| configuration(endpoint, error))?;
                upload(action, address, &self.trust, request).await?
            }
            None => request.send().await.map_err(|source| Error::broken(action, source))?,
        };

        self.report_notices(&response);
        Ok(response)
    }

    /// Reads a JSON document.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        action: &'static str,
        path: &str,
        query: &(impl Serialize + Sync),
    ) -> Result<T, Error> {
        let policy = RetryPolicy::UntilSettled;
        let response = self.send(action, Method::GET, path, policy, |request| request.query(query)).await?;
        read_json(action, accept(action, response).await?).await
    }

    /// Waits for something newer; `None` if there is nothing in time.
    ///
    /// If other requests switch to another pacemaker in the meantime, the watch follows them, because its own
    /// pacemaker may be isolated or paused.
    pub(crate) async fn watch<T: DeserializeOwned>(
        &self,
        action: &'static str,
        path: &str,
        query: &(impl Serialize + Sync),
    ) -> Result<Option<T>, Error> {
        loop {
            let mut switches = self.route.switches();
            let answer = self.watch_once(action, path, query);
            tokio::select! {
                answer = answer => return answer,
                () = switches.switched() => {}
            }
        }
    }

    async fn watch_once<T: DeserializeOwned>(
        &self,
        action: &'static str,
        path: &str,
        query: &(impl Serialize + Sync),
    ) -> Result<Option<T>, Error> {
        let policy = RetryPolicy::OneRound;
        let response =
            self.send(action, Method::GET, path, policy, |request| request.query(query).timeout(WATCH_TIMEOUT)).await?;
        let response = accept(action, response).await?;
        if response.status() == StatusCode::NO_CONTENT {
            return Ok(None);
        }
        read_json(action, response).await.map(Some)
    }

    /// Sends a change as JSON; `key` makes it safe to repeat.
    pub(crate) async fn change<P, Q, B, A>(
        &self,
        endpoint: &Endpoint<P, Q, B, A>,
        path: &str,
        body: &(impl Serialize + Sync),
        key: Option<&str>,
    ) -> Result<Response, Error> {
        let key_header = key.map(|key| (IDEMPOTENCY_KEY, key));
        self.change_with_headers(endpoint, path, body, key_header.as_slice()).await
    }

    /// Sends a change as JSON, with these headers.
    pub(crate) async fn change_with_headers<P, Q, B, A>(
        &self,
        endpoint: &Endpoint<P, Q, B, A>,
        path: &str,
        body: &(impl Serialize + Sync),
        headers: &[(&str, &str)],
    ) -> Result<Response, Error> {
        let action = endpoint.action;
        let method = method(endpoint);
        let policy = RetryPolicy::UntilSettled;
        let build = |request: RequestBuilder| {
            let mut request = request.json(body);
            if let Some(timeout) = endpoint.timeout {
                request = request.timeout(timeout);
            }
            for (name, value) in headers {
                request = request.header(*name, *value);
            }
            request
        };

        let mut files_pending = None;
        let response = loop {
            let response = self.send(action, method.clone(), path, policy, build).await?;
            // A conflict with `Retry-After` means that the pacemaker has waited a moment for the backups of a protected
            // application, or for files to be kept, and that is not done yet.
            let should_retry =
                response.status() == StatusCode::CONFLICT && response.headers().contains_key(RETRY_AFTER);
            if !should_retry {
                break response;
            }
            if response.headers().contains_key(NOTICE_HEADER) {
                files_pending = Some(response);
            }
        };

        // Keeping the files may have outdated the comparison. The earlier refusal tells the caller to begin again.
        let is_stale =
            |error: &Error| error.problem().is_some_and(|problem| problem.code == ProblemCode::ComparisonStale);
        match (accept(action, response).await, files_pending) {
            (Err(error), Some(pending)) if is_stale(&error) => accept(action, pending).await,
            (result, _) => result,
        }
    }

    /// Sends a report as JSON. Tries only one round, because a newer report will soon replace it.
    pub(crate) async fn report<P, Q, B, A>(
        &self,
        endpoint: &Endpoint<P, Q, B, A>,
        body: &(impl Serialize + Sync),
    ) -> Result<Response, Error> {
        let action = endpoint.action;
        let path = endpoint.path;
        let policy = RetryPolicy::OneRound;
        let timeout = if self.route.has_several() { REPORT_TIMEOUT } else { ANSWER_TIMEOUT };
        let response =
            self.send(action, Method::POST, path, policy, |request| request.json(body).timeout(timeout)).await?;
        accept(action, response).await
    }
}

/// Converts the error of a request that got no answer.
fn unreachable(action: &'static str, endpoint: &str) -> impl Fn(reqwest::Error) -> Error {
    move |source| Error::Unreachable { endpoint: endpoint.to_owned(), action, source }
}

/// The header of answers that routers generate themselves.
const ROUTER_ERROR: &str = "x-pm-router-error";

/// Returns an error for an answer without a success status.
pub(crate) async fn accept(action: &'static str, response: Response) -> Result<Response, Error> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }

    if response.headers().contains_key(ROUTER_ERROR) {
        let problem = Box::new(Problem::new(
            status.as_u16(),
            ROUTER_ANSWERED,
            "This address belongs to a router, not to the API.",
            String::new(),
        ));
        return Err(Error::Refused { action, problem });
    }

    let text = response.text().await.map_err(|source| Error::Answer { action, source })?;
    let problem = serde_json::from_str::<Problem>(&text).unwrap_or_else(|_| {
        let excerpt: String = text.chars().take(ERROR_TEXT_MAX_CHARACTERS).collect();
        Problem::new(
            status.as_u16(),
            "unexpected_answer",
            &format!("The server answered with status {status}."),
            excerpt,
        )
    });
    Err(Error::Refused { action, problem: Box::new(problem) })
}

/// Reads a JSON answer.
pub(crate) async fn read_json<T: DeserializeOwned>(action: &'static str, response: Response) -> Result<T, Error> {
    response.json().await.map_err(|source| Error::Answer { action, source })
}

pub(crate) fn configuration(what: &str, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::Configuration { endpoint: what.to_owned(), source: source.into() }
}

/// The method of an endpoint, for reqwest.
pub(crate) fn method<P, Q, B, A>(endpoint: &Endpoint<P, Q, B, A>) -> Method {
    match endpoint.method {
        common::api::Method::Head => Method::HEAD,
        common::api::Method::Get => Method::GET,
        common::api::Method::Post => Method::POST,
        common::api::Method::Put => Method::PUT,
        common::api::Method::Delete => Method::DELETE,
    }
}

#[cfg(test)]
mod tests;
