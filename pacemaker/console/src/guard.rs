//! Protects pages against other sites: checks where forms come from, and sets the security headers.
//!
//! Applications have sibling hostnames, which browsers treat as the same site. So a form is accepted only if the
//! browser says that it comes from the console's own origin.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderMap, HeaderName, HeaderValue, ORIGIN, REFERRER_POLICY, UPGRADE,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{Method, StatusCode};

use crate::api_calls::Refusal;
use crate::visitor_connection::FORWARDED_PROTO;
use crate::{Console, visitor_connection};

const FETCH_SITE: &str = "sec-fetch-site";

/// Loads resources from the console only, and forbids inline scripts and frames.
const SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
     form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Rejects forms from other sites, and adds the security headers.
pub(crate) async fn check_request(State(console): State<Arc<Console>>, mut request: Request, next: Next) -> Response {
    if console.has_tls {
        // A request without this header did not pass through a router, so it used HTTPS; a router sets the header.
        let https = HeaderValue::from_static("https");
        request.headers_mut().entry(FORWARDED_PROTO).or_insert(https);
    }

    if request.headers().get(FORWARDED_PROTO).is_some_and(|scheme| scheme == "unknown") {
        // The router's credentials are not known here yet, or have changed, so its header cannot be trusted.
        return Refusal::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "The console is not ready yet.",
            "The cluster does not recognize this router yet. Reload the page in a few seconds.",
        )
        .into_response();
    }

    // A WebSocket begins with a GET, which any site can make a browser send.
    let is_read_only =
        matches!(*request.method(), Method::GET | Method::HEAD) && !request.headers().contains_key(UPGRADE);
    let response = if is_read_only || is_same_origin(request.headers()) {
        next.run(request).await
    } else {
        Refusal::new(
            StatusCode::FORBIDDEN,
            "This request came from another site.",
            "Nothing was changed. Open the console and try again there.",
        )
        .into_response()
    };
    add_headers(response)
}

/// Adds the security headers.
pub(crate) fn add_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    for (name, value) in [
        (CONTENT_SECURITY_POLICY, SECURITY_POLICY),
        (REFERRER_POLICY, "same-origin"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    let no_store = HeaderValue::from_static("no-store");
    headers.entry(CACHE_CONTROL).or_insert(no_store);
    response
}

/// True if the browser says that the request comes from a page of this hostname.
fn is_same_origin(headers: &HeaderMap) -> bool {
    if let Some(site) = headers.get(FETCH_SITE) {
        return site == "same-origin";
    }
    // Browsers do not send `Sec-Fetch-Site` to addresses without HTTPS.
    let origin = headers.get(ORIGIN).and_then(|origin| origin.to_str().ok());
    let origin = origin.and_then(|origin| Some(origin.split_once("://")?.1));
    origin.is_some() && origin == visitor_connection::host(headers)
}

/// True if the request passed through a router.
pub(crate) fn is_forwarded(headers: &HeaderMap) -> bool {
    headers.contains_key("x-forwarded-for")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::visitor_connection::is_local;

    fn headers(lines: &[(&'static str, &'static str)]) -> HeaderMap {
        let line = |(name, value): &(&'static str, &'static str)| {
            (HeaderName::from_static(name), HeaderValue::from_static(value))
        };
        lines.iter().map(line).collect()
    }

    #[test]
    fn forms_are_accepted_only_from_the_same_hostname() {
        let host = ("host", "paasmaker.example.com");
        for (line, is_accepted) in [
            (("sec-fetch-site", "same-origin"), true),
            // An application of the cluster has a sibling hostname.
            (("sec-fetch-site", "same-site"), false),
            (("sec-fetch-site", "cross-site"), false),
            (("sec-fetch-site", "none"), false),
            (("origin", "https://paasmaker.example.com"), true),
            (("origin", "https://shop.example.com"), false),
            (("origin", "null"), false),
            (("accept", "*/*"), false),
        ] {
            assert_eq!(is_same_origin(&headers(&[host, line])), is_accepted, "{line:?}");
        }
    }

    #[test]
    fn localhost_does_not_require_https() {
        for (host, expected) in [
            ("localhost:4250", true),
            ("paasmaker.localhost:8080", true),
            ("127.0.0.1:4250", true),
            ("[::1]:4250", true),
            ("paasmaker.example.com", false),
            ("localhost.example.com", false),
            ("10.0.0.1:4250", false),
        ] {
            assert_eq!(is_local(&headers(&[("host", host)])), expected, "{host}");
        }
    }
}
