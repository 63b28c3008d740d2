//! The history of an application in one list: its jobs, other changes from the audit log, crashes and failed crons.

use std::cmp::Reverse;

use common::api::changes::{self, ChangeFilter};
use common::api::crons::{RUNS, RunFilter};
use common::api::{ApplicationView, CronRunState, CronRunView};
use common::job::{Job, JobState};
use common::time::Timestamp;
use maud::{Html, html};

use super::ApplicationPage;
use crate::api_calls::Visitor;
use crate::labels::{Status, Tone, author, has_crashed, time};
use crate::output::cause;
use crate::page::{is_blank, sentence};
use crate::pages::changes::{describe_change, tone};
use crate::pages::jobs::{is_retry, job_status, title};

/// The number of events to show, and to read from each source.
pub(super) const EVENTS_SHOWN: u16 = 20;
/// The number of newest events that are not folded away.
const EVENTS_UNFOLDED: usize = 5;
/// The number of cron runs to search for failures. Most runs succeed.
const RUNS_SEARCHED: u64 = 100;

/// An entry of the timeline.
struct TimelineEvent {
    at: Timestamp,
    tone: Tone,
    caused_by: Option<String>,
    /// The event and its reason.
    text: Html,
}

impl TimelineEvent {
    /// A failure that no user caused.
    const fn failure(at: Timestamp, text: Html) -> Self {
        Self { at, tone: Tone::Bad, caused_by: None, text }
    }
}

/// Renders the newest events. `jobs` are the application's jobs, newest first.
pub(super) async fn timeline(visitor: &Visitor, app: &ApplicationPage, jobs: &[Job]) -> Html {
    let id = app.view.id;
    let change_filter = ChangeFilter {
        application: Some(id),
        limit: Some(EVENTS_SHOWN.into()),
        accesses: Some(false),
        ..ChangeFilter::default()
    };
    let run_filter = RunFilter { limit: Some(RUNS_SEARCHED), ..RunFilter::default() };
    let (changes, runs) =
        tokio::join!(visitor.get(&changes::LIST, (), &change_filter), visitor.get(&RUNS, id, &run_filter));
    // Changes and runs that could not be read are left out below, and the page says so.
    let is_complete = changes.is_ok() && runs.is_ok();

    let mut events: Vec<_> = jobs.iter().map(|job| job_event(app, job)).collect();
    // A command that starts a job has the same time as that job, which says more.
    let changes = changes.into_iter().flatten().filter(|change| jobs.iter().all(|job| job.created != change.at));
    events.extend(changes.map(|change| TimelineEvent {
        at: change.at,
        tone: tone(&change),
        text: describe_change(&change),
        caused_by: Some(change.by),
    }));
    events.extend(crashes(&app.view));
    events.extend(failed_runs(app, &runs.unwrap_or_default()));

    events.sort_by_key(|event| Reverse(event.at));
    // Show a repeated change, such as a second attempt, as a single event.
    events.dedup_by_key(|event| event.text.clone().into_string());
    events.truncate(EVENTS_SHOWN.into());

    html! {
        @let (newest, earlier) = events.split_at(events.len().min(EVENTS_UNFOLDED));
        @if !newest.is_empty() { h2 { "Timeline" } (list(newest)) }
        @if !earlier.is_empty() { details .below { summary { "Earlier events" } (list(earlier)) } }
        @if !is_complete { p .hint { "Some events could not be read right now." } }
    }
}

fn list(events: &[TimelineEvent]) -> Html {
    html! {
        ol .entries .timeline {
            @for event in events {
                li .(event.tone.class()) {
                    div .what { (event.text) }
                    small .when { (time(event.at)) @if let Some(name) = &event.caused_by { " by " (author(name)) } }
                }
            }
        }
    }
}

fn job_event(app: &ApplicationPage, job: &Job) -> TimelineEvent {
    let view = &app.view;
    let version = view.versions.iter().find(|version| version.id == job.version);
    let created_version = version.filter(|version| version.created == job.created);
    let Status { tone, label: outcome } = job_status(job);

    let text = html! {
        a .row href={ "/jobs/" (job.id) } { (title(job, Some(view))) }
        @if job.state != JobState::Succeeded { " " span .(tone.class()) { (outcome.to_lowercase()) } }
        @if let Some(version) = created_version {
            @if version.repeats.is_some() && !is_retry(view, version) {
                small { "Release " (version.number) }
            } @else if let Some(revision) = &version.revision {
                small { (revision) " (" (revision.author) ")" }
            }
            @if let Some(reason) = &version.auto_rollback_reason {
                small { "Release " (version.number) " was rolled back automatically: " (reason) }
            }
        }
        @if let Some(failure) = &job.failure {
            @let error = cause(&failure.output_tail);
            small { @if is_blank(&error) { (sentence(&failure.message)) } @else { (error) } }
        }
    };

    TimelineEvent { at: job.created, tone, caused_by: job.by.clone(), text }
}

/// The last crash of each instance. The cluster forgets it once the instance has run well for a while.
fn crashes(view: &ApplicationView) -> Vec<TimelineEvent> {
    let tried_versions = view.versions.iter().filter(|version| !version.is_untried);
    let mut events = Vec::new();

    for instance_type in tried_versions.flat_map(|version| &version.instance_types) {
        for instance in instance_type.instances.iter().filter(|instance| has_crashed(instance)) {
            let text = html! {
                (instance_type.name) "." (instance.id) " crashed"
                @if let Some(failure) = &instance.failure {
                    small { (sentence(&failure.message)) (cause(&failure.output_tail)) }
                }
            };
            events.push(TimelineEvent::failure(instance.since, text));
        }
    }

    events
}

/// The newest failure of each cron, so that a frequent cron does not displace all other events.
fn failed_runs(app: &ApplicationPage, runs: &[CronRunView]) -> Vec<TimelineEvent> {
    let has_failed =
        |run: &&CronRunView| matches!(run.state, CronRunState::Failed | CronRunState::TimedOut | CronRunState::Lost);
    let mut failed: Vec<_> = runs.iter().filter(has_failed).collect();
    failed.sort_by_key(|run| &run.cron);
    failed.dedup_by_key(|run| &run.cron);

    let events = failed.into_iter().map(|run| {
        let text = html! {
            a href=(app.path(&format!("/runs/{}", run.id))) { "Cron " (run.cron) } " " span .bad { "failed" }
            small { (sentence(&run.outcome)) }
        };
        TimelineEvent::failure(run.ended.unwrap_or(run.scheduled), text)
    });
    events.collect()
}
