//! Requests that the cluster sends straight to an instance: health checks and crons.

use http::Request;
use http::header::{ACCEPT, CONNECTION, HOST, USER_AGENT};
use http::request::Builder;

/// Begins a request that looks as if a router had forwarded it, for a connection that carries no other request.
///
/// `host` should be one of the application's hostnames, because frameworks refuse others.
pub fn builder(host: &str, user_agent: &str) -> Builder {
    Request::builder()
        .header(HOST, host)
        .header(USER_AGENT, user_agent)
        .header(ACCEPT, "*/*")
        // Without this header, an application that redirects browsers to HTTPS would redirect this request too.
        .header("x-forwarded-proto", "https")
        .header(CONNECTION, "close")
}
