//! What an event cost, and the table of all events.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use integration::Requests;

use crate::event::Event;

/// The measurements of one event.
#[derive(Debug)]
pub(crate) struct EventStats {
    /// The requests that the load balancer saw.
    pub(crate) requests: Requests,
    /// The longest that a change took from its first attempt until it was accepted.
    pub(crate) change: Duration,
    /// The longest time for which `pm cluster status` reported a problem after all faults were repaired.
    pub(crate) recovery_time: Duration,
    /// The error, if the event failed.
    pub(crate) failure: Option<String>,
}

impl Display for EventStats {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Requests { sent, failed, slowest, failures } = &self.requests;
        write!(
            f,
            "{sent} requests, {failed} failed, the slowest took {}; a change took {} at most; all was well after {}",
            seconds(*slowest),
            seconds(self.change),
            seconds(self.recovery_time),
        )?;
        for failure in failures {
            write!(f, "\n  a request failed: {failure}")?;
        }
        if let Some(failure) = &self.failure {
            write!(f, "\n  NOT AS IT SHOULD BE: {failure}")?;
        }
        Ok(())
    }
}

/// All events as a table in Markdown.
pub(crate) fn table(results: &[(Event, EventStats)]) -> String {
    let mut text =
        "| what happens | requests | failed | slowest | a change took at most | all well after | as it should be |
| --- | ---: | ---: | ---: | ---: | ---: | --- |
"
        .to_owned();
    for (event, stats) in results {
        let Requests { sent, failed, slowest, .. } = &stats.requests;
        let row = [
            event.description().to_owned(),
            sent.to_string(),
            failed.to_string(),
            seconds(*slowest),
            seconds(stats.change),
            seconds(stats.recovery_time),
            if stats.failure.is_none() { "yes" } else { "NO" }.to_owned(),
        ];
        text.push_str(&format!("| {} |\n", row.join(" | ")));
    }
    text
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}
