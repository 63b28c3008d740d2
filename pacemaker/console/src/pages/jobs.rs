//! A deployment or another job: its steps and output, live.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Query};
use axum::response::Response;
use axum::routing::get;
use common::api::applications::VIEW;
use common::api::jobs::{self, ABORT};
use common::api::{NoQuery, WatchQuery};
use common::id::JobId;
use common::job::{Job, JobFailure, JobKind, JobState, Step};
use common::rights::UserRole;
use http::HeaderMap;
use maud::{Markup, html};

use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::follow::{self, Resume};
use crate::labels::{Tone, capitalized, state, time, took, word};
use crate::output::{Lines, viewer};
use crate::page::{FormResponse, Page, Section, ask, form, go, page, sentence};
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
        .is_some_and(|view| rights.over(UserRole::Developer, view));
    let name = application.map_or_else(|| "a deleted application".to_owned(), |view| view.name);
    let (lines, offset) = first_output(&visitor, id).await;
    let is_over = job.state.is_final();
    let url = format!("/jobs/{id}/output?from={offset}");
    let empty = if is_over {
        "No output."
    } else {
        "No output yet."
    };
    Ok(Page::new(Section::Applications, format!("{} · {name}", title(job)))
        .live("job", html! {
            div .head {
                h1 { (title(job)) @if job.kind == JobKind::Run { " in " } @else { " of " } a href={ "/apps/" (job.application) } { (name) } }
                (job_state(job))
                span .space {}
                @if !is_over && may_abort {
                    form method="post" action={ "/jobs/" (id) "/abort" } {
                        (ask("Abort this job? What it started is undone, except for changes made by commands."))
                        button { "Abort" }
                    }
                }
            }
            p .hint { "Started" @if let Some(by) = &job.by { " by " (by) } " " (time(job.created)) }
            @if let Some(failure) = &job.failure { (why(job, failure)) }
            @if job.state == JobState::Succeeded && job.kind != JobKind::Run && !view.urls.is_empty() {
                p { "Available at " @for url in &view.urls { a href=(url) rel="noreferrer" { (url) } " " } }
            }
            ol .steps { @for step in &job.steps { (one(step)) } }
        })
        .still(html! {
            h2 { "Output" }
            (viewer(&lines, Some(&url), empty))
        }))
}

/// The output so far, and the offset at which it continues. Updates of an open page leave it out, because another
/// stream has it.
async fn first_output(visitor: &Visitor, id: JobId) -> (Vec<Markup>, u64) {
    let mut lines = Lines::new(None, None);
    let mut shown = Vec::new();
    let mut offset = 0;
    let mut size = 0;
    while !visitor.is_watching() && size < OUTPUT_SHOWN {
        match Log::Job(id).read(visitor, offset, false).await {
            Ok(piece) => {
                shown.extend(lines.push(&piece.bytes));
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
    (shown, offset.saturating_sub(lines.waiting()))
}

fn why(job: &Job, failure: &JobFailure) -> Markup {
    html! {
        section .trouble {
            h2 { (sentence(&failure.message)) }
            p { (sentence(job.aftermath())) }
            @if !failure.output_tail.is_empty() { pre .log { (failure.output_tail) } }
            div .actions {
                a .button href={ "/apps/" (job.application) "/logs" } { "View logs" }
            }
        }
    }
}

fn one(step: &Step) -> Markup {
    let (tone, words) = match step.state {
        // Steps after the one that failed are aborted too.
        JobState::Aborted => (Tone::Off, "Skipped"),
        state => tone_of(state),
    };
    let length = step
        .started
        .zip(step.ended)
        .map(|(started, ended)| took(ended.since(started)));
    html! {
        li .(tone.class()) {
            span .name { (capitalized(&word(&step.name))) }
            span .unseen { (words) }
            @if let Some(length) = length { small { (length) } }
        }
    }
}

const fn tone_of(job: JobState) -> (Tone, &'static str) {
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
    let (tone, words) = tone_of(job.state);
    state(tone, words)
}

/// The title of a job.
pub(super) fn title(job: &Job) -> String {
    let version = job.version_number;
    match job.kind {
        JobKind::Deploy => format!("Deployment of version {version}"),
        JobKind::Promote => format!("Switch to version {version}"),
        JobKind::Rollback => format!("Rollback to version {version}"),
        JobKind::Start => format!("Start of version {version}"),
        JobKind::Stop => format!("Shutdown of version {version}"),
        JobKind::Deregister => format!("Removal of version {version}"),
        JobKind::Delete => "Deletion".to_owned(),
        JobKind::Run => "One-off command".to_owned(),
    }
}

async fn abort(visitor: Visitor, id: JobId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&ABORT, id, &()).await?;
    go(format!("/jobs/{id}"))
}

async fn output(
    visitor: Visitor,
    headers: HeaderMap,
    Path(id): Path<JobId>,
    Query(resume): Query<Resume>,
) -> Response {
    let position = resume.or_last(&headers).parse().unwrap_or(0);
    follow::job(visitor, id, position)
}
