//! Retries requests to outside services, such as registries and DNS providers, after transient failures.

use std::time::Duration;

use host::Backoff;
use reqwest::{RequestBuilder, Response, StatusCode};

/// The delays add up to 3.5 seconds, so an API request that waits for them can still report the last failure.
const RETRIES_MAX: u32 = 3;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(2));

/// Repeats an attempt while its outcome is transient, a few times at most, and returns the last outcome.
pub(crate) async fn retry<F: Future>(attempt: impl Fn() -> F, is_transient: impl Fn(&F::Output) -> bool) -> F::Output {
    for failures in 1..=RETRIES_MAX {
        match attempt().await {
            outcome if is_transient(&outcome) => {}
            outcome => return outcome,
        }
        host::delay(BACKOFF.wait_after(failures)).await;
    }
    attempt().await
}

pub(crate) fn is_transient_status(status: StatusCode) -> bool {
    status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error()
}

/// Sends a request that is safe to repeat, and retries after a failed connection, a timeout, 429 or 5xx.
///
/// # Errors
/// If the last attempt got no response.
pub async fn send(request: impl Fn() -> RequestBuilder) -> reqwest::Result<Response> {
    let is_transient = |outcome: &reqwest::Result<Response>| match outcome {
        Ok(response) => is_transient_status(response.status()),
        Err(error) => error.is_request() || error.is_timeout(),
    };
    retry(|| request().send(), is_transient).await
}
