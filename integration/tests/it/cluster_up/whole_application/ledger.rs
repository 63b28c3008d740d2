//! Compares what the visitor and the witness have seen with what the shop has stored, one event after another.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use common::time::{Span, Timestamp};
use serde::Deserialize;

use super::visitor::{Order, Outcome};
use super::witness::{Report, Work};

pub(super) const MINUTE: Span = Span::seconds(60);
/// The applications with a cron.
const APPLICATIONS: [&str; 2] = ["shop", "lite"];
/// The most examples that a broken promise lists.
const EXAMPLES_MAX: usize = 8;

/// The numbers of the orders in each of the shop's services, and the editions of its code and its setting.
#[derive(Debug, Deserialize)]
pub(super) struct Stored {
    rows: BTreeSet<u32>,
    uploads: BTreeSet<u32>,
    queue: BTreeSet<u32>,
    pending_jobs: BTreeSet<u32>,
    pub(super) code: String,
    pub(super) setting: String,
}

impl Stored {
    pub(super) fn has_upload_of_each_row(&self) -> bool {
        self.rows.is_subset(&self.uploads)
    }
}

/// The time whose writes a service may lose: from its announced copy until its old machine has stopped writing.
#[derive(Clone, Copy, Debug)]
pub(super) struct LossWindow {
    pub(super) from: Timestamp,
    pub(super) until: Timestamp,
}

/// The requests that may fail in an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Failures {
    None,
    /// Only those that the platform answers or cannot reach. The shop itself, its worker and its cron see no error.
    OnlyOutsideShop,
    #[default]
    Any,
}

/// The promises of an event. By default, requests may fail, but nothing is lost or done twice.
#[derive(Debug, Default)]
pub(super) struct Promises {
    pub(super) failures: Failures,
    pub(super) outage_max: Option<Span>,
    pub(super) may_lose_minutes: bool,
    pub(super) rows: Option<LossWindow>,
    pub(super) uploads: Option<LossWindow>,
    /// A job that was finished in this time may also run again.
    pub(super) queue: Option<LossWindow>,
}

/// Everything that was seen from the start of the test to the end of an event.
pub(super) struct Evidence {
    pub(super) ended_at: Timestamp,
    pub(super) orders: Vec<Order>,
    pub(super) stored: Stored,
    /// Taken after `stored`, so that each job is in at least one of the two.
    pub(super) reports: Vec<Report>,
}

/// The table of an event, and its broken promises.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    lines: Vec<TableLine>,
    notes: Vec<String>,
    pub(super) broken: Vec<String>,
}

#[derive(Debug)]
struct TableLine {
    subject: &'static str,
    counted: usize,
    lost: usize,
    doubled: usize,
}

impl Verdict {
    /// Adds a broken promise, unless there are no cases.
    fn forbid(&mut self, description: &str, cases: &[String]) {
        if !cases.is_empty() {
            let examples = cases[..cases.len().min(EXAMPLES_MAX)].join("\n    ");
            self.broken.push(format!("{description} ({}):\n    {examples}", cases.len()));
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "               counted   lost  twice")?;
        for TableLine { subject, counted, lost, doubled } in &self.lines {
            writeln!(f, "{subject:<14} {counted:>7} {lost:>6} {doubled:>6}")?;
        }
        self.notes.iter().try_for_each(|note| writeln!(f, "{note}"))?;
        self.broken.iter().try_for_each(|promise| writeln!(f, "BROKEN: {promise}"))
    }
}

/// The part of the evidence that earlier events have accounted for.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    counted_until: Timestamp,
    counted_orders: usize,
    counted_reports: usize,
    /// The orders that each subject of the table has lost.
    written_off: BTreeSet<(&'static str, u32)>,
    last_job_runs: BTreeMap<u32, Timestamp>,
    cron_runs: BTreeSet<(String, String)>,
}

impl Ledger {
    pub(super) fn new(started_at: Timestamp) -> Self {
        Self { counted_until: started_at, ..Self::default() }
    }

