//! Logs in at an OpenID Connect provider, with the browser of this machine or of another one.

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use common::api::sessions::LogInProof;
use common::api::users::ProviderView;
use common::digest::Digest;
use host::printable;
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use node::openid::{Login, Metadata, ProviderClient, ProviderError, proof, scopes};
use openidconnect::ClientId;
use openidconnect::core::{CoreClient, CoreDeviceAuthorizationResponse, CoreTokenResponse};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::terminal::browser::open;

/// The port for the browser's redirect. It is fixed, so that every provider can register the address.
const REDIRECT_PORT: u16 = 4259;
/// How long a person may take to log in.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// How long to wait until the browser has the last page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(1);
/// The page that the browser shows after a login.
const SUCCESS_PAGE: &str = "<!doctype html><meta charset=utf-8><title>Paasmaker</title>\
                    <p>You are logged in. This window can be closed.</p>";
/// The page after a failed login.
const FAILURE_PAGE: &str = "<!doctype html><meta charset=utf-8><title>Paasmaker</title>\
                        <p>You are not logged in. The terminal shows why.</p>";

/// The machine whose browser is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BrowserLocation {
    Here,
    /// Another machine.
    Elsewhere,
}

/// Lets a person log in, and returns the proof that the provider signed.
pub(super) async fn log_in(
    provider: &ProviderView,
    browser: BrowserLocation,
    login: &Digest,
) -> Result<LogInProof, ProviderError> {
    let issuer = provider.issuer.as_deref().ok_or_else(|| {
        ProviderError("the cluster has no provider: log in with a password and --user NAME".to_owned())
    })?;
    let http = ProviderClient::new(issuer)?;
    let metadata = http.discover(issuer).await?;

    match browser {
        BrowserLocation::Here => with_browser(&http, metadata, provider.client.clone(), login).await,
        BrowserLocation::Elsewhere => {
            let client = ClientId::new(provider.client.clone());
            let tokens = with_device(&http, metadata, client).await?;
            proof(&tokens)
        }
    }
}

async fn with_browser(
    http: &ProviderClient,
    metadata: Metadata,
    client: String,
    login: &Digest,
) -> Result<LogInProof, ProviderError> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, REDIRECT_PORT));
    let listener = TcpListener::bind(address).await.map_err(|error| {
        ProviderError(format!("the browser must return to port {REDIRECT_PORT}, which is not available: {error}"))
    })?;

    let request = Login { metadata, client, redirect_uri: format!("http://{address}/") };
    let started = request.clone().begin(login)?;
    print_line(&format!("log in with the browser: {}", started.url))?;
    open(&started.url);

    let code = tokio::time::timeout(LOGIN_TIMEOUT, await_redirect(&listener, &started.state))
        .await
        .map_err(|_| ProviderError("the login took too long".to_owned()))??;
    request.finish(http, code, &started.verifier).await
}

/// Prints instructions, even with `--format json`, because the login cannot continue without them.
fn print_line(text: &str) -> Result<(), ProviderError> {
    writeln!(io::stderr(), "{}", printable(text)).map_err(|error| ProviderError::of(&error))
}

/// Waits for the browser's redirect with a code for this login.
async fn await_redirect(listener: &TcpListener, state: &str) -> Result<String, ProviderError> {
    let (sender, mut outcomes) = mpsc::channel::<LoginOutcome>(1);
    // Browsers open connections that they may never use.
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(outcome) = outcomes.recv() => {
                // Lets the browser receive its page first. The login continues even if that takes too long.
                tokio::time::timeout(PAGE_TIMEOUT, connections.join_next()).await.ok();
                return outcome;
            }
            accepted = listener.accept() => {
                let Ok((stream, _)) = accepted else { continue };
                let sender = sender.clone();
                let state = state.to_owned();
                let service = service_fn(move |request: Request<Incoming>| {
                    let outcome = parse_redirect(request.uri().query().unwrap_or_default(), &state);
                    let sender = sender.clone();
                    async move {
                        let response = page(outcome.as_ref());
                        if let Some(outcome) = outcome {
                            // Only the first outcome counts, so a full or closed channel is not an error.
                            sender.try_send(outcome).ok();
                        }
                        Ok::<_, !>(response)
                    }
                });
                let connection = hyper::server::conn::http1::Builder::new()
                    .keep_alive(false)
                    .serve_connection(TokioIo::new(stream), service);
                connections.spawn(connection);
            }
        }
    }
}

