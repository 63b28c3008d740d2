//! The visitor's connection, as the headers describe it: its host, and whether others can read it.

use http::header::{HOST, HeaderMap};

pub(crate) const FORWARDED_PROTO: &str = "x-forwarded-proto";

/// True if the browser uses HTTPS.
pub(crate) fn is_secure(headers: &HeaderMap) -> bool {
    headers.get(FORWARDED_PROTO).is_some_and(|scheme| scheme == "https")
}

/// True if it is safe to enter a password.
pub(crate) fn is_safe(headers: &HeaderMap) -> bool {
    is_secure(headers) || is_local(headers)
}

/// True if the browser runs on this machine.
pub(crate) fn is_local(headers: &HeaderMap) -> bool {
    let host = host(headers).unwrap_or_default();
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let name = name.trim_matches(['[', ']']).to_ascii_lowercase();

    let address: Option<std::net::IpAddr> = name.parse().ok();
    name == "localhost" || name.ends_with(".localhost") || address.is_some_and(|address| address.is_loopback())
}

/// The hostname and port that the browser used, according to the router or the request itself.
pub(crate) fn host(headers: &HeaderMap) -> Option<&str> {
    headers.get("x-forwarded-host").or_else(|| headers.get(HOST))?.to_str().ok()
}
