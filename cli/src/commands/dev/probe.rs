//! Sends one request through the router, so that the printed URL is known to work.

use std::time::Duration;

use client::error::{CommandError, CommandResult};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Applications that have passed their start check respond sooner than this.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);
/// The largest response head that is read; the body is not needed.
const HEAD_MAX_BYTES: usize = 64 * 1024;

/// Requests `url` from the router, and returns the application's status.
///
/// Does not resolve the name: `*.localhost` works in browsers, but not on every machine.
pub(crate) async fn get_status(router: &str, url: &str) -> CommandResult<u16> {
    let failed = |reason: String| CommandError::failed(format!("get a response from {url}"), reason);
    let head = match tokio::time::timeout(ANSWER_LIMIT, exchange(router, url)).await {
        Ok(Ok(head)) => head,
        Ok(Err(error)) => return Err(failed(error.to_string())),
        Err(_) => {
            return Err(failed(format!("no response within {}s", ANSWER_LIMIT.as_secs())));
        }
    };

    // An application behind the login, such as one with an installer, works as intended.
    let headers = head.to_ascii_lowercase();
    if headers.contains("\nx-pm-router-error:") && !headers.contains("\nx-pm-router-error: login_required") {
        return Err(failed(format!("the router responded: {}", first_line(&head))));
    }
    status(&head).ok_or_else(|| failed(format!("the response is not HTTP: {}", first_line(&head))))
}

async fn exchange(router: &str, url: &str) -> std::io::Result<String> {
    let host = host_of(url);
    let mut stream = TcpStream::connect(router.trim_start_matches("http://")).await?;
    let request = format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;

    let mut head = Vec::new();
    while !head.windows(4).any(|end| end == b"\r\n\r\n") && head.len() < HEAD_MAX_BYTES {
        if stream.read_buf(&mut head).await? == 0 {
            break;
        }
    }
    Ok(String::from_utf8_lossy(&head).into_owned())
}

/// The value of `Host` for a URL. The router answers a plain request for an HTTPS URL with its redirect.
fn host_of(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/')
}

fn first_line(head: &str) -> &str {
    head.lines().next().unwrap_or_default()
}

fn status(head: &str) -> Option<u16> {
    head.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_has_no_scheme_even_if_the_application_redirects_to_https() {
        assert_eq!(host_of("http://shop.localhost:4253/"), "shop.localhost:4253");
        assert_eq!(host_of("https://shop.localhost:4254/"), "shop.localhost:4254");
    }

    #[test]
    fn a_status_is_read_from_the_first_line() {
        assert_eq!(status("HTTP/1.1 204 No Content\r\n"), Some(204));
        assert_eq!(status("SSH-2.0"), None);
        assert_eq!(status("HTTP/1.1 "), None);
    }
}