    /// The time at which the last event has ended.
    pub(super) fn counted_until(&self) -> Timestamp {
        self.counted_until
    }

    /// The runs of crons that were due between the last event and `until`, and have not been reported.
    pub(super) fn missing_minutes(&self, until: Timestamp, reports: &[Report]) -> Vec<Work> {
        let is_reported = |minute: &Work| reports.iter().any(|report| report.work == *minute);
        self.due_minutes(until).into_iter().filter(|minute| !is_reported(minute)).collect()
    }

    fn due_minutes(&self, until: Timestamp) -> Vec<Work> {
        let minutes = self.counted_until.0 / MINUTE.0 + 1..=until.0 / MINUTE.0;
        let runs_of = |minute: u64| {
            let scheduled = Timestamp(minute * MINUTE.0).to_string();
            APPLICATIONS.map(|name| Work::Minute { application: name.to_owned(), scheduled: scheduled.clone() })
        };
        minutes.flat_map(runs_of).collect()
    }

    /// Judges everything since the last event.
    pub(super) fn close_event(&mut self, evidence: &Evidence, promises: &Promises) -> Verdict {
        let Evidence { stored, orders, .. } = evidence;
        let mut verdict = Verdict::default();

        self.count_requests(evidence, promises, &mut verdict);
        self.measure_outage(orders, promises, &mut verdict);
        for holding in [
            Holding { subject: "rows", present: &stored.rows, window: promises.rows },
            Holding { subject: "uploads", present: &stored.uploads, window: promises.uploads },
            Holding { subject: "queue", present: &stored.queue, window: promises.queue },
        ] {
            let line = self.count_losses(orders, &holding, &mut verdict);
            verdict.lines.push(line);
        }
        self.count_jobs(evidence, promises, &mut verdict);
        self.count_minutes(evidence, promises, &mut verdict);

        self.counted_until = evidence.ended_at;
        self.counted_orders = orders.len();
        self.counted_reports = evidence.reports.len();
        verdict
    }

    fn count_requests(&self, evidence: &Evidence, promises: &Promises, verdict: &mut Verdict) {
        let orders = &evidence.orders[self.counted_orders..];
        let mut counts = BTreeMap::<String, usize>::new();
        let mut forbidden = Vec::new();
        for order in orders {
            let (label, text) = match &order.outcome {
                Outcome::InProgress | Outcome::Acknowledged(_) => continue,
                Outcome::Refused { status, text } => (status.to_string(), text.trim()),
                Outcome::Unanswered(reason) => (reason.clone(), ""),
            };
            let is_forbidden = match promises.failures {
                Failures::None => true,
                Failures::OnlyOutsideShop => matches!(order.outcome, Outcome::Refused { status: 500, .. }),
                Failures::Any => false,
            };
            if is_forbidden {
                forbidden.push(format!("order {} at {}: {label} {text:.300}", order.number, order.sent_at));
            }
            *counts.entry(label).or_default() += 1;
        }

        let lost = counts.values().sum();
        verdict.lines.push(TableLine { subject: "requests", counted: orders.len(), lost, doubled: 0 });
        verdict.notes.extend(counts.iter().map(|(label, count)| format!("{count} requests: {label}")));
        verdict.forbid("requests have failed", &forbidden);

        if promises.failures != Failures::Any {
            let describe = |report: &Report| match &report.work {
                Work::Failure(reason) => Some(format!("machine {} at {}: {reason}", report.machine, report.at)),
                Work::Upload(_) | Work::Job(_) | Work::Minute { .. } => None,
            };
            let errors = Vec::from_iter(evidence.reports[self.counted_reports..].iter().filter_map(describe));
            verdict.forbid("the worker or the cron has failed", &errors);
        }
    }

