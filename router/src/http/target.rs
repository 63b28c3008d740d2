//! Finds out which host a request is for, and whether it may be forwarded at all. Pure.
//!
//! A request names its host once. HTTP/1.1 allows it twice, in an absolute request target and in `Host` (RFC 9112,
//! section 3.2.2). If they differ, the request is refused: a backend that reads the other name could respond for
//! another tenant.

use http::header::HOST;
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderValue, Method, Uri};

use crate::http::headers;
use crate::http::refusal::Refusal;

/// Validates a request's head, converts its target to origin form, and returns its host.
pub(crate) fn resolve_host(parts: &mut Parts) -> Result<HeaderValue, Refusal> {
    if parts.method == Method::CONNECT {
        return Err(Refusal::BadMethod);
    }
    if !headers::has_plain_framing(&parts.headers) {
        return Err(Refusal::BadTransferCoding);
    }

    let mut hosts = parts.headers.get_all(HOST).iter();
    let host_header = hosts.next();
    if hosts.next().is_some() {
        return Err(Refusal::HostMismatch);
    }
    let host = match (parts.uri.authority(), host_header) {
        (None, None) => return Err(Refusal::NoHost),
        (None, Some(host)) => host.clone(),
        (Some(authority), host_header) => {
            // A host contains no user information (RFC 9110, section 4.2.4).
            if authority.as_str().contains('@') {
                return Err(Refusal::BadHost);
            }
            let is_same_host =
                host_header.is_none_or(|host| host.as_bytes().eq_ignore_ascii_case(authority.as_str().as_bytes()));
            if !is_same_host {
                return Err(Refusal::HostMismatch);
            }
            HeaderValue::from_str(authority.as_str()).map_err(|_| Refusal::BadHost)?
        }
    };
    if host.is_empty() {
        return Err(Refusal::NoHost);
    }

    if parts.uri.authority().is_some() {
        let path = parts.uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
        parts.uri = Uri::from(path);
    }
    Ok(host)
}

/// True if repeating the request has no further effect (RFC 9110, section 9.2.2).
pub(crate) fn is_idempotent(method: &Method) -> bool {
    matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS | Method::TRACE | Method::PUT | Method::DELETE)
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn check(target: &str, hosts: &[&str], expected: Result<(&str, &str), Refusal>) {
        let mut request = Request::builder().uri(target);
        for host in hosts {
            request = request.header(HOST, *host);
        }
        let (mut parts, ()) = request.body(()).unwrap().into_parts();

        let resolved = resolve_host(&mut parts);
        let actual = resolved.as_ref().map(|host| (host.to_str().unwrap(), parts.uri.to_string()));
        match expected {
            Ok((host, path)) => assert_eq!(actual, Ok((host, path.to_owned())), "{target}"),
            Err(refusal) => assert_eq!(resolved, Err(refusal), "{target} {hosts:?}"),
        }
    }

    #[test]
    fn request_with_one_consistent_host_is_accepted() {
        check("/a?b", &["x.test"], Ok(("x.test", "/a?b")));
        check("*", &["x.test"], Ok(("x.test", "*")));
        check("http://x.test/a?b", &["X.test"], Ok(("x.test", "/a?b")));
        check("http://x.test", &[], Ok(("x.test", "/")));
        check("http://x.test:80/", &["x.test:80"], Ok(("x.test:80", "/")));
    }

    #[test]
    fn missing_or_multiple_hosts_are_rejected() {
        check("/", &[], Err(Refusal::NoHost));
        check("/", &[""], Err(Refusal::NoHost));
        check("/", &["x.test", "x.test"], Err(Refusal::HostMismatch));
        check("http://x.test/", &["y.test"], Err(Refusal::HostMismatch));
        check("http://x.test/", &["x.test:80"], Err(Refusal::HostMismatch));
        check("http://u@x.test/", &["x.test"], Err(Refusal::BadHost));
    }

    #[test]
    fn only_methods_that_may_be_repeated_are_idempotent() {
        assert!(is_idempotent(&Method::GET) && is_idempotent(&Method::DELETE));
        assert!(!is_idempotent(&Method::POST) && !is_idempotent(&Method::PATCH));
    }
}
