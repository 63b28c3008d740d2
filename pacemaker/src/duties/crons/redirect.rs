//! Decides where a redirect leads: to the same instance, or nowhere.
//!
//! A cron calls one instance of one application from inside the cluster. If a redirect could send that request
//! elsewhere, the application could reach what only pacemakers can reach.

use http::{Method, StatusCode};
use reqwest::Url;
use reqwest::header::{HeaderMap, LOCATION};

/// The longest target of a redirect, in bytes.
const LOCATION_MAX_BYTES: usize = 8 * 1024;
/// How many characters of a refused target appear in the result.
const EXCERPT_CHARACTERS: usize = 120;

/// The next request of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NextRequest {
    pub(super) method: Method,
    /// Path and query.
    pub(super) uri: String,
}

/// The request that was answered.
#[derive(Clone, Debug)]
pub(super) struct PreviousRequest<'a> {
    pub(super) method: &'a Method,
    /// Path and query.
    pub(super) uri: &'a str,
    /// The `Host` header.
    pub(super) host: &'a str,
    /// The `address:port` of the connection.
    pub(super) address: &'a str,
}

/// The next request; none if the answer is not a redirect.
///
/// # Errors
/// Says in words why a redirect is not followed.
pub(super) fn next(
    previous: &PreviousRequest<'_>,
    status: StatusCode,
    headers: &HeaderMap,
) -> Result<Option<NextRequest>, String> {
    let method = match status {
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT => previous.method.clone(),
        StatusCode::SEE_OTHER if previous.method != Method::HEAD => Method::GET,
        // Like every browser.
        StatusCode::MOVED_PERMANENTLY | StatusCode::FOUND if previous.method == Method::POST => Method::GET,
        StatusCode::MOVED_PERMANENTLY | StatusCode::FOUND | StatusCode::SEE_OTHER => previous.method.clone(),
        _ => return Ok(None),
    };

    let Some(location) = headers.get(LOCATION) else {
        return Err("the redirect has no target".to_owned());
    };
    let location = location
        .to_str()
        .ok()
        .filter(|text| text.len() <= LOCATION_MAX_BYTES)
        .ok_or("the target of the redirect is not text, or too long")?;

    let uri = same_instance(previous, location).ok_or_else(|| {
        let excerpt: String = location.chars().take(EXCERPT_CHARACTERS).collect();
        format!("it redirects to {excerpt:?}, which is not on the same instance: not followed")
    })?;
    Ok(Some(NextRequest { method, uri }))
}

/// The path and query of the target, if it is on the same instance.
fn same_instance(previous: &PreviousRequest<'_>, location: &str) -> Option<String> {
    let base = Url::parse(&format!("http://{}{}", previous.host, previous.uri)).ok()?;
    let address = Url::parse(&format!("http://{}/", previous.address)).ok()?;
    let target = base.join(location).ok()?;

    let is_at = |url: &Url| {
        target.host_str() == url.host_str() && target.port_or_known_default() == url.port_or_known_default()
    };
    let is_plain = target.scheme() == "http" && target.username().is_empty() && target.password().is_none();
    let is_same_instance = is_at(&base) || is_at(&address);
    if !is_plain || !is_same_instance {
        return None;
    }

    Some(match target.query() {
        Some(query) => format!("{}?{query}", target.path()),
        None => target.path().to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn follow(method: &Method, status: u16, location: &str) -> Result<Option<NextRequest>, String> {
        let previous =
            PreviousRequest { method, uri: "/tasks/clean?now=1", host: "hello.example.com", address: "10.0.0.7:31000" };
        let (status, headers) = response_head(status, location);
        next(&previous, status, &headers)
    }

    fn response_head(status: u16, location: &str) -> (StatusCode, HeaderMap) {
        let mut headers = HeaderMap::new();
        headers.insert(LOCATION, HeaderValue::from_str(location).unwrap());
        (StatusCode::from_u16(status).unwrap(), headers)
    }

    #[test]
    fn redirects_onto_the_same_instance_are_followed() {
        for (location, uri) in [
            ("/tasks/clean/", "/tasks/clean/"),
            ("other?x=%20y", "/tasks/other?x=%20y"),
            ("../up", "/up"),
            ("http://hello.example.com/a?b#c", "/a?b"),
            ("http://HELLO.example.com:80/a", "/a"),
            ("http://10.0.0.7:31000/a", "/a"),
            ("//hello.example.com/a", "/a"),
        ] {
            let next = follow(&Method::GET, 302, location).unwrap().unwrap();
            assert_eq!((next.method, &*next.uri), (Method::GET, uri), "{location}");
        }
    }

    #[test]
    fn redirects_elsewhere_are_refused_with_a_reason() {
        for location in [
            "http://localhost/",
            "http://127.0.0.1:31000/",
            "http://10.0.0.7/",
            "http://10.0.0.7:31001/",
            "http://169.254.169.254/latest/meta-data/",
            "http://[::ffff:10.0.0.7]:31000/",
            "https://hello.example.com/a",
            "//localhost/a",
            "/\\localhost/a",
            "\\\\localhost\\a",
            "http://user:word@hello.example.com/",
            "http://hello.example.com.evil.example/",
            "unix:/var/run/docker.sock",
            "file:///etc/passwd",
            "javascript:alert(1)",
            "gopher://10.0.0.7:31000/",
        ] {
            let refused = follow(&Method::GET, 302, location).unwrap_err();
            assert!(refused.contains("not followed"), "{location}: {refused}");
        }
    }

    #[test]
    fn redirect_changes_the_method_as_http_specifies() {
        let method = |method, status| follow(&method, status, "/a").unwrap().map(|next| next.method);

        assert_eq!(method(Method::POST, 307), Some(Method::POST));
        assert_eq!(method(Method::POST, 308), Some(Method::POST));
        assert_eq!(method(Method::POST, 303), Some(Method::GET));
        assert_eq!(method(Method::POST, 302), Some(Method::GET));
        assert_eq!(method(Method::PUT, 302), Some(Method::PUT));
        assert_eq!(method(Method::HEAD, 303), Some(Method::HEAD));
        assert_eq!(method(Method::GET, 304), None);
        assert_eq!(method(Method::GET, 200), None);
    }
}
