//! The task of one drain: sends batch after batch, and retries until the receiver has accepted each.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use common::log_drain::{AssignedLogDrain, DrainScheme, LogDrainError};
use host::{Backoff, error_chain};
use node::tls::wall_clock;
use reqwest::Url;
use tokio::time::Instant;

use super::error::SendError;
use super::json_lines::JsonLines;
use super::progress::{Excerpt, Progress, SharedProgress};
use super::syslog::Syslog;

/// The least time between two batches unless lines are piling up, so that a receiver gets few requests.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Lines are piling up if a batch has taken this much of the logs, or [`BUSY_LINES`].
const BUSY_BYTES: u64 = 32 << 10;
const BUSY_LINES: u64 = 250;
/// The timeout for connecting and sending one batch.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// The delays after failures. They stay short, because the logs rotate meanwhile.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(15));

/// An open connection to a drain's receiver.
enum Receiver {
    Syslog(Syslog),
    JsonLines(JsonLines),
}

impl Receiver {
    async fn open(drain: &AssignedLogDrain) -> Result<Self, SendError> {
        let url = Url::parse(drain.url.reveal()).map_err(|_| SendError::Url)?;
        Ok(match DrainScheme::parse(url.scheme()).ok_or(SendError::Url)? {
            scheme @ (DrainScheme::SyslogTls | DrainScheme::Syslog) => {
                Self::Syslog(Syslog::connect(&url, scheme).await?)
            }
            DrainScheme::Https | DrainScheme::Http => Self::JsonLines(JsonLines::new(url).await?),
        })
    }

    async fn send(mut self, batch: &[Excerpt]) -> Result<Self, SendError> {
        match &mut self {
            Self::Syslog(syslog) => syslog.send(batch).await?,
            Self::JsonLines(http) => http.send(batch).await?,
        }
        Ok(self)
    }
}

/// Runs until it is aborted.
pub(super) async fn run(drain: AssignedLogDrain, progress: SharedProgress) {
    let mut receiver = None;
    let mut backoff = RETRY_BACKOFF;
    let mut logged_error = String::new();
    loop {
        let started = Instant::now();
        let (batch, outcome) = match progress.change(Progress::next_batch).await {
            Ok(batch) if batch.is_empty() => {
                tokio::time::sleep_until(started + POLL_INTERVAL).await;
                continue;
            }
            Ok(batch) => {
                let attempt = tokio::time::timeout(SEND_TIMEOUT, send(&drain, receiver.take(), &batch));
                let outcome = match attempt.await {
                    Ok(Ok(connection)) => {
                        receiver = Some(connection);
                        Ok(())
                    }
                    Ok(Err(error)) => Err(error),
                    Err(_) => Err(SendError::from(io::Error::from(io::ErrorKind::TimedOut))),
                };
                (batch, outcome)
            }
            Err(error) => (Vec::new(), Err(SendError::Read(error))),
        };

        match &outcome {
            Err(error) => {
                let error = error_chain(error);
                if backoff.is_fresh() || error != logged_error {
                    tracing::warn!(drain = %drain.id, error, "could not send lines to a log drain");
                    logged_error = error;
                }
            }
            Ok(()) if !backoff.is_fresh() => {
                tracing::info!(drain = %drain.id, "a log drain works again");
                backoff.reset();
            }
            Ok(()) => {}
        }

        let retry_at = outcome.is_err().then(|| Instant::now() + backoff.next_wait());
        let is_busy = progress.change(move |progress, _| record(progress, &batch, outcome)).await;
        let next_batch_at = if is_busy { started } else { started + POLL_INTERVAL };
        tokio::time::sleep_until(retry_at.unwrap_or(next_batch_at)).await;
    }
}

/// Sends a batch, and returns the connection for the next one.
async fn send(
    drain: &AssignedLogDrain,
    connection: Option<Receiver>,
    batch: &[Excerpt],
) -> Result<Receiver, SendError> {
    if let Some(receiver) = connection {
        match receiver.send(batch).await {
            // Receivers close idle connections, which is not a failure.
            Err(SendError::Connection(_)) => {}
            sent => return sent,
        }
    }
    Receiver::open(drain).await?.send(batch).await
}

/// Records the outcome of an attempt. Returns true if lines are piling up.
fn record(progress: &mut Progress, batch: &[Excerpt], outcome: Result<(), SendError>) -> bool {
    let Err(error) = outcome else {
        let lines: u64 = batch.iter().map(|excerpt| excerpt.lines.len() as u64).sum();
        progress.status.sent_lines += lines;
        progress.status.failures = 0;
        return progress.advance(batch) >= BUSY_BYTES || lines >= BUSY_LINES;
    };

    if matches!(error, SendError::Rejected(_)) {
        progress.status.lost_bytes += progress.advance(batch);
    }
    progress.status.failures = progress.status.failures.saturating_add(1);
    let hint = if error.source().is_some() { "; the node's log has details" } else { "" };
    progress.status.last_error = Some(LogDrainError { at: wall_clock(), message: format!("{error}{hint}") });
    false
}
