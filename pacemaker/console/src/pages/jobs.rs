//! A deployment or another job: its steps and output, live.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Query};
use axum::response::Response;
use axum::routing::get;
use common::api::applications::VIEW;
use common::api::jobs::{self, ABORT};
use common::api::{ApplicationView, NoQuery, WatchQuery};
use common::id::JobId;
use common::job::{Job, JobFailure, JobKind, JobState, Step, StepName};
use common::rights::UserRole;
use http::HeaderMap;
use maud::{Markup, html};

use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::follow::{self, Resume};
use crate::labels::{Tone, author, capitalized, changed_variables, pluralize, state, time};
use crate::output::{Lines, last_lines, viewer};
use crate::page::{FormResponse, Page, Section, confirmation, form, page, redirect, sentence};
use crate::tails::Log;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/jobs/{job}", page(show))
        .route("/jobs/{job}/abort", form(abort))
        .route("/jobs/{job}/output", get(output))
}

/// The output that the page starts with, in bytes; the rest follows as events.
const OUTPUT_SHOWN: usize = 1024 * 1024;

async fn show(visitor: Visitor, id: JobId, _: NoQuery) -> PageResult<Page> {
    let query = WatchQuery::at_once();
    let view = visitor.watch(&jobs::VIEW, id, query).await?;
    let view = view.ok_or_else(|| {
        Refusal::new(
            http::StatusCode::NOT_FOUND,
            "Job not found.",
            "Only the most recent jobs are kept.",
        )
    })?;
    let job = &view.job;
    let application = visitor.get(&VIEW, job.application, &NoQuery {});
    let (application, rights) = tokio::join!(application, visitor.rights());
    let (application, rights) = (application.ok(), rights?);
    let may_abort = application
        .as_ref()
        .is_some_and(|view| rights.in_application(UserRole::Developer, view));
    let title = title(job, application.as_ref());
    let name = application.map_or_else(|| "a deleted application".to_owned(), |view| view.name);
    let (lines, offset) = first_output(&visitor, id).await;
    let is_finished = job.state.is_final();
    let url = format!("/jobs/{id}/output?from={offset}");
    let empty = if is_finished {
        "No output."
    } else {
        "No output yet."
    };
    Ok(Page::new(Section::Applications, format!("{title} · {name}"))
        .live("job", html! {
            div .head {
                h1 { (title) " · " a href={ "/apps/" (job.application) } { (name) } }
                (job_state(job))
                span .space {}
                @if !is_finished && may_abort {
                    form method="post" action={ "/jobs/" (id) "/abort" } {
                        (confirmation("Abort this job? What it started is undone, except for changes made by commands."))
                        button { "Abort" }
                    }
                }
            }
            p .hint { "Started" @if let Some(by) = &job.by { " by " (author(by)) } " " (time(job.created)) }
            @if let Some(failure) = &job.failure { (why(job, failure)) }
            @if job.state == JobState::Succeeded && job.kind != JobKind::Run && !job.kind.is_about_data() && !view.urls.is_empty() {
                p { "Available at " @for url in &view.urls { a href=(url) rel="noreferrer" { (url) } " " } }
            }
            (phases(job))
        })
        .fixed(html! {
            h2 { "Output" }
            (viewer(&lines, Some(&url), empty))
        }))
}

/// The output so far, and the offset at which it continues. Updates of an open page leave it out, because another
/// stream has it.
async fn first_output(visitor: &Visitor, id: JobId) -> (Vec<Markup>, u64) {
    let mut lines = Lines::default();
    let mut rendered = Vec::new();
    let mut offset = 0;
    let mut size = 0;
    while !visitor.is_watching() && size < OUTPUT_SHOWN {
        match Log::Job(id).read(visitor, offset, false).await {
            Ok(piece) => {
                rendered.extend(lines.push(&piece.bytes));
                size += piece.bytes.len();
                offset = piece.next;
                if piece.is_end || piece.bytes.is_empty() {
                    break;
                }
            }
            Err(_) => break,
        }
    }
    // An incomplete line is sent again once it is complete.
    (rendered, offset.saturating_sub(lines.waiting()))
}

fn why(job: &Job, failure: &JobFailure) -> Markup {
    html! {
        section .trouble {
            h2 { (sentence(&failure.message)) }
            p { (sentence(job.describe_leftovers())) }
            (last_lines(&failure.output_tail))
            @if failure.instance.is_some() { a .button href={ "/apps/" (job.application) "/logs" } { "View logs" } }
        }
    }
}

