//! The login with the cluster's accounts.
//!
//! ```text
//! router ──state──► console, which signs the user in ──ticket──► router ──session cookie──► the first URL
//! ```
//! The state is the hash of a cookie. So a ticket works only in the browser that asked for it, and only briefly.
//! A link from `pm open` is a ticket without a state, so it works in any client.
//! Sessions are signed, so routers check them without a pacemaker.

use common::api::rules::EntryRequest;
use common::digest::Digest;
use common::id::ApplicationId;
use common::rules::{ENTER_PATH, Guard};
use common::time::{Span, Timestamp};
use node::rule_key::{SignedFor, VisitorSession};

use super::visitor::Visitor;

const STATE_COOKIE: &str = "state";

/// The time limit for signing in.
const STATE_AGE: Span = Span::seconds(3600);

fn session_cookie(application: ApplicationId) -> String {
    format!("session_{application}")
}

/// The user of the visitor's session.
pub(crate) fn user(guard: &Guard, visitor: &Visitor) -> Option<String> {
    let cookie = visitor.cookie(&session_cookie(guard.application))?;
    let session: VisitorSession = visitor.arrival.key.as_ref()?.read(SignedFor::Session(&visitor.origin()), cookie)?;

    // The console may know of a revocation sooner than this router.
    let missed_revocations = usize::try_from(guard.login?.saturating_sub(session.login)).ok()?;
    let revoked = &guard.revoked_users[guard.revoked_users.len().checked_sub(missed_revocations)?..];

    // Routers do not know who owns a token.
    let is_affected = |user: &String| *user == session.user || session.user.starts_with("token:");
    let is_valid = session.application == guard.application
        && !revoked.iter().any(is_affected)
        && visitor.arrival.time < session.expires;
    is_valid.then_some(session.user)
}

/// Begins a login that returns to `next`; returns the path at the console. `secret` must be unpredictable.
pub(crate) fn begin(guard: &Guard, visitor: &mut Visitor, next: String, secret: &str) -> Option<String> {
    // Several tabs may sign in at once.
    let secret = visitor.cookie(STATE_COOKIE).unwrap_or(secret).to_owned();
    visitor.set_cookie(STATE_COOKIE, &secret, STATE_AGE);
    let request = EntryRequest {
        application: guard.application,
        origin: visitor.origin(),
        next,
        state: Some(Digest::of(secret.as_bytes()).into()),
    };
    Some(format!("{ENTER_PATH}?{}", serde_urlencoded::to_string(request).ok()?))
}

/// Exchanges a ticket for a session; returns the URL to continue at.
pub(crate) fn finish(visitor: &mut Visitor, ticket: &str) -> Option<String> {
    let key = visitor.arrival.key.as_ref()?;
    let origin = visitor.origin();
    let state = visitor.cookie(STATE_COOKIE).map(|secret| Digest::of(secret.as_bytes()));
    let (session, next, expires): (VisitorSession, String, Timestamp) = state
        .and_then(|state| key.read(SignedFor::Ticket(&origin, state.as_str()), ticket))
        .or_else(|| key.read(SignedFor::Link(&origin), ticket))?;
    if expires < visitor.arrival.time {
        return None;
    }

    let cookie = key.sign(SignedFor::Session(&origin), &session);
    visitor.set_cookie(&session_cookie(session.application), &cookie, session.expires.since(visitor.arrival.time));
    Some(format!("{origin}/{}", next.strip_prefix('/')?))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use common::secret::Secret;
    use http::HeaderMap;
    use http::header::{COOKIE, HOST};
    use node::rule_key::RuleKey;

    use super::*;
    use crate::rules::visitor::Arrival;

    #[test]
    fn link_works_without_a_cookie_at_one_origin_until_it_expires() {
        let key = Arc::new(RuleKey::new(&Secret::new("key".to_owned())));
        let session =
            VisitorSession { application: ApplicationId(1), user: "ci".to_owned(), login: 0, expires: Timestamp(100) };
        let content = (session, "/", Timestamp(100));
        let link = key.sign(SignedFor::Link("https://a.test"), &content);
        let ticket = key.sign(SignedFor::Ticket("https://a.test", ""), &content);
        let open = |host: &str, signed: &str, time| {
            let mut headers = HeaderMap::from_iter([(HOST, host.parse().unwrap())]);
            let arrival = Arrival {
                address: [127, 0, 0, 1].into(),
                is_secure: true,
                time: Timestamp(time),
                key: Some(Arc::clone(&key)),
            };
            finish(&mut Visitor::take_from(&mut headers, arrival), signed)
        };

        assert_eq!(open("a.test", &link, 99).unwrap(), "https://a.test/");
        assert_eq!(open("b.test", &link, 99), None);
        assert_eq!(open("a.test", &link, 101), None);
        assert_eq!(open("a.test", &ticket, 99), None);
    }

    #[test]
    fn a_session_is_valid_for_one_application_at_one_origin_until_it_ends() {
        let key = Arc::new(RuleKey::new(&Secret::new("key".to_owned())));
        let session = VisitorSession {
            application: ApplicationId(1),
            user: "tester".to_owned(),
            login: 4,
            expires: Timestamp(100),
        };
        let signed = key.sign(SignedFor::Session("https://a.test"), &session);
        let user = |host: &str, application, login, time| {
            let cookie = format!("__Host-pm_router_session_{application}={signed}");
            let mut headers = HeaderMap::from_iter([(HOST, host.parse().unwrap()), (COOKIE, cookie.parse().unwrap())]);
            let arrival = Arrival {
                address: [127, 0, 0, 1].into(),
                is_secure: true,
                time: Timestamp(time),
                key: Some(Arc::clone(&key)),
            };
            let guard = Guard {
                application: ApplicationId(application),
                passwords: [].into(),
                login,
                revoked_users: vec!["tester".to_owned(), "other".to_owned()],
                open_paths: Vec::new(),
                preflights: false,
            };
            user(&guard, &Visitor::take_from(&mut headers, arrival))
        };

        assert_eq!(user("a.test", 1, Some(4), 99).unwrap(), "tester");
        assert_eq!(user("b.test", 1, Some(4), 99), None);
        assert_eq!(user("a.test", 2, Some(4), 99), None);
        // Only the last revocation was of another user.
        assert_eq!(user("a.test", 1, Some(5), 99).unwrap(), "tester");
        assert_eq!(user("a.test", 1, Some(6), 99), None);
        assert_eq!(user("a.test", 1, Some(7), 99), None);
        assert_eq!(user("a.test", 1, None, 99), None);
        assert_eq!(user("a.test", 1, Some(4), 100), None);
    }
}