    fn measure_outage(&self, orders: &[Order], promises: &Promises, verdict: &mut Verdict) {
        // The last order of the previous event was acknowledged.
        let orders = &orders[self.counted_orders.saturating_sub(1)..];
        let mut times = Vec::from_iter(orders.iter().filter_map(Order::acknowledged_at));
        times.sort();
        let gaps = times.windows(2).map(|pair| (pair[1].since(pair[0]), pair[0]));
        let Some((outage, began_at)) = gaps.max() else { return };

        verdict.notes.push(format!("the longest outage took {outage}, from {began_at}"));
        if let Some(limit) = promises.outage_max
            && outage > limit
        {
            verdict.broken.push(format!("the shop was down for {outage} from {began_at}, which is more than {limit}"));
        }
    }

    /// Looks for every order that was ever acknowledged, apart from those that earlier events have lost.
    fn count_losses(&mut self, orders: &[Order], holding: &Holding<'_>, verdict: &mut Verdict) -> TableLine {
        let Holding { subject, present, window } = *holding;
        let mut line = TableLine { subject, counted: 0, lost: 0, doubled: 0 };
        let mut forbidden = Vec::new();
        for order in orders {
            let Some(acknowledged_at) = order.acknowledged_at() else { continue };
            if self.written_off.contains(&(subject, order.number)) {
                continue;
            }
            line.counted += 1;
            if present.contains(&order.number) {
                continue;
            }

            line.lost += 1;
            self.written_off.insert((subject, order.number));
            if !window.is_some_and(|window| window.from <= acknowledged_at && order.sent_at <= window.until) {
                forbidden.push(format!("order {}, acknowledged at {acknowledged_at}", order.number));
            }
        }

        let allowed = window.map_or_else(
            || "none may be lost".to_owned(),
            |window| format!("only those from {} to {} may be lost", window.from, window.until),
        );
        verdict.forbid(&format!("orders are missing in the {subject}, but {allowed}"), &forbidden);
        line
    }

    fn count_jobs(&mut self, evidence: &Evidence, promises: &Promises, verdict: &mut Verdict) {
        let mut doubled = 0;
        let mut forbidden = Vec::new();
        for report in &evidence.reports[self.counted_reports..] {
            let Work::Job(number) = report.work else { continue };
            let Some(previous_run) = self.last_job_runs.insert(number, report.at) else { continue };
            doubled += 1;
            if !promises.queue.is_some_and(|window| (window.from..=window.until).contains(&previous_run)) {
                forbidden.push(format!("order {number}, at {previous_run} and at {}", report.at));
            }
        }
        verdict.forbid("jobs have run twice", &forbidden);

        let present: BTreeSet<u32> = self.last_job_runs.keys().chain(&evidence.stored.pending_jobs).copied().collect();
        let holding = Holding { subject: "jobs", present: &present, window: promises.queue };
        let line = self.count_losses(&evidence.orders, &holding, verdict);
        verdict.lines.push(TableLine { doubled, ..line });
    }

    fn count_minutes(&mut self, evidence: &Evidence, promises: &Promises, verdict: &mut Verdict) {
        let mut doubled = Vec::new();
        for report in &evidence.reports[self.counted_reports..] {
            if let Work::Minute { application, scheduled } = &report.work
                && !self.cron_runs.insert((application.clone(), scheduled.clone()))
            {
                doubled.push(format!("{:?}, again on machine {}", report.work, report.machine));
            }
        }
        verdict.forbid("crons have run twice", &doubled);

        let missing = self.missing_minutes(evidence.ended_at, &evidence.reports);
        if !promises.may_lose_minutes {
            verdict.forbid("crons have not run", &Vec::from_iter(missing.iter().map(|minute| format!("{minute:?}"))));
        }

        let counted = self.due_minutes(evidence.ended_at).len();
        verdict.lines.push(TableLine { subject: "cron minutes", counted, lost: missing.len(), doubled: doubled.len() });
    }
}

/// The orders that one subject of the table still has, and the time whose orders it may lack.
#[derive(Clone, Copy)]
struct Holding<'a> {
    subject: &'static str,
    present: &'a BTreeSet<u32>,
    window: Option<LossWindow>,
}
