//! Remembers that no pacemaker had a fresh answer, so that the search and its warning are not repeated for each request.

use std::sync::Arc;
use std::time::Duration;

use common::api::STALE;
use parking_lot::Mutex;
use reqwest::Response;
use tokio::time::Instant;

/// For how long stale answers are accepted at once. One command sends its requests within this time.
const ACCEPTED_FOR: Duration = Duration::from_secs(30);

/// When a client and its clones last settled for a stale answer.
#[derive(Clone, Debug, Default)]
pub(super) struct StaleAnswers(Arc<Mutex<Option<Instant>>>);

impl StaleAnswers {
    /// True if all pacemakers were asked in vain a moment ago.
    pub(super) fn has_settled(&self) -> bool {
        self.0.lock().is_some_and(|at| at.elapsed() < ACCEPTED_FOR)
    }

    /// Accepts a stale answer, and tells the user how old it may be.
    pub(super) fn settle(&self, response: &Response, report: Option<fn(&str)>) {
        let is_news = !self.has_settled();
        *self.0.lock() = Some(Instant::now());

        let age = response.headers().get(STALE).and_then(|value| value.to_str().ok());
        if is_news && let Some((report, age)) = report.zip(age) {
            report(&format!("warning: {age}; no other pacemaker gave a newer answer"));
        }
    }
}
