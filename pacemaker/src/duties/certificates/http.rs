//! The HTTP client for authorities: it uses this machine's proxy, if there is one, and the roots that an administrator
//! has set.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::time::{Span, Timestamp};
use http::header::RETRY_AFTER;
use http::{Request, Response};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use node::tls::wall_clock;
use parking_lot::Mutex;
use reqwest::{Body, Certificate, Client};

/// The longest wait for one answer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A client for one authority.
#[derive(Clone, Debug)]
pub(super) struct Http {
    client: Client,
    /// The `Retry-After` of the last response, if that was a refusal.
    retry_after: Arc<Mutex<Option<Span>>>,
}

impl Http {
    /// Trusts the roots of the system, or only the given `roots` (PEM).
    pub(super) fn new(roots: Option<&str>) -> reqwest::Result<Self> {
        let builder = node::http::following_redirects().timeout(TIMEOUT);
        let builder = match roots {
            None => builder,
            Some(roots) => {
                let roots = Certificate::from_pem_bundle(roots.as_bytes())?;
                builder.tls_certs_only(roots)
            }
        };
        Ok(Self { client: builder.build()?, retry_after: Arc::default() })
    }

    /// The pause that the authority asked for with its last response.
    pub(super) fn retry_after(&self) -> Option<Span> {
        *self.retry_after.lock()
    }
}

type AcmeResponse = Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>>;

impl HttpClient for Http {
    fn request(&self, request: Request<BodyWrapper<Bytes>>) -> AcmeResponse {
        let request = reqwest::Request::try_from(request.map(Body::wrap));
        let Self { client, retry_after } = self.clone();
        Box::pin(async move {
            let failed = |error: reqwest::Error| Error::Other(Box::new(error));
            let answer: Response<Body> = client.execute(request.map_err(failed)?).await.map_err(failed)?.into();
            let header = if answer.status().is_success() { None } else { answer.headers().get(RETRY_AFTER) };
            *retry_after.lock() = header.and_then(|header| parse_retry_after(header.to_str().ok()?, wall_clock()));
            Ok(answer.into())
        })
    }
}

/// Reads a `Retry-After`: seconds, or a date.
fn parse_retry_after(text: &str, now: Timestamp) -> Option<Span> {
    if let Ok(seconds) = text.trim().parse::<u32>() {
        return Some(Span::seconds(seconds.into()));
    }

    let date = jiff::fmt::rfc2822::parse(text.trim()).ok()?;
    Some(Timestamp(date.timestamp().as_millisecond().try_into().ok()?).since(now))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let delays =
            ["120", "Thu, 01 Jan 1970 00:03:00 GMT", "soon"].map(|text| parse_retry_after(text, Timestamp(60_000)));

        assert_eq!(delays, [Some(Span::seconds(120)), Some(Span::seconds(120)), None]);
    }
}
