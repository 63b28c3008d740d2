//! Says how many requests arrived while the versions were switched, and how many of them failed.

use std::time::Duration;

use common::api::ApplicationView;
use common::api::statistics::{APPLICATIONS, Statistics, StatisticsQuery};
use common::job::{Job, StepName};
use common::time::{Span, Timestamp};
use tokio::time::timeout;

use crate::connection::Connection;

/// The fewest recent requests for which the figures are worth waiting for. They arrive up to two seconds late.
const BUSY_REQUESTS: u64 = 10;
/// The seconds before the switch that count as recent.
const SECONDS_BEFORE: u64 = 5;
/// The longest wait for the figures after the deployment has finished.
const STATISTICS_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The requests of a period.
#[derive(Default)]
struct RequestCounts {
    requests: u64,
    /// The requests that failed.
    errors: u64,
}

/// Prints the figures, if the application is busy and all routers have answered. A script that asks for JSON does not
/// wait for them.
pub(super) async fn report_requests(connection: &Connection, job: &Job, before: Option<&ApplicationView>) {
    if connection.output.is_json() || before.is_none_or(|before| before.current.is_none()) {
        return;
    }

    if let Ok(Some(RequestCounts { requests, errors })) = timeout(STATISTICS_TIMEOUT, count(connection, job)).await {
        let noun = if requests == 1 { "request" } else { "requests" };
        let requests = with_commas(requests);
        let errors = with_commas(errors);
        connection.inform(&format!("{requests} {noun} during the switch, {errors} failed"));
    }
}

/// Counts the requests during the switch. Waits until the statistics cover all of it.
async fn count(connection: &Connection, job: &Job) -> Option<RequestCounts> {
    let start_of = |name| job.steps.iter().find(|step| step.name == name)?.started;
    let started = start_of(StepName::Route)?;
    let ended = start_of(StepName::Observe).or(job.finished)?;
    let query = StatisticsQuery {
        application: Some(job.application),
        last: Some(ended.since(started).0 / 1000 + SECONDS_BEFORE),
        step: Some(1),
        by: None,
    };

    let mut ticker = host::ticker(POLL_INTERVAL);
    loop {
        ticker.tick().await;
        let statistics = connection.client.get(&APPLICATIONS, (), &query).await.ok()?;
        let recent_requests = sum(&statistics, Timestamp(0), ended).requests;
        if recent_requests < BUSY_REQUESTS || !statistics.silent.is_empty() {
            return None;
        }

        let steps = u64::try_from(statistics.series.first()?.points.len()).ok()?;
        if statistics.from.after(Span(statistics.step.0 * steps)) > ended {
            return Some(sum(&statistics, started, ended));
        }
    }
}

/// The requests and errors in the steps that overlap with a period.
fn sum(statistics: &Statistics, from: Timestamp, until: Timestamp) -> RequestCounts {
    let points = statistics.series.iter().flat_map(|series| (0..).zip(&series.points));
    let in_range = points.filter(|(number, _)| {
        let start = statistics.from.after(Span(statistics.step.0 * number));
        start <= until && start.after(statistics.step) > from
    });

    let mut counts = RequestCounts::default();
    for (_, point) in in_range {
        counts.requests += point.requests;
        counts.errors += point.errors;
    }
    counts
}

fn with_commas(number: u64) -> String {
    match number {
        ..1000 => number.to_string(),
        _ => format!("{},{:03}", with_commas(number / 1000), number % 1000),
    }
}
