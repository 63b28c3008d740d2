//! Responses of the router to requests for a hostname of the cluster: ACME HTTP-01 challenges, which prove
//! to the certificate authority that the cluster controls the hostname, and redirects to HTTPS.
//!
//! Challenges need no stored state: the response follows from the token and the cluster's ACME account.

use common::certificate::CHECK_PATH;
use common::previews;
use common::routing_table::API_LABEL;
use http::header::{ACCEPT, CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Method, Response, StatusCode};
use node::tls::wall_clock;

use super::PreparedRequest;
use crate::connections::client::Client;
use crate::http::answer;
use crate::http::body::ResponseBody;
use crate::http::record::Record;
use crate::rules::redirects;
use crate::table::routes::HttpsRedirect;
use crate::worker::Worker;

const ACME_CHALLENGE_PREFIX: &str = "/.well-known/acme-challenge/";
/// Authorities use about 40 characters.
const TOKEN_MAX_BYTES: usize = 256;

/// Answers a request that should not reach an application. The response is boxed, because each connection
/// reserves room for it.
pub(super) fn respond(
    worker: &Worker,
    client: &Client,
    record: &mut Record,
    prepared: &PreparedRequest,
) -> Option<Box<Response<ResponseBody>>> {
    // Challenges are answered over HTTPS too, because a proxy in front may have redirected the authority there.
    if let Some(response) = challenge(worker, prepared) {
        return Some(Box::new(response));
    }
    if !prepared.may_redirect {
        return None;
    }
    redirect_to_https(worker, client, record, prepared).map(Box::new)
}

fn challenge(worker: &Worker, prepared: &PreparedRequest) -> Option<Response<ResponseBody>> {
    let outgoing = &prepared.outgoing;
    let token = outgoing.uri.path().strip_prefix(ACME_CHALLENGE_PREFIX)?;
    if outgoing.method != Method::GET || !is_token(token) {
        return None;
    }

    let keyring = worker.shared.tls.current();
    let thumbprint = keyring.thumbprint.as_deref();
    let body = if CHECK_PATH.strip_prefix(ACME_CHALLENGE_PREFIX) == Some(token) {
        let cluster = worker.shared.tables.cluster();
        format!("{cluster} {}", thumbprint.unwrap_or_default())
    } else {
        format!("{token}.{}", thumbprint?)
    };

    // The certificate of a preview is ordered before the preview exists.
    let name = prepared.hostname.as_str();
    let api_name = previews::hostnames::parse(name).map(|(_, cluster)| format!("{API_LABEL}.{cluster}"));
    worker
        .with_table(|table| table.has(api_name.as_deref().unwrap_or(name)) || table.has(name))
        .then(|| text(StatusCode::OK, body))
}

fn is_token(token: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    (1..=TOKEN_MAX_BYTES).contains(&token.len()) && token.bytes().all(is_part)
}

/// Redirects to HTTPS if the hostname has the certificate that its route waits for.
fn redirect_to_https(
    worker: &Worker,
    client: &Client,
    record: &mut Record,
    prepared: &PreparedRequest,
) -> Option<Response<ResponseBody>> {
    let name = prepared.hostname.as_str();
    let (rule, statistics) = worker.with_table(|table| {
        let route = table.lookup_redirecting(name)?;
        Some((route.https_redirect, route.statistics.clone()))
    })?;

    // An application may answer challenges itself, and load balancers follow no redirects.
    let outgoing = &prepared.outgoing;
    let is_challenge = outgoing.uri.path().starts_with(ACME_CHALLENGE_PREFIX);
    if is_challenge || answer::is_health_check(&outgoing.method, &outgoing.uri) {
        return None;
    }
    if rule == HttpsRedirect::ForConsole && !is_console_page(prepared) {
        return None;
    }
    if rule != HttpsRedirect::Requested && is_behind_local_web_server(worker, client) {
        return None;
    }
    // The certificate may have expired since, and the hostnames of a wildcard have different certificates.
    if rule == HttpsRedirect::IfTrusted && !worker.shared.tls.current().is_trusted(name, wall_clock()) {
        return None;
    }

    let location = location(secure_origin(worker, prepared, name)?, prepared)?;

    record.set_statistics(&statistics);
    let status = redirects::permanent(&prepared.outgoing.method);
    let mut response = text(status, "This site uses HTTPS.\n".to_owned());
    response.headers_mut().insert(LOCATION, location);
    Some(response)
}

/// True if a browser loads a page at the API's hostname. Other clients, such as `pm`, git and webhooks, may not follow
/// a redirect, or may not trust the certificate.
fn is_console_page(prepared: &PreparedRequest) -> bool {
    let outgoing = &prepared.outgoing;
    let accept = outgoing.headers.get(ACCEPT).and_then(|accept| accept.to_str().ok());
    let wants_html = accept.is_some_and(|accept| accept.contains("text/html"));
    let is_read = matches!(outgoing.method, Method::GET | Method::HEAD);

    is_read && wants_html && !outgoing.uri.path().starts_with("/v1/")
}

/// True for a request from a web server on this machine, if port 443 is not the router's. That server may not have
/// HTTPS for the hostname.
fn is_behind_local_web_server(worker: &Worker, client: &Client) -> bool {
    let is_local_proxy = client.is_trusted && client.remote.ip().to_canonical().is_loopback();
    is_local_proxy && worker.shared.https.as_ref().is_some_and(|https| https.port != "443")
}

/// The origin of a hostname with HTTPS; none without a certificate. If a client names a port, there is no load balancer
/// in between, so the origin has the router's HTTPS port.
pub(super) fn secure_origin(worker: &Worker, prepared: &PreparedRequest, hostname: &str) -> Option<String> {
    let https_port = worker.shared.https.as_ref()?.port.to_str().ok()?;
    worker.shared.tls.current().find(hostname)?;
    let port = prepared.outgoing.host()?.to_str().ok()?.split(':').nth(1);
    let has_port = port.is_some_and(|port| !port.is_empty() && port != "80") && https_port != "443";
    Some(if has_port { format!("https://{hostname}:{https_port}") } else { format!("https://{hostname}") })
}

/// The URL of the request at another origin.
pub(super) fn location(origin: String, prepared: &PreparedRequest) -> Option<HeaderValue> {
    let target = prepared.outgoing.target();
    if !target.starts_with(b"/") {
        return None;
    }
    let mut location = origin.into_bytes();
    location.extend_from_slice(target);
    HeaderValue::from_bytes(&location).ok()
}

pub(super) fn text(status: StatusCode, text: String) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::text(text));
    *response.status_mut() = status;
    let text_plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, text_plain);
    response
}
