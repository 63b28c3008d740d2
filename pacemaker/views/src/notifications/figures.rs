//! The problems that statistics and reports show: errors, slow responses, failing log drains, and disks that are
//! filling up.

use common::api::conditions::{Condition, ConditionView};
use common::api::statistics::NodeSeries;
use common::id::{ApplicationId, NodeId};
use common::size::ByteSize;
use common::time::Span;
use pacemaker_core::State;
use pacemaker_core::health::watch::watch_of;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::notifications::alert::Alert;
use pacemaker_core::records::users::Scope;

use crate::log_drains::log_drain_view;
use crate::notifications::alert;

/// Fewer failed or slow requests than this in a minute are not worth waking a person.
const REQUESTS_THRESHOLD: u64 = 10;
/// An application returns errors if more than one request in this many fails.
const ERROR_RATIO: u64 = 20;
/// An application is slow if half of its requests take longer, in microseconds.
const SLOW_US: u64 = 3_000_000;
/// The failed attempts after which a log drain is reported. They take about a minute, in which a receiver can restart.
const DRAIN_FAILURES_THRESHOLD: u32 = 8;
/// A disk is reported if it will be full within this many days: enough to order a larger one.
const FORECAST_DAYS: u64 = 14;
const DAY: Span = Span::seconds(24 * 3_600);

/// The requests to an application in the last minute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Traffic {
    /// All requests.
    pub requests: u64,
    /// The requests that failed.
    pub errors: u64,
    /// The median duration of all requests, in microseconds.
    pub median_us: u64,
}

impl Traffic {
    /// The state of an application with these requests, if they fail or are slow.
    pub fn trouble(self) -> Option<ConditionView> {
        let Self { requests, errors, median_us } = self;
        let (state, reason) = if errors >= REQUESTS_THRESHOLD && errors.saturating_mul(ERROR_RATIO) > requests {
            (Condition::FailingRequests, format!("{errors} of {requests} requests failed in the last minute"))
        } else if requests >= REQUESTS_THRESHOLD && median_us >= SLOW_US {
            (
                Condition::Slow,
                format!(
                    "{} of {requests} requests took more than {}s in the last minute",
                    requests / 2,
                    median_us / 1_000_000
                ),
            )
        } else {
            return None;
        };
        Some(ConditionView { state, reason })
    }

    /// True for enough requests that went well to show that a trouble is over.
    pub const fn is_good(self) -> bool {
        self.requests >= REQUESTS_THRESHOLD && self.errors == 0 && self.median_us < SLOW_US
    }
}

/// The alert about an application's requests, if they fail or are slow.
pub fn traffic_alert(state: &State, id: ApplicationId, traffic: Traffic) -> Option<Alert> {
    let ConditionView { state: condition, reason } = traffic.trouble()?;
    let argument = state.application_argument(id);
    let (summary, advice) = if condition == Condition::Slow {
        ("requests are slow", format!("`pm top {argument}` shows its instances."))
    } else {
        ("requests fail", format!("`pm logs {argument}` shows its output."))
    };

    let rollback_advice = watch_of(state, id).map(|watch| {
        format!(" Release {} has just become current: `pm rollback {argument}` goes back.", watch.version)
    });
    let text = format!("{reason}.\n{advice}{}", rollback_advice.unwrap_or_default());
    Some(alert::alert(state, id, "requests", summary, &text)?.outage_if(condition != Condition::Slow))
}

/// The alerts about log drains that keep failing.
pub fn log_drain_alerts(state: &State, reports: &NodeReports) -> Vec<Alert> {
    let drains = state
        .log_drain_records()
        .by_application
        .iter()
        .flat_map(|(id, drains)| drains.iter().map(|drain| (*id, drain)));
    drains
        .filter_map(|(id, drain)| {
            let view = log_drain_view(state, drain, reports);
            if view.status.failures < DRAIN_FAILURES_THRESHOLD {
                return None;
            }

            let reason = view.status.last_error?.message;
            let node = state.describe_node(view.error_node?);
            let argument = state.application_argument(id);
            let text =
                format!("On {node}: {reason}.\n`pm app log-drain list {argument}` shows what is waiting or lost.");
            let summary = format!("the log drain to {} fails", drain.receiver);
            alert::alert(state, id, &format!("log-drain/{}", drain.id), &summary, &text)
        })
        .collect()
}

/// The cause of the forecast for a node.
pub fn forecast_cause(node: NodeId) -> String {
    format!("forecast/{node}")
}

/// The alert about a disk that will soon be full. `step` is the time between two points.
///
/// The rate is the median of the changes from day to day. So neither a nightly backup that is deleted again nor one
/// large upload looks like a trend.
pub fn disk_forecast(series: &NodeSeries, step: Span) -> Option<Alert> {
    let per_day = usize::try_from(DAY.0.checked_div(step.0)?).ok()?;
    // A point without a processor figure has no measurements.
    let free: Vec<Option<u64>> =
        series.points.iter().map(|point| point.cpu_milli.is_some().then_some(point.disk_free)).collect();
    let mut losses: Vec<u64> = free
        .iter()
        .zip(free.iter().skip(per_day))
        .filter_map(|(before, after)| Some((*before)?.saturating_sub((*after)?)))
        .collect();

    // With less than three days of figures, one step would be in most of the pairs.
    if losses.len() <= per_day.saturating_mul(2) {
        return None;
    }

    losses.sort_unstable();
    let daily_loss = *losses.get(losses.len() / 2)?;
    // Takes the low of a whole day. Otherwise, a nightly backup would start and end the alert every day.
    let remaining = *free.iter().rev().flatten().take(per_day).min()?;
    let days = remaining.checked_div(daily_loss).filter(|days| *days <= FORECAST_DAYS)?;

    let when = match days {
        0 | 1 => "within two days".to_owned(),
        _ => format!("in {days} days"),
    };
    let title = format!("The disk of {} will be full {when}", series.name);
    let text = format!(
        "It has {} free, and loses {} per day.\n`pm cluster disk` shows what takes the space.",
        ByteSize(remaining),
        ByteSize(daily_loss)
    );
    Some(Alert::new(Scope::Cluster, forecast_cause(series.node), &title, &text))
}

#[cfg(test)]
mod tests {
    use common::api::statistics::NodePoint;

    use super::*;

    /// The title of the forecast for these free gigabytes, two figures per day.
    fn forecast(gigabytes: &[u64]) -> Option<String> {
        let point =
            |free: &u64| NodePoint { cpu_milli: Some(0), memory: 0, disk_free: free.saturating_mul(1_000_000_000) };
        let series = NodeSeries {
            node: NodeId(2),
            name: "web-2".to_owned(),
            cores_milli: 0,
            memory_size: 0,
            disk_size: 0,
            points: gigabytes.iter().map(point).collect(),
        };
        disk_forecast(&series, Span::seconds(43_200)).map(|alert| alert.notification.title)
    }

    #[test]
    fn only_a_steady_loss_is_a_trend() {
        let steady = forecast(&[30, 29, 28, 27, 26, 25, 24]);
        assert_eq!(steady.as_deref(), Some("The disk of web-2 will be full in 12 days"));
        assert_eq!(forecast(&[90, 89, 88, 87, 86, 85, 84]), None, "too far ahead");
        assert_eq!(forecast(&[50, 50, 50, 50, 9, 9, 9]), None, "one large upload");
        assert_eq!(forecast(&[20, 5, 20, 5, 20, 5, 20]), None, "a nightly backup");
        assert_eq!(forecast(&[9, 7, 5, 3]), None, "too few figures");
    }
}
