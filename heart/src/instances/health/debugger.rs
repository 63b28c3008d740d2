//! Finds Werkzeug's debugger, which Flask uses, before a new release gets visitors. It shows the code with every error.
//!
//! The debugger serves its own files on every path, so it can be found without causing an error.

use std::net::SocketAddr;
use std::time::Duration;

use common::instance::{Failure, FailureCode};

use super::probe::Probe;
use crate::failure::failure;

/// A request for a file of the debugger, without the file's name.
const RESOURCE_PATH: &str = "/no-such-page?__debugger__=yes&cmd=resource&f=";
/// The longest wait for a response. In debug mode, Flask listens first, and then loads the application again.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Fails if the debugger answers at this address.
pub(super) async fn check(address: SocketAddr, hostname: &str) -> Result<(), Failure> {
    // A site with a single page answers both requests with that page.
    let is_on = status_of(address, hostname, "debugger.js").await == Some(200)
        && status_of(address, hostname, "no-such-file").await == Some(404);
    if !is_on {
        return Ok(());
    }

    let text = "the application runs with Werkzeug's debugger, which shows its code to every visitor who causes an \
                error: remove `debug=True`, `--debug` or FLASK_DEBUG, or start it with a server such as Gunicorn";
    Err(failure(FailureCode::LaunchFailed, text))
}

/// The status for a file of the debugger; none without a response, which is for the health check to judge.
async fn status_of(address: SocketAddr, hostname: &str, file: &str) -> Option<u16> {
    let path = format!("{RESOURCE_PATH}{file}");
    let probe = Probe { address, hostname: Some(hostname), path: &path };
    let response = tokio::time::timeout(TIMEOUT, probe.send()).await.ok()?.ok()?;
    Some(response.status)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Answers requests for the debugger's script with the first status, and all others with the second.
    async fn serve(listener: &TcpListener, [script, other]: [u16; 2]) {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
            }

            let status = if head.contains("f=debugger.js") { script } else { other };
            let response = format!("HTTP/1.1 {status} Status\r\nContent-Length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn only_a_server_with_the_files_of_the_debugger_is_refused() {
        for (statuses, is_refused) in [([200, 404], true), ([200, 200], false), ([404, 404], false)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();

            let result = tokio::select! {
                result = check(listener.local_addr().unwrap(), "shop.test") => result,
                () = serve(&listener, statuses) => panic!("the server has stopped"),
            };

            assert_eq!(result.is_err(), is_refused, "{statuses:?}");
        }
    }
}
