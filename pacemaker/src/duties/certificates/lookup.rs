//! Checks whether requests for a hostname reach this cluster's routers, and reports what is missing if they do not.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use common::certificate::CHECK_PATH;
use common::network;
use reqwest::redirect::Policy;

/// The longest wait for an answer from a hostname.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest answer of a router: two words.
const ANSWER_MAX_BYTES: usize = 1_000;

/// The most redirects that Let's Encrypt follows.
const REDIRECTS_MAX: usize = 10;

/// Where a hostname leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Resolution {
    /// To a router of this cluster, which reports this thumbprint.
    Here(Option<String>),
    /// The hostname has no address.
    Unknown,
    /// To something else.
    Elsewhere,
    /// To Cloudflare, which does not pass the request on to a router.
    Cloudflare,
    /// To an address that does not answer, at least not from here: some networks cannot reach their own public
    /// address.
    Unreachable,
}

/// The result of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LookupResult {
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) resolution: Resolution,
}

/// Looks a hostname up, and asks what answers there. For a wildcard, it tries one of the names that it covers.
pub(crate) async fn resolve(name: &str, port: u16, cluster: &str) -> LookupResult {
    let host = name.strip_prefix("*.").map(|parent| format!("any.{parent}"));
    let host = host.as_deref().unwrap_or(name);

    let resolved = tokio::time::timeout(TIMEOUT, tokio::net::lookup_host((host, port))).await;
    let addresses: BTreeSet<IpAddr> = match resolved {
        Ok(Ok(sockets)) => sockets.map(|address| address.ip()).collect(),
        Ok(Err(_)) | Err(_) => BTreeSet::new(),
    };

    let resolution = if addresses.is_empty() {
        Resolution::Unknown
    } else {
        probe(host, port, cluster).await.unwrap_or(Resolution::Unreachable)
    };
    LookupResult { addresses: addresses.into_iter().collect(), resolution }
}

async fn probe(host: &str, port: u16, cluster: &str) -> io::Result<Resolution> {
    // Like a client from outside, this uses no proxy of ours. A router answers the request itself.
    let client = node::http::builder()
        .no_proxy()
        .redirect(Policy::custom(|attempt| {
            // Any user can add a domain, so redirects to other paths of internal servers must not be followed.
            if attempt.url().path() == CHECK_PATH && attempt.previous().len() <= REDIRECTS_MAX {
                attempt.follow()
            } else {
                attempt.stop()
            }
        }))
        // Like an authority: the name may have no valid certificate yet. Nothing secret is sent.
        .tls_danger_accept_invalid_certs(true)
        .timeout(TIMEOUT)
        .build()
        .map_err(io::Error::other)?;

    let url = format!("http://{host}:{port}{CHECK_PATH}");
    let mut answer = client.get(url).send().await.map_err(io::Error::other)?;
    let is_cloudflare = answer.headers().contains_key("cf-ray");

    let mut text = Vec::new();
    while text.len() < ANSWER_MAX_BYTES
        && let Some(part) = answer.chunk().await.map_err(io::Error::other)?
    {
        text.extend_from_slice(&part);
    }

    let text = String::from_utf8_lossy(&text);
    let mut fields = text.split_whitespace();
    Ok(match fields.next() {
        Some(word) if word == cluster => Resolution::Here(fields.next().map(str::to_owned)),
        Some(_) | None if is_cloudflare => Resolution::Cloudflare,
        Some(_) | None => Resolution::Elsewhere,
    })
}

impl LookupResult {
    /// Describes what is missing for requests for the hostname to reach a router. Returns `None` if they already do.
    pub(crate) fn missing(&self, name: &str, port: u16, routers: &[IpAddr]) -> Option<String> {
        let addresses = network::list(&self.addresses);
        let record = format!("a DNS record that leads `{name}` to a router: {}", network::list(routers));
        match &self.resolution {
            Resolution::Here(_) => None,
            Resolution::Unknown => Some(format!("`{name}` does not exist in the DNS: it needs {record}")),
            Resolution::Elsewhere => Some(format!(
                "`{name}` leads to {addresses}, where no router of this cluster answers on port {port}: \
                 it needs {record}"
            )),
            Resolution::Cloudflare => Some(format!(
                "`{name}` is behind Cloudflare, which does not pass the authority's request on; in its mode \"Full \
                 (strict)\", it wants a certificate first. Run `pm domain cert dns ZONE cloudflare`, so that the \
                 cluster proves the name in the DNS"
            )),
            Resolution::Unreachable => Some(format!(
                "`{name}` leads to {addresses}, where nothing answers on port {port}: \
                 open this port, and forward it to a router's"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// X13
    #[tokio::test]
    async fn refusal_of_cloudflare_is_named_as_the_cause() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let proxy = async {
            let (mut client, _) = listener.accept().await.unwrap();
            assert!(client.read(&mut [0; 1_000]).await.unwrap() > 0);
            let response = b"HTTP/1.1 526 \r\ncf-ray: 1-FRA\r\ncontent-length: 0\r\n\r\n";
            client.write_all(response).await.unwrap();
        };

        let (lookup, ()) = tokio::join!(resolve("127.0.0.1", port, "c1"), proxy);

        let missing = lookup.missing("shop.example.test", port, &[]).unwrap();
        assert!(missing.contains("behind Cloudflare") && missing.contains("`pm domain cert dns"), "{missing}");
    }
}
