//! The words for jobs, their steps and their output. `application/job.rs` has their page.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Query};
use axum::response::Response;
use axum::routing::get;
use common::api::changes::{JobEnding, JobResult};
use common::api::jobs::ABORT;
use common::api::{ApplicationView, NoQuery, VersionView};
use common::id::JobId;
use common::job::{CLUSTER, Job, JobKind, JobState, Step, StepName};
use http::HeaderMap;
use maud::{Html, html};

use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::follow::{Resume, output};
use crate::labels::{Status, Tone, capitalized, pluralize, state};
use crate::page::{FormResponse, form, redirect};
use crate::tails::Log;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/jobs/{job}/abort", form(abort)).route("/jobs/{job}/output", get(stream_output))
}

/// The phase that a step belongs to. Users do not need to know the scheduler's steps.
const fn phase(kind: JobKind, step: StepName) -> &'static str {
    match (kind, step) {
        (_, StepName::BackUp) => "Backup",
        (_, StepName::Restore) => "Restore",
        (_, StepName::Move) => "Move",
        (_, StepName::Observe) => "Visit",
        (JobKind::Deploy, StepName::Services)
        | (_, StepName::Source | StepName::Manifest | StepName::Prepare | StepName::Package) => "Build",
        (_, StepName::Services) => "Services",
        (_, StepName::Release) => "Release commands",
        (_, StepName::Place | StepName::Register | StepName::Start) => "Start",
        (_, StepName::Healthy) => "Check",
        (JobKind::Stop | JobKind::Delete, StepName::Drain) | (_, StepName::Stop | StepName::Deregister) => "Stop",
        (_, StepName::Route | StepName::Promote | StepName::Drain | StepName::Retire) => "Switch",
        (_, StepName::Run) => "Run",
    }
}

/// The phases with their times. The script counts up the time of the current phase.
pub(super) fn phases(job: &Job) -> Html {
    // Without a start step, the instances only start during the switch.
    let has_start = job.steps.iter().any(|step| step.name == StepName::Start);
    let name = |step: &Step| match phase(job.kind, step.name) {
        "Start" if !has_start && job.kind != JobKind::Run => "Install",
        name => name,
    };

    // The start of a stopped application's release ends the moment it begins, because it has no instances to wait for.
    let is_instant = |step: &Step| step.name == StepName::Start && step.ended.is_some() && step.started == step.ended;
    let has_started_nothing = job.kind == JobKind::Deploy && job.steps.iter().any(is_instant);
    let needs_instances = |step: &Step| matches!(step.name, StepName::Start | StepName::Healthy | StepName::Observe);

    html! {
        ol .steps { @for steps in job.steps.chunk_by(|a, b| name(a) == name(b)) {
            @let unfinished = steps.iter().find(|step| step.state != JobState::Succeeded);
            @let Status { tone, label } = match unfinished.map_or(JobState::Succeeded, |step| step.state) {
                // Steps after the one that failed are aborted too.
                JobState::Aborted => Status::new(Tone::Off, "Skipped"),
                JobState::Succeeded if has_started_nothing && steps.iter().any(needs_instances) => {
                    Status::new(Tone::Off, "Skipped")
                }
                state => tone_of(state),
            };
            @let started = steps.first().and_then(|step| step.started);
            @let ended = unfinished.or_else(|| steps.last()).and_then(|step| step.ended);
            li .(tone.class()) aria-current=[(tone == Tone::Busy).then_some("step")] {
                span .name { (steps.first().map_or("", name)) }
                span .unseen { (label) }
                @if let Some((started, ended)) = started.zip(ended) {
                    small { (ended.since(started).rounded()) }
                } @else if let Some(started) = started {
                    small data-since=(started.0) {}
                }
            }
        } }
    }
}

/// The tone and label of a job's state.
fn tone_of(state: JobState) -> Status {
    match state {
        JobState::Waiting => Status::new(Tone::Off, "Waiting"),
        JobState::Running => Status::new(Tone::Busy, "In progress"),
        JobState::Succeeded => Status::new(Tone::Good, "Done"),
        JobState::Failed => Status::new(Tone::Bad, "Failed"),
        JobState::Aborted => Status::new(Tone::Off, "Canceled"),
    }
}

/// The state of a job. An inconclusive rehearsal has not failed.
pub(super) fn job_status(job: &Job) -> Status {
    if is_inconclusive(job) { Status::new(Tone::Off, "Inconclusive") } else { tone_of(job.state) }
}

/// The state of a job, with its mark.
pub(super) fn job_state(job: &Job) -> Html {
    let Status { tone, label } = job_status(job);
    state(tone, &label)
}

/// True for a rehearsal that has neither passed nor failed.
pub(super) fn is_inconclusive(job: &Job) -> bool {
    JobResult::of(job).result == JobEnding::Inconclusive
}

/// True if a release runs the code of earlier releases that never went live.
pub(super) fn is_retry(view: &ApplicationView, release: &VersionView) -> bool {
    let mut attempts = view
        .versions
        .iter()
        .filter(|other| other.number < release.number && other.repeats.or(Some(other.number)) == release.repeats);
    // The first attempt must still be known. Otherwise, a release that was live may have been forgotten too.
    attempts.clone().any(|other| other.repeats.is_none()) && attempts.all(|other| other.is_untried)
}

/// The title of a job.
pub(super) fn title(job: &Job, application: Option<&ApplicationView>) -> String {
    if let Some(point) = job.point {
        return format!("Return to point {point}");
    }

    let created = application
        .into_iter()
        .flat_map(|view| &view.versions)
        .find(|version| version.id == job.version && version.created == job.created);
    if let Some((view, repeated)) = application.zip(created)
        && let Some(original) = repeated.repeats
        && !is_retry(view, repeated)
    {
        let Some(change) = &repeated.change else {
            return "Restart".to_owned();
        };
        return match Vec::from_iter(&repeated.changed_variables).as_slice() {
            [] if job.kind == JobKind::Rollback => {
                format!("Rollback to the code of release {original}")
            }
            [] => capitalized(&change.replace('`', "")),
            [(name, false)] => format!("Removing {name}"),
            [(name, true)] => format!("Applying {name}"),
            names => format!("Applying {}", pluralize(names.len(), "variable")),
        };
    }

    let version = job.version_number;
    match job.kind {
        JobKind::Deploy => format!("Deployment of release {version}"),
        JobKind::Promote => format!("Switch to release {version}"),
        JobKind::Rollback => format!("Rollback to release {version}"),
        JobKind::Start => format!("Start of release {version}"),
        JobKind::Stop => format!("Shutdown of release {version}"),
        JobKind::Deregister => format!("Removal of release {version}"),
        JobKind::Delete => "Deletion".to_owned(),
        JobKind::Run => "One-off command".to_owned(),
        JobKind::Backup => "Backup".to_owned(),
        JobKind::Restore => "Restore".to_owned(),
        JobKind::Rehearse => format!("Rehearsal of release {version}"),
        JobKind::Move if job.application == CLUSTER => "Rebalancing".to_owned(),
        JobKind::Move => "Move of data".to_owned(),
    }
}

async fn abort(visitor: Visitor, id: JobId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&ABORT, id, &()).await?;
    redirect(format!("/jobs/{id}"))
}

async fn stream_output(
    visitor: Visitor,
    headers: HeaderMap,
    Path(id): Path<JobId>,
    Query(resume): Query<Resume>,
) -> Response {
    let position = resume.position(&headers).parse().unwrap_or(0);
    output::stream(visitor, Log::Job(id), position)
}
