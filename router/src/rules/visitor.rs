//! The sender of a request as the rules see it, and the router's own cookies.

use std::net::IpAddr;
use std::sync::Arc;

use common::time::{Span, Timestamp};
use http::header::{ACCEPT, AUTHORIZATION, COOKIE, HOST};
use http::{HeaderMap, HeaderValue};
use node::rule_key::RuleKey;

/// The beginning of the names of the router's cookies.
const COOKIE_PREFIX: &str = "pm_router_";
/// The cookie prefix for HTTPS. Browsers prevent sibling hostnames from setting cookies with this prefix.
const SECURE_PREFIX: &str = "__Host-pm_router_";

/// The facts about a request that are not in its headers.
pub(crate) struct Arrival {
    /// The address of the client, or of the visitor behind a trusted proxy.
    pub(crate) address: IpAddr,
    pub(crate) is_secure: bool,
    pub(crate) time: Timestamp,
    /// None until the router has received the key.
    pub(crate) key: Option<Arc<RuleKey>>,
}

/// The sender of a request. It has credentials, and therefore no `Debug`.
pub(crate) struct Visitor {
    pub(crate) arrival: Arrival,
    /// The hostname and port, as the client wrote them.
    host: String,
    pub(crate) authorization: Option<HeaderValue>,
    /// True for a browser that loads a page.
    pub(crate) wants_html: bool,
    cookies: Vec<String>,
    /// The `Set-Cookie` headers for the response.
    pub(crate) new_cookies: Vec<HeaderValue>,
}

impl Visitor {
    /// Reads a request, and removes the router's cookies from it.
    pub(crate) fn take_from(headers: &mut HeaderMap, arrival: Arrival) -> Self {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        Self {
            arrival,
            host: text(HOST).to_ascii_lowercase(),
            authorization: headers.get(AUTHORIZATION).cloned(),
            wants_html: text(ACCEPT).contains("text/html"),
            cookies: take_cookies(headers),
            new_cookies: Vec::new(),
        }
    }

    /// The scheme, hostname and port of the request.
    pub(crate) fn origin(&self) -> String {
        self.origin_at(self.host.split(':').next().unwrap_or_default())
    }

    /// The request's scheme and port, with another hostname.
    pub(crate) fn origin_at(&self, hostname: &str) -> String {
        let scheme = if self.arrival.is_secure { "https" } else { "http" };
        let port = self.host.find(':').map_or("", |colon| &self.host[colon..]);
        format!("{scheme}://{hostname}{port}")
    }

    /// The value of one of the router's cookies.
    pub(crate) fn cookie(&self, name: &str) -> Option<&str> {
        self.cookies
            .iter()
            .filter_map(|cookie| cookie.strip_prefix(self.prefix()))
            .find_map(|cookie| cookie.strip_prefix(name)?.strip_prefix('='))
    }

    /// Sets one of the router's cookies with the response.
    pub(crate) fn set_cookie(&mut self, name: &str, value: &str, age: Span) {
        let prefix = self.prefix();
        let age = age.duration().as_secs();
        let secure = if self.arrival.is_secure { "; Secure" } else { "" };
        let cookie = format!("{prefix}{name}={value}; Path=/; Max-Age={age}; HttpOnly; SameSite=Lax{secure}");
        self.new_cookies.extend(HeaderValue::try_from(cookie));
    }

    fn prefix(&self) -> &'static str {
        if self.arrival.is_secure { SECURE_PREFIX } else { COOKIE_PREFIX }
    }
}

/// Removes and returns the router's cookies. Leaves the application's cookies as they are, even if they are not ASCII.
fn take_cookies(headers: &mut HeaderMap) -> Vec<String> {
    let Some(line) = headers.get(COOKIE).cloned() else {
        return Vec::new();
    };

    let is_ours = |cookie: &&[u8]| {
        [COOKIE_PREFIX, SECURE_PREFIX].iter().any(|prefix| cookie.trim_ascii().starts_with(prefix.as_bytes()))
    };
    let (ours, others): (Vec<_>, Vec<_>) = line.as_bytes().split(|byte| *byte == b';').partition(is_ours);

    match HeaderValue::from_bytes(others.join(&b';').trim_ascii()) {
        Ok(rest) if !rest.is_empty() => headers.insert(COOKIE, rest),
        _ => headers.remove(COOKIE),
    };
    ours.iter().map(|cookie| String::from_utf8_lossy(cookie.trim_ascii()).into_owned()).collect()
}
