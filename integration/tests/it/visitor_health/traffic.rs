//! Visitors who arrive at a steady rate, whether or not earlier ones got their pages.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;
use integration::{Connection, DevProcess, eventually};
use tokio::task::JoinSet;

const INTERVAL: Duration = Duration::from_millis(100);

/// The password of the user `customer`, and the header with both. Sites without a password ignore it.
pub(super) const PASSWORD: &str = "four green words";
const AUTHORIZATION: &str = "authorization: Basic Y3VzdG9tZXI6Zm91ciBncmVlbiB3b3Jkcw==";

/// The visitors of one application.
#[derive(Clone, Copy)]
pub(super) struct Visitors {
    router: SocketAddr,
    application: &'static str,
    /// The paths that they request in turn.
    pub(super) paths: &'static [&'static str],
    /// The time after which they give up.
    pub(super) timeout: Duration,
}

/// The result of their requests.
pub(super) struct Visits {
    pub(super) requests: usize,
    /// The requests with a status of 400 or more, or without a response.
    pub(super) failed: usize,
    /// The time from sending the first failed request until sending the one after the last.
    pub(super) recovery: Duration,
    pub(super) longest_wait: Duration,
}

impl Visitors {
    pub(super) fn of(dev: &DevProcess, application: &'static str) -> Result<Self> {
        Ok(Self {
            router: dev.router()?,
            application,
            paths: &["/", "/news", "/about", "/search", "/cart"],
            timeout: Duration::from_secs(3),
        })
    }

    /// The status of one request, or `None` if it gets no response.
    pub(super) async fn get(self, path: &str) -> Option<u16> {
        let host = DevProcess::host(self.application);
        let request = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\n{AUTHORIZATION}\r\n\r\n");
        let exchange = async { Connection::open(self.router).await?.send(&request).await };
        let response = tokio::time::timeout(self.timeout, exchange).await.ok()?;
        Some(response.ok()?.status)
    }

    pub(super) async fn wait_until_served(self) -> Result<()> {
        let poll = || async move { (self.get("/cart").await? == 200).then_some(()) };
        eventually(&format!("`{}` serves pages", self.application), poll).await
    }

    /// Sends requests until `action` ends, and waits for their responses.
    pub(super) async fn during<T>(self, action: impl Future<Output = T>) -> (T, Visits) {
        let mut action = Box::pin(action);
        let mut ticker = tokio::time::interval(INTERVAL);
        let mut requests = JoinSet::new();
        let output = loop {
            tokio::select! {
                output = &mut action => break output,
                _ = ticker.tick() => {}
            }
            let path = self.paths[requests.len() % self.paths.len()];
            requests.spawn(async move {
                let sent = Instant::now();
                let has_failed = self.get(path).await.is_none_or(|status| status >= 400);
                (has_failed.then_some(sent), sent.elapsed())
            });
        };

        let results = requests.join_all().await;
        let failures = || results.iter().filter_map(|(failed_at, _)| *failed_at);
        let period = failures().min().zip(failures().max());
        let visits = Visits {
            requests: results.len(),
            failed: failures().count(),
            recovery: period.map_or(Duration::ZERO, |(first, last)| last - first + INTERVAL),
            longest_wait: results.iter().map(|(_, wait)| *wait).max().unwrap_or_default(),
        };
        (output, visits)
    }
}