/// The phase that a step belongs to. Users do not need to know the scheduler's steps.
const fn phase(kind: JobKind, step: StepName) -> &'static str {
    match (kind, step) {
        (JobKind::Delete | JobKind::Deploy, StepName::Package) => "Backup",
        (JobKind::Deploy, StepName::Services)
        | (_, StepName::Source | StepName::Manifest | StepName::Prepare | StepName::Package) => {
            "Build"
        }
        (_, StepName::Services) => "Services",
        (_, StepName::Release) => "Release commands",
        (_, StepName::Place | StepName::Register | StepName::Start) => "Start",
        (_, StepName::Healthy) => "Check",
        (JobKind::Stop | JobKind::Delete, StepName::Drain)
        | (_, StepName::Stop | StepName::Deregister) => "Stop",
        (_, StepName::Route | StepName::Promote | StepName::Drain | StepName::Retire) => "Switch",
        (_, StepName::Run) => "Run",
    }
}

fn phases(job: &Job) -> Markup {
    // Without this step, the instances only start during the switch.
    let has_start = job.steps.iter().any(|step| step.name == StepName::Start);
    let name = |step: &Step| match phase(job.kind, step.name) {
        "Start" if !has_start && job.kind != JobKind::Run => "Install",
        name => name,
    };
    html! {
        ol .steps { @for steps in job.steps.chunk_by(|a, b| name(a) == name(b)) {
            @let unfinished = steps.iter().find(|step| step.state != JobState::Succeeded);
            @let (tone, label) = match unfinished.map_or(JobState::Succeeded, |step| step.state) {
                // Steps after the one that failed are aborted too.
                JobState::Aborted => (Tone::Off, "Skipped"),
                state => tone_of(state),
            };
            @let started = steps.first().and_then(|step| step.started);
            @let ended = unfinished.or_else(|| steps.last()).and_then(|step| step.ended);
            li .(tone.class()) {
                span .name { (steps.first().map_or("", name)) }
                span .unseen { (label) }
                @if let Some((started, ended)) = started.zip(ended) { small { (ended.since(started).rounded()) } }
            }
        } }
    }
}

/// The job that failed to deploy the newest version, unless another job has followed. `jobs` are newest first.
pub(super) fn failed_deployment<'a>(
    view: &ApplicationView,
    jobs: &'a [Job],
) -> Option<(&'a Job, &'a JobFailure)> {
    let (newest, job) = view.versions.first().zip(jobs.first())?;
    let has_failed = newest.is_untried && job.version == newest.id && job.state == JobState::Failed;
    Some((job, job.failure.as_ref().filter(|_| has_failed)?))
}

/// The tone and label of a job's state.
pub(super) const fn tone_of(job: JobState) -> (Tone, &'static str) {
    match job {
        JobState::Waiting => (Tone::Off, "Waiting"),
        JobState::Running => (Tone::Busy, "Running"),
        JobState::Succeeded => (Tone::Good, "Done"),
        JobState::Failed => (Tone::Bad, "Failed"),
        JobState::Aborted => (Tone::Odd, "Aborted"),
    }
}

/// The state of a job, with its mark.
pub(super) fn job_state(job: &Job) -> Markup {
    let (tone, label) = tone_of(job.state);
    state(tone, label)
}

/// The title of a job.
pub(super) fn title(job: &Job, application: Option<&ApplicationView>) -> String {
    let mut versions = application.into_iter().flat_map(|view| &view.versions);
    let created = versions.find(|one| one.id == job.version && one.created == job.created);
    if let Some(repeated) = created.filter(|one| one.repeats.is_some()) {
        let Some(change) = &repeated.change else {
            return "Restart".to_owned();
        };
        return match changed_variables(change).as_slice() {
            [] => capitalized(&change.replace('`', "")),
            [name] if change.starts_with("unset") => format!("Removing {name}"),
            [name] => format!("Applying {name}"),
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
        JobKind::Move => "Move of data".to_owned(),
    }
}

async fn abort(visitor: Visitor, id: JobId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&ABORT, id, &()).await?;
    redirect(format!("/jobs/{id}"))
}

async fn output(
    visitor: Visitor,
    headers: HeaderMap,
    Path(id): Path<JobId>,
    Query(resume): Query<Resume>,
) -> Response {
    let position = resume.position(&headers).parse().unwrap_or(0);
    follow::job(visitor, id, position)
}
