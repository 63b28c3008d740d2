//! The request of an attempt, with headers that describe it and a signature that proves it.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use common::id::RunId;
use common::secret::Secret;
use common::time::Timestamp;
use http::header::{AUTHORIZATION, CONTENT_LENGTH};
use http::{HeaderName, HeaderValue, Method, Request};
use http_body_util::Empty;
use node::instance_request;
use pacemaker_views::crons::calls::BasicCredentials;

/// The number of the run, which is the same for all its attempts.
const RUN_HEADER: HeaderName = HeaderName::from_static("pm-cron-run");
/// The slot, in RFC 3339.
const SCHEDULED_HEADER: HeaderName = HeaderName::from_static("pm-cron-scheduled");
/// The number of the attempt, from 1.
const ATTEMPT_HEADER: HeaderName = HeaderName::from_static("pm-cron-attempt");
/// See [`signature`].
const SIGNATURE_HEADER: HeaderName = HeaderName::from_static("pm-cron-signature");
/// Tells an application at first glance that this is a cron.
const CRON_USER_AGENT: &str = "paasmaker-cron/1";

/// What all requests of one attempt have in common.
#[derive(Clone, Debug)]
pub(super) struct RequestContext {
    pub(super) run: RunId,
    pub(super) attempt: u32,
    pub(super) scheduled: Timestamp,
    pub(super) host: String,
    pub(super) credentials: Option<BasicCredentials>,
    /// The bearer token, which is sent unless there are `credentials`.
    pub(super) token: Option<Secret>,
    /// The application's key, which its processes have in `PM_CRON_KEY`.
    pub(super) key: Option<Secret>,
}

/// Creates a request; `now` is the time of the signature.
///
/// # Errors
/// When the URI or a credential cannot be carried by HTTP.
pub(super) fn build(
    origin: &RequestContext,
    method: &Method,
    uri: &str,
    now: Timestamp,
) -> Result<Request<Empty<Bytes>>, http::Error> {
    let mut request = instance_request::builder(&origin.host, CRON_USER_AGENT)
        .method(method)
        .uri(uri)
        .header(RUN_HEADER, origin.run.0)
        .header(SCHEDULED_HEADER, origin.scheduled.to_string())
        .header(ATTEMPT_HEADER, origin.attempt);

    if let Some(key) = &origin.key {
        let signature = signature(key.reveal(), origin, RequestLine { method, uri }, now);
        request = request.header(SIGNATURE_HEADER, signature);
    }
    if !matches!(*method, Method::GET | Method::HEAD) {
        request = request.header(CONTENT_LENGTH, 0);
    }
    if let Some(credentials) = &origin.credentials {
        let password = credentials.password.as_ref().map_or("", Secret::reveal);
        let pair = format!("{}:{password}", credentials.username);
        let text = format!("Basic {}", base64(pair.as_bytes()));
        let mut value = HeaderValue::from_str(&text)?;
        value.set_sensitive(true);
        request = request.header(AUTHORIZATION, value);
    } else if let Some(value) = origin.token.as_ref().and_then(bearer) {
        request = request.header(AUTHORIZATION, value);
    }

    request.body(Empty::new())
}

/// The header for a bearer token. None for a value that is empty or does not fit into a header, because the
/// application then has that variable for another purpose.
fn bearer(token: &Secret) -> Option<HeaderValue> {
    if token.reveal().is_empty() {
        return None;
    }

    let mut value = HeaderValue::from_str(&format!("Bearer {}", token.reveal())).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// The method and the URI of a request.
#[derive(Clone, Copy)]
struct RequestLine<'a> {
    method: &'a Method,
    uri: &'a str,
}

/// `t=<unix seconds>,v1=<hex>`: an HMAC-SHA256 of `t`, method, URI, run, slot and attempt, each on a separate line as
/// in the headers, without a final line feed. Its key is the text of `PM_CRON_KEY`.
fn signature(
    key: &str,
    origin: &RequestContext,
    RequestLine { method, uri }: RequestLine<'_>,
    now: Timestamp,
) -> String {
    let seconds = now.0 / 1_000;
    let signed = format!("{seconds}\n{method}\n{uri}\n{}\n{}\n{}", origin.run, origin.scheduled, origin.attempt);
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
    let tag = hmac::sign(&key, signed.as_bytes());

    let mut text = format!("t={seconds},v1=");
    for byte in tag.as_ref() {
        text.push_str(&format!("{byte:02x}"));
    }
    text
}

/// RFC 4648, section 4.
fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn basic_credentials_are_in_base64() {
        for (plain, encoded) in [
            ("", ""),
            ("f", "Zg=="),
            ("fo", "Zm8="),
            ("foo", "Zm9v"),
            ("Aladdin:open sesame", "QWxhZGRpbjpvcGVuIHNlc2FtZQ=="),
        ] {
            assert_eq!(base64(plain.as_bytes()), encoded);
        }
    }

    /// Y11
    #[test]
    fn request_has_the_token_that_a_cron_of_vercel_needs() {
        let origin = RequestContext {
            run: RunId(7),
            attempt: 1,
            scheduled: Timestamp(0),
            host: "hello.example.com".to_owned(),
            credentials: None,
            token: Some(Secret::new("sesame".to_owned())),
            key: None,
        };

        let request = build(&origin, &Method::GET, "/api/digest", Timestamp(0)).unwrap();

        assert_eq!(request.headers()["authorization"], "Bearer sesame");
        assert!(!format!("{origin:?} {request:?}").contains("sesame"));
    }

    #[test]
    fn request_identifies_itself_and_is_signed() {
        let origin = RequestContext {
            run: RunId(7),
            attempt: 2,
            scheduled: Timestamp(1_790_000_040_000),
            host: "hello.example.com".to_owned(),
            credentials: Some(BasicCredentials {
                username: "Aladdin".to_owned(),
                password: Some(Secret::new("open sesame".to_owned())),
            }),
            token: Some(Secret::new("unused".to_owned())),
            key: Some(Secret::new("5f".repeat(32))),
        };

        let now = Timestamp(1_790_000_041_999);
        let request = build(&origin, &Method::POST, "/tasks/clean?x=1", now).unwrap();

        let header = |name: &str| request.headers()[name].to_str().unwrap();
        assert_eq!(header("host"), "hello.example.com");
        assert_eq!(header("x-forwarded-proto"), "https");
        assert_eq!(header("pm-cron-run"), "7");
        assert_eq!(header("pm-cron-attempt"), "2");
        assert_eq!(header("pm-cron-scheduled"), "2026-09-21T14:14:00Z");
        assert_eq!(header("content-length"), "0");
        assert_eq!(header("authorization"), "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==");
        // printf '%s' … | openssl dgst -sha256 -hmac "$(printf '5f%.0s' {1..32})"
        assert_eq!(
            header("pm-cron-signature"),
            "t=1790000041,v1=d9cbe3a37d60a2520d5d388042468bc821a2990ec71bbcc86d4fa72e48414854"
        );
        assert!(!format!("{origin:?} {request:?}").contains("sesame"));
        assert!(!format!("{origin:?}").contains("5f5f"));
    }
}
