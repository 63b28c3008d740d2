//! Completes the URL of a cluster as people type it: without `http://`, without a port, or with an extra slash.

use common::node_settings::DEFAULT_API_PORT;
use hyper::http::uri::Authority;

use crate::connection::credentials::Logins;
use crate::error::{CommandError, CommandResult};

/// The complete URL, or several with commas between them.
///
/// An address without a scheme is looked up in the logins. If it is unknown, it means `pm dev` (http) on this machine,
/// and a cluster (https) on any other.
pub(crate) fn resolve_url(text: &str, logins: &Logins) -> CommandResult<String> {
    let resolved: Option<Vec<String>> =
        text.split(',').map(str::trim).filter(|url| !url.is_empty()).map(|url| resolve_one(url, logins)).collect();
    resolved.filter(|urls| !urls.is_empty()).map(|urls| urls.join(",")).ok_or_else(|| {
        let reason = format!("`{text}` is not the URL of a cluster");
        CommandError::failed("reach a cluster", reason)
            .next("a URL looks like https://10.0.0.1:4250; that of `pm dev` is http://127.0.0.1:4250")
    })
}

fn resolve_one(text: &str, logins: &Logins) -> Option<String> {
    let text = text.trim_end_matches('/');
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme, rest)) => (Some(scheme.to_ascii_lowercase()), rest),
        None => (None, text),
    };
    let authority: Authority = rest.split('/').next()?.parse().ok()?;
    let is_port_valid = authority.port().is_some() || authority.as_str() == authority.host();
    if authority.host().is_empty() || !is_port_valid || rest.contains('@') {
        return None;
    }

    if let Some(scheme) = scheme {
        let is_http = matches!(scheme.as_str(), "http" | "https");
        let url = format!("{scheme}://{rest}");
        return is_http.then(|| find_in_logins(&url, logins).unwrap_or(url));
    }

    let rest = match authority.port() {
        Some(_) => rest.to_owned(),
        None => format!("{rest}:{DEFAULT_API_PORT}"),
    };
    let candidates = ["https", "http"].map(|scheme| format!("{scheme}://{rest}"));
    let logged_in = candidates.iter().find_map(|url| find_in_logins(url, logins));
    let [https, http] = candidates;
    let default = if is_this_machine(authority.host()) { http } else { https };
    Some(logged_in.unwrap_or(default))
}

/// The same URL in the logins. `pm dev` logs in to 127.0.0.1, but people type localhost.
fn find_in_logins(url: &str, logins: &Logins) -> Option<String> {
    let numeric = url.replacen("://localhost:", "://127.0.0.1:", 1);
    [url.to_owned(), numeric].into_iter().find(|url| logins.get(url).is_some())
}

fn is_this_machine(host: &str) -> bool {
    let address = host.trim_start_matches('[').trim_end_matches(']');
    let is_loopback = address.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback());
    is_loopback || host.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::credentials::Login;

    #[test]
    fn a_url_is_understood_without_its_scheme_and_port() {
        let mut logins = Logins::default();
        let login = Login::new("token".to_owned(), None);
        logins.choose("https://127.0.0.7:4250", Some(login.clone()));
        logins.choose("http://127.0.0.1:4999", Some(login));

        for (text, resolved) in [
            ("http://127.0.0.1:4250", "http://127.0.0.1:4250"),
            ("https://10.0.0.1:4250/", "https://10.0.0.1:4250"),
            ("HTTPS://pm.example.com/api", "https://pm.example.com/api"),
            ("127.0.0.1:4250", "http://127.0.0.1:4250"),
            ("localhost", "http://localhost:4250"),
            ("localhost:4999", "http://127.0.0.1:4999"),
            ("http://localhost:4999", "http://127.0.0.1:4999"),
            ("[::1]:4250", "http://[::1]:4250"),
            ("10.0.0.1:4250", "https://10.0.0.1:4250"),
            ("pm.example.com", "https://pm.example.com:4250"),
            ("127.0.0.7:4250", "https://127.0.0.7:4250"),
            ("10.0.0.1, 10.0.0.2:1,", "https://10.0.0.1:4250,https://10.0.0.2:1"),
        ] {
            assert_eq!(resolve_url(text, &logins).unwrap(), resolved, "{text}");
        }
    }

    #[test]
    fn invalid_url_is_quoted_in_the_error() {
        for text in ["", ",", "http://", "ftp://10.0.0.1", "a b", "http://10.0.0.1:99999", "10.0.0.1:port"] {
            let error = resolve_url(text, &Logins::default()).unwrap_err();
            assert!(error.reason.contains(&format!("`{text}`")), "{error}");
        }
    }
}
