//! Decides whether a redirect is followed, and what it means for the result of an attempt.
//!
//! A cron calls one instance of one application from inside the cluster. If a redirect could send that request
//! elsewhere, the application could reach what only pacemakers can reach. So a redirect leads to the same instance,
//! or is not followed.

use http::{Method, StatusCode};
use pacemaker_core::records::crons::decision::CronResult;
use reqwest::Url;
use reqwest::header::{HeaderMap, LOCATION};

use super::verdict::Verdict;

/// The longest target of a redirect, in bytes.
const LOCATION_MAX_BYTES: usize = 8 * 1024;
/// How many characters of a target appear in the result.
const EXCERPT_CHARACTERS: usize = 120;
/// Path segments that name a login page, in lower case and without `-`, `_` or a file extension.
const LOGIN_SEGMENTS: [&str; 5] = ["login", "logon", "signin", "sso", "wplogin"];
/// How the login pages of Rails end, whose segments mean nothing by themselves.
const LOGIN_ENDINGS: [&str; 2] = ["/session/new", "/sessions/new"];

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
        format!("it redirects to {:?}, which is not on the same instance: not followed", excerpt(location))
    })?;
    Ok(Some(NextRequest { method, uri }))
}

/// The path and query of the target, if it is on the same instance.
fn same_instance(previous: &PreviousRequest<'_>, location: &str) -> Option<String> {
    let base = Url::parse(&format!("http://{}{}", previous.host, previous.uri)).ok()?;
    let address = Url::parse(&format!("http://{}/", previous.address)).ok()?;
    let target = base.join(location).ok()?;

    // The request claims to have arrived over HTTPS, so an application uses that scheme for its own URLs. `port` is
    // none for the default port of either scheme.
    let is_at = |url: &Url| target.host_str() == url.host_str() && target.port() == url.port();
    let is_plain =
        matches!(target.scheme(), "http" | "https") && target.username().is_empty() && target.password().is_none();
    let is_same_instance = is_at(&base) || is_at(&address);
    if !is_plain || !is_same_instance {
        return None;
    }

    Some(match target.query() {
        Some(query) => format!("{}?{query}", target.path()),
        None => target.path().to_owned(),
    })
}

/// Adds to a verdict where the redirects ended, and turns it into a failure if that is a login page.
///
/// `first_uri` is the cron's own, and `last_uri` is that of the request that the verdict is about.
pub(super) fn judge(verdict: Verdict, first_uri: &str, last_uri: &str) -> Verdict {
    if first_uri == last_uri {
        return verdict;
    }

    // The query is left out, because it may contain a token.
    let (result, message) = verdict;
    let path = excerpt(path_of(last_uri));
    if ends_at_login(first_uri, last_uri) {
        let message = format!("it was redirected to the login page {path}: allow the cron's path without a login");
        return (CronResult::Failed, message);
    }
    (result, format!("{message}, after a redirect to {path}"))
}

fn ends_at_login(first_uri: &str, last_uri: &str) -> bool {
    let Some((first, last)) = parse(first_uri).zip(parse(last_uri)) else { return false };
    if has_same_path(&first, &last) {
        return false;
    }

    // A login page remembers where to return to, as in `?next=/tasks/clean`.
    let is_way_back = |value: &str| value.contains('/') && parse(value).is_some_and(|url| has_same_path(&url, &first));
    let has_way_back = last.query_pairs().any(|(_, value)| is_way_back(&value));

    // A segment that the cron's own path has too, as in `/login/expire`, is no sign of a login page.
    let own_segments = login_segments(&first);
    let has_login_segment = login_segments(&last).iter().any(|segment| !own_segments.contains(segment));
    let has_login_ending = LOGIN_ENDINGS.iter().any(|ending| last.path().trim_end_matches('/').ends_with(ending));

    has_way_back || has_login_segment || has_login_ending
}

/// The entries of [`LOGIN_SEGMENTS`] that a path has.
fn login_segments(url: &Url) -> Vec<String> {
    url.path()
        .split('/')
        .map(|segment| segment.split_once('.').map_or(segment, |(name, _)| name))
        .map(|name| name.to_ascii_lowercase().replace(['-', '_'], ""))
        .filter(|name| LOGIN_SEGMENTS.contains(&name.as_str()))
        .collect()
}

/// Parses a URI or a whole URL, of which only the path and the query matter.
fn parse(uri: &str) -> Option<Url> {
    Url::parse("http://instance/").ok()?.join(uri).ok()
}

/// True if the paths differ at most in a final slash.
fn has_same_path(first: &Url, second: &Url) -> bool {
    first.path().trim_end_matches('/') == second.path().trim_end_matches('/')
}

fn path_of(uri: &str) -> &str {
    uri.split_once('?').map_or(uri, |(path, _)| path)
}

fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARACTERS).collect()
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
            ("https://hello.example.com/a?b", "/a?b"),
            ("https://hello.example.com:443/a", "/a"),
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
            "https://hello.example.com:8443/a",
            "https://other.example.com/a",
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

    fn judge_success(first_uri: &str, last_uri: &str) -> Verdict {
        judge((CronResult::Succeeded, "200 OK".to_owned()), first_uri, last_uri)
    }

    #[test]
    fn cron_that_is_sent_to_a_login_page_fails() {
        for last_uri in [
            "/login",
            "/accounts/login/",
            "/users/sign_in",
            "/api/auth/signin",
            "/Account/Log-In.aspx",
            "/wp-login.php",
            "/session/new",
            "/anmelden?next=/tasks/clean",
            "/anmelden?a=b&next=%2Ftasks%2Fclean%2F%3Fnow%3D1",
            "/?return_to=https%3A%2F%2Fhello.example.com%2Ftasks%2Fclean",
        ] {
            let (result, message) = judge_success("/tasks/clean?now=1", last_uri);

            assert_eq!(result, CronResult::Failed, "{last_uri}");
            assert!(message.contains(&format!("the login page {}:", path_of(last_uri))), "{message}");
        }
    }

    #[test]
    fn other_redirects_succeed_and_say_where_they_ended() {
        for (first_uri, last_uri, path) in [
            ("/tasks/clean", "/tasks/clean/", "/tasks/clean/"),
            ("/tasks/clean", "/done?token=secret", "/done"),
            ("/tasks/clean", "/reports/logins", "/reports/logins"),
            ("/tasks/clean", "/done?next=/tasks/clean-more", "/done"),
            ("/clean", "/done?task=clean", "/done"),
            ("/", "/home?page=&language=en", "/home"),
            ("/login/expire", "/login/expired", "/login/expired"),
            ("/run?task=/run", "/run/?task=/run", "/run/"),
        ] {
            let verdict = judge_success(first_uri, last_uri);

            assert_eq!(verdict, (CronResult::Succeeded, format!("200 OK, after a redirect to {path}")));
        }
        assert_eq!(judge_success("/login", "/login"), (CronResult::Succeeded, "200 OK".to_owned()));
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
