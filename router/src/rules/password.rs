//! Passwords, by HTTP basic authentication.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::rules::{Guard, RequestRate};
use common::time::Span;
use http::HeaderValue;
use pacemaker_client::rule_key::SignedFor;

use super::visitor::Visitor;

/// The `WWW-Authenticate` header.
pub(crate) const CHALLENGE: HeaderValue =
    HeaderValue::from_static("Basic realm=\"Restricted\", charset=\"UTF-8\"");

/// The wrong passwords of one address. A page that was open while its password changed sends one per asset.
pub(crate) const GUESS_RATE: RequestRate = RequestRate {
    count: 60,
    per: Span::seconds(600),
};

/// The user and password of a request, with a colon between them.
pub(crate) fn credentials(visitor: &Visitor) -> Option<String> {
    let (scheme, encoded) = visitor
        .authorization
        .as_ref()?
        .to_str()
        .ok()?
        .split_once(' ')?;
    let bytes = STANDARD
        .decode(encoded.trim())
        .ok()
        .filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    // Python's `requests` sends Latin-1.
    Some(
        String::from_utf8(bytes)
            .unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect()),
    )
}

/// The user whose password the visitor has sent.
pub(crate) fn user(guard: &Guard, visitor: &Visitor) -> Option<String> {
    let credentials = credentials(visitor)?;
    let (user, password) = credentials.split_once(':')?;
    let signature = guard.passwords.get(user).map_or("", |known| known.reveal());
    let key = visitor.arrival.key.as_ref()?;
    key.verifies(SignedFor::Password(user), password, signature)
        .then(|| user.to_owned())
}