/// The provider's authorization code, or why there is none.
type LoginOutcome = Result<String, ProviderError>;

/// The response to the browser. A request without an outcome does not belong to this login.
fn page(outcome: Option<&LoginOutcome>) -> Response<Full<Bytes>> {
    let (status, text) = match outcome {
        Some(Ok(_)) => (StatusCode::OK, SUCCESS_PAGE),
        Some(Err(_)) => (StatusCode::BAD_REQUEST, FAILURE_PAGE),
        // For example, browsers request an icon.
        None => (StatusCode::NOT_FOUND, ""),
    };

    let mut response = Response::new(Full::new(Bytes::from_static(text.as_bytes())));
    *response.status_mut() = status;
    let content_type = hyper::header::HeaderValue::from_static("text/html; charset=utf-8");
    response.headers_mut().insert(hyper::header::CONTENT_TYPE, content_type);
    response
}

/// Reads the outcome from the query of a redirect. `None` if the request does not belong to this login.
fn parse_redirect(query: &str, state: &str) -> Option<LoginOutcome> {
    let url = openidconnect::url::Url::parse(&format!("http://localhost/?{query}")).ok()?;
    let value = |wanted: &str| url.query_pairs().find(|(name, _)| name == wanted).map(|(_, value)| value.into_owned());

    if value("state")? != state {
        return None;
    }
    if let Some(code) = value("code") {
        return Some(Ok(code));
    }

    let reason =
        value("error_description").or_else(|| value("error")).unwrap_or_else(|| "it gave no reason".to_owned());
    Some(Err(ProviderError(format!("the provider refused the login: {reason}"))))
}

#[expect(clippy::disallowed_methods, reason = "the provider sets the polling interval")]
async fn with_device(
    http: &ProviderClient,
    metadata: Metadata,
    client: ClientId,
) -> Result<CoreTokenResponse, ProviderError> {
    let endpoint = metadata.additional_metadata().device_authorization_endpoint.clone().ok_or_else(|| {
        ProviderError("the provider does not support machines without a browser (no device flow)".to_owned())
    })?;

    let scopes = scopes(&metadata);
    let client = CoreClient::from_provider_metadata(metadata, client, None).set_device_authorization_url(endpoint);
    let request = client.exchange_device_code().add_scopes(scopes);
    let details: Result<CoreDeviceAuthorizationResponse, _> = request.request_async(http).await;
    let details = details.map_err(|error| ProviderError::of(&error))?;

    let url = details
        .verification_uri_complete()
        .map_or_else(|| details.verification_uri().to_string(), |url| url.secret().clone());
    print_line(&format!(
        "log in with the browser of any device: {url}\nand check that it shows this code: {}",
        details.user_code().secret()
    ))?;

    let request = client.exchange_device_access_token(&details).map_err(|error| ProviderError::of(&error))?;
    request
        .request_async(http, tokio::time::sleep, Some(LOGIN_TIMEOUT))
        .await
        .map_err(|error| ProviderError::of(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_callback_with_matching_state_ends_the_login() {
        let outcome_of = |query: &str| match parse_redirect(query, "mine") {
            None => "nothing".to_owned(),
            Some(Ok(code)) => format!("code {code}"),
            Some(Err(error)) => error.to_string(),
        };

        assert_eq!(outcome_of("code=a%2Fb&state=mine"), "code a/b");
        assert_eq!(outcome_of("code=stolen&state=other"), "nothing");
        assert_eq!(outcome_of(""), "nothing");
        assert_eq!(
            outcome_of("state=mine&error=access_denied&error_description=No+entry"),
            "the provider refused the login: No entry"
        );
    }
}
