//! The defaults of HTTP clients for servers outside the cluster.

use std::time::Duration;

use reqwest::ClientBuilder;
use reqwest::redirect::Policy;

/// The longest request, unless a caller sets its own timeout. No request may hang forever.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A client that sets a user agent and a timeout, and follows no redirects. A redirect could leak a token to another
/// host, or point to an internal service.
pub fn builder() -> ClientBuilder {
    reqwest::Client::builder().user_agent("paasmaker").timeout(TIMEOUT).redirect(Policy::none())
}

/// A client that follows redirects, for requests that a redirect cannot harm.
pub fn following_redirects() -> ClientBuilder {
    builder().redirect(Policy::default())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn redirects_are_followed_only_on_request() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(async move {
            for status in ["302 Found", "302 Found", "204 No Content"] {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert_ne!(stream.read(&mut [0; 1024]).await.unwrap(), 0);
                let response = format!("HTTP/1.1 {status}\r\nlocation: /next\r\nconnection: close\r\n\r\n");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let status = async |builder: ClientBuilder| {
            let client = builder.no_proxy().build().unwrap();
            client.get(&url).send().await.unwrap().status()
        };

        assert_eq!(status(builder()).await, 302);
        assert_eq!(status(following_redirects()).await, 204);
    }
}
