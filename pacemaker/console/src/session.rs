//! Sessions: an API token in a cookie that scripts cannot read and other sites cannot use.
//!
//! With HTTPS, the cookie's name begins with `__Host-`, so that other hostnames, such as those of applications, cannot
//! set it.

use axum::response::{IntoResponse as _, Redirect, Response};
use common::secret::Secret;
use http::header::{COOKIE, HeaderMap, HeaderValue, SET_COOKIE};

use crate::visitor_connection;

/// The cookie with the token of the session.
const SESSION_COOKIE: &str = "pm_session";
/// The cookie with the state of a login at the provider.
const LOGIN_COOKIE: &str = "pm_login";
/// How long a login at the provider may take.
const LOGIN_SECONDS: u64 = 600;
/// Longer than any session lasts.
const MAX_AGE_SECONDS: u64 = 31 * 24 * 3600;
/// The number of random bytes in a token.
const RANDOM_BYTES: usize = 32;

/// A new random secret, as hexadecimal digits.
pub(crate) fn new_secret() -> Result<Secret, getrandom::Error> {
    use std::fmt::Write as _;

    let mut bytes = [0; RANDOM_BYTES];
    getrandom::fill(&mut bytes)?;

    let mut text = String::new();
    for byte in bytes {
        // Writing to a string cannot fail.
        write!(text, "{byte:02x}").unwrap_or_default();
    }
    Ok(Secret::new(text))
}

/// The session's token as an `Authorization` header.
pub(crate) fn token_of(headers: &HeaderMap) -> Option<HeaderValue> {
    bearer(cookie(headers, SESSION_COOKIE)?)
}

/// The state of a login that the browser returns from the provider.
pub(crate) fn login_state(headers: &HeaderMap) -> Option<String> {
    cookie(headers, LOGIN_COOKIE).map(str::to_owned)
}

fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Without HTTPS, any application of the cluster could have set the cookie for the whole domain.
    if !visitor_connection::is_safe(headers) {
        return None;
    }

    let name = full_name(headers, name);
    headers
        .get_all(COOKIE)
        .into_iter()
        .filter_map(|cookies| cookies.to_str().ok())
        .flat_map(|cookies| cookies.split(';'))
        .find_map(|cookie| cookie.trim().strip_prefix(&name)?.strip_prefix('='))
}

/// The full name of a cookie, with a prefix over HTTPS that keeps other hostnames from setting it.
fn full_name(headers: &HeaderMap, name: &str) -> String {
    let prefix = if visitor_connection::is_secure(headers) { "__Host-" } else { "" };
    format!("{prefix}{name}")
}

/// A token as an `Authorization` header; none if it contains invalid characters.
pub(crate) fn bearer(token: &str) -> Option<HeaderValue> {
    if token.is_empty() {
        return None;
    }

    let mut value = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Signs in, and redirects to a page.
pub(crate) fn begin(headers: &HeaderMap, token: &Secret, next: &str) -> Response {
    with_cookie(headers, SESSION_COOKIE, token.reveal(), MAX_AGE_SECONDS, next)
}

/// Signs out, and redirects to a page.
pub(crate) fn end(headers: &HeaderMap, next: &str) -> Response {
    with_cookie(headers, SESSION_COOKIE, "", 0, next)
}

/// Redirects to the provider, and keeps the state of the login in a cookie.
pub(crate) fn begin_sso(headers: &HeaderMap, login_state: &str, url: &str) -> Response {
    with_cookie(headers, LOGIN_COOKIE, login_state, LOGIN_SECONDS, url)
}

fn with_cookie(headers: &HeaderMap, name: &str, value: &str, max_age: u64, next: &str) -> Response {
    let name = full_name(headers, name);
    let secure = if visitor_connection::is_secure(headers) { "; Secure" } else { "" };
    let cookie = format!("{name}={value}; Path=/; Max-Age={max_age}; HttpOnly; SameSite=Lax{secure}");

    let mut response = Redirect::to(next).into_response();
    if let Ok(mut cookie) = HeaderValue::try_from(cookie) {
        cookie.set_sensitive(true);
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}
