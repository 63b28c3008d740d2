//! Asks applications for their number of waiting tasks.

use futures_util::future::join_all;
use pacemaker_client::{Connections, Waker};
use pacemaker_views::scaling::autoscale::{BacklogSource, ScaledType};
use tokio::time::timeout;

use super::DECISION_INTERVAL;

/// The longest response of a `url`: a number, and perhaps a line ending.
const NUMBER_MAX_BYTES: usize = 32;

/// Why a `url` returned no number.
#[derive(Debug, thiserror::Error)]
pub(super) enum BacklogError {
    #[error("no instance of the first public type is running")]
    NoInstance,
    #[error("the connection failed")]
    Connection,
    #[error("there was no response within {} seconds", DECISION_INTERVAL.as_secs())]
    Timeout,
    #[error("the response was {0}")]
    Status(http::StatusCode),
    #[error("the response was not a number")]
    NotANumber,
}

/// Queries the `url` of each type, and describes the failures for `pm why`.
pub(crate) async fn describe_failures(types: &[ScaledType], waker: &Waker) -> Vec<String> {
    let results = join_all(types.iter().map(|scaled| query(scaled, waker))).await;
    types
        .iter()
        .zip(results)
        .filter_map(|(scaled, result)| {
            let name = &scaled.name;
            let error = result.err()?;
            Some(format!(
                "could not read the waiting tasks of `{name}` from its `scale.url`: {error}. \
                 Until that works, it neither grows with them nor shrinks"
            ))
        })
        .collect()
}

/// The number that the `url` of a type returns; none without a `url`.
pub(super) async fn query(scaled: &ScaledType, waker: &Waker) -> Result<Option<u64>, BacklogError> {
    let Some(path) = &scaled.scale.url else {
        return Ok(None);
    };
    let BacklogSource { backend, hostname } = scaled.site.as_ref().ok_or(BacklogError::NoInstance)?;

    let request = async {
        // This keeps one instance awake, because tasks can also arrive without a request.
        if let Some(sleep) = &backend.sleep {
            waker.wake(backend.instance, backend.address, sleep).await;
        }
        get_number(format!("http://{}{path}", backend.address), hostname).await
    };
    timeout(DECISION_INTERVAL, request).await.unwrap_or(Err(BacklogError::Timeout)).map(Some)
}

async fn get_number(url: String, host: &str) -> Result<u64, BacklogError> {
    let failed = |error: reqwest::Error| {
        tracing::debug!(host, %error, "could not ask for the number of waiting tasks");
        error.status().map_or(BacklogError::Connection, BacklogError::Status)
    };

    let client = Connections::plain().map_err(|_| BacklogError::Connection)?;
    let sent = client.get(url).header(http::header::HOST, host).send().await;
    let mut response = sent.and_then(reqwest::Response::error_for_status).map_err(failed)?;

    let mut body = Vec::new();
    while body.len() <= NUMBER_MAX_BYTES
        && let Some(chunk) = response.chunk().await.map_err(failed)?
    {
        body.extend(chunk);
    }

    String::from_utf8_lossy(&body).trim().parse().map_err(|_| BacklogError::NotANumber)
}
