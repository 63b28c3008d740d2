//! Passwords, by HTTP basic authentication, and the sessions that follow them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::rules::{Guard, RequestRate};
use common::time::{Span, Timestamp};
use http::HeaderValue;
use node::rule_key::SignedFor;

use super::visitor::Visitor;

/// The `WWW-Authenticate` header.
pub(crate) const CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"Restricted\", charset=\"UTF-8\"");

/// The limit on wrong passwords from one address for one name. A page with an old password sends it once per asset.
pub(crate) const GUESS_RATE: RequestRate = RequestRate { count: 60, per: Span::seconds(600) };

/// The wrong passwords of one address for all names together: ten colleagues in one office.
pub(crate) const ADDRESS_GUESS_RATE: RequestRate = RequestRate { count: 600, ..GUESS_RATE };

/// The lifetime of a password session, which equals that of a login session.
const SESSION_AGE: Span = Span::seconds(12 * 3600);

/// The name for which the visitor has sent a password, right or wrong.
pub(crate) fn claimed_name(visitor: &Visitor) -> Option<String> {
    Some(credentials(visitor)?.split_once(':')?.0.to_owned())
}

/// The user and password of a request, with a colon between them.
fn credentials(visitor: &Visitor) -> Option<String> {
    let (scheme, encoded) = visitor.authorization.as_ref()?.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }

    let bytes = STANDARD.decode(encoded.trim()).ok()?;
    String::from_utf8(bytes).ok()
}

/// The user whose password the visitor has sent.
pub(crate) fn user(guard: &Guard, visitor: &Visitor) -> Option<String> {
    let credentials = credentials(visitor)?;
    let (user, password) = credentials.split_once(':')?;
    let signature = guard.passwords.get(user).map_or("", |secret| secret.reveal());
    let key = visitor.arrival.key.as_ref()?;
    key.verifies(SignedFor::Password(user), password, signature).then(|| user.to_owned())
}

fn session_cookie(guard: &Guard) -> String {
    format!("password_{}", guard.application)
}

/// The user of the visitor's session.
pub(crate) fn session_user(guard: &Guard, visitor: &Visitor) -> Option<String> {
    let (encoded_user, signed) = visitor.cookie(&session_cookie(guard))?.split_once('.')?;
    let user = String::from_utf8(STANDARD.decode(encoded_user).ok()?).ok()?;
    let origin = visitor.origin();
    let purpose = SignedFor::PasswordSession(&origin, guard.passwords.get(&user)?.reveal());
    let expires: Timestamp = visitor.arrival.key.as_ref()?.read(purpose, signed)?;
    (visitor.arrival.time < expires).then_some(user)
}

/// Begins a session after a correct password, so that the page's scripts can use `Authorization` for their tokens.
pub(crate) fn begin_session(guard: &Guard, visitor: &mut Visitor, user: &str) {
    if session_user(guard, visitor).as_deref() != Some(user)
        && let Some(key) = &visitor.arrival.key
        && let Some(password) = guard.passwords.get(user)
    {
        let signed = key.sign(
            SignedFor::PasswordSession(&visitor.origin(), password.reveal()),
            &visitor.arrival.time.after(SESSION_AGE),
        );
        let cookie = format!("{}.{signed}", STANDARD.encode(user));
        visitor.set_cookie(&session_cookie(guard), &cookie, SESSION_AGE);
    }
}
