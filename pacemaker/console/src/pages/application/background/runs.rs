//! The runs of crons: their list, and the page of a run with its live output.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Query};
use axum::response::Response;
use axum::routing::get;
use common::api::crons::{ABORT, RUN};
use common::api::{CronRunState, CronRunView, NoQuery};
use common::id::{ApplicationId, RunId};
use http::HeaderMap;
use maud::{Html, html};

use super::{ApplicationPage, TAB};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::action;
use crate::follow::Resume;
use crate::follow::output::{self, FirstOutput};
use crate::labels::{Tone, state, time, variant_label};
use crate::output::viewer;
use crate::page::{FormResponse, Page, form, page, redirect, sentence};
use crate::tails::Log;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/runs/{run}", page(show))
        .route("/apps/{application}/runs/{run}/abort", form(abort))
        .route("/apps/{application}/runs/{run}/output/{attempt}", get(stream_output))
}

/// The path of a run's page.
pub(super) fn path(app: &ApplicationPage, run: RunId) -> String {
    app.path(&format!("/runs/{run}"))
}

/// The list of runs. `cron` is set if the list has only the runs of that cron.
pub(super) fn section(app: &ApplicationPage, runs: &[CronRunView], cron: Option<&str>) -> Html {
    html! {
        @if let Some(cron) = cron {
            h2 { "Runs of " (cron) " " a .button .quiet href=(app.path(TAB)) { "Show all" } }
            @if runs.is_empty() { p .empty { "This cron has not run yet." } }
        } @else if !runs.is_empty() {
            h2 { "Runs" }
        }
        @if !runs.is_empty() {
            table .rows {
                thead { tr { th { "Cron" } th { "State" } th { "Due" } th .number .wide { "Duration" } } }
                tbody { @for run in runs {
                    tr {
                        th scope="row" { a href=(path(app, run.id)) { (run.cron) } }
                        td { (run_state(run)) }
                        td { (time(run.scheduled)) }
                        td .number .wide { @if let Some(length) = run.duration { (length.rounded()) } }
                    }
                } }
            }
        }
    }
}

/// The state of a run, with the reason unless it has succeeded.
pub(super) fn run_state(run: &CronRunView) -> Html {
    if run.is_aborted {
        return html! { (state(Tone::Odd, "Aborted")) small { (run.outcome) } };
    }

    let tone = match run.state {
        CronRunState::Waiting | CronRunState::Running | CronRunState::Backoff => Tone::Busy,
        CronRunState::Succeeded => Tone::Good,
        CronRunState::Failed | CronRunState::TimedOut | CronRunState::Lost => Tone::Bad,
        CronRunState::Replaced | CronRunState::Skipped | CronRunState::Missed => Tone::Odd,
    };

    html! {
        (state(tone, &variant_label(&run.state)))
        @if !run.outcome.is_empty() && run.state != CronRunState::Succeeded { small { (run.outcome) } }
    }
}

async fn show(visitor: Visitor, (id, number): (ApplicationId, RunId), _: NoQuery) -> PageResult<Page> {
    let (app, run) = tokio::join!(ApplicationPage::of(&visitor, id), visitor.get(&RUN, number, &NoQuery {}));
    let app = app?;
    let run = run?;
    // Otherwise, the button would run the cron of this name in another application.
    if run.application != id {
        return Err(Refusal::no_such_page());
    }

    let attempt = output::shown_attempt(&run);
    let FirstOutput { lines, offset, error } = output::first(&visitor, Log::CronRun { run: number, attempt }).await;
    let url = format!("{}/output/{attempt}?from={offset}", path(&app, number));
    let log = match error.filter(|refusal| !refusal.is_missing()) {
        Some(refusal) => html! { p .note { "Could not read the output: " (sentence(refusal.0.message())) } },
        None => viewer(&lines, Some(&url), "No output yet."),
    };

    Ok(app
        .titled_page(TAB, &format!("Run {number} of {}", run.cron))
        .with_manual("applications/crons.md")
        .live("run", summary(&app, &run))
        .fixed(log))
}

fn summary(app: &ApplicationPage, run: &CronRunView) -> Html {
    let button = if run.state.is_final() {
        action(&app.path("/crons/run"), "Run again", "", &[("cron", run.cron.as_str())])
    } else {
        let question = format!("Abort run {} of {}? It is not retried.", run.id, run.cron);
        action(&format!("{}/abort", path(app, run.id)), "Abort", &question, &[])
    };

    html! {
        div .head {
            h2 { "Run " (run.id) " of " (run.cron) }
            span .space {}
            @if app.may_change() { (button) }
        }
        dl .facts {
            dt { "State" } dd { (run_state(run)) }
            dt { "Due" } dd { (time(run.scheduled)) }
            @if let Some(length) = run.duration { dt { "Duration" } dd { (length.rounded()) } }
            @if let Some(status) = run.status { dt { "HTTP status" } dd { (status) } }
            @if run.attempts > 1 { dt { "Attempts" } dd { (run.attempts) } }
        }
    }
}

async fn stream_output(
    visitor: Visitor,
    headers: HeaderMap,
    Path((_, run, attempt)): Path<(ApplicationId, RunId, u32)>,
    Query(resume): Query<Resume>,
) -> Response {
    let position = resume.position(&headers).parse().unwrap_or(0);
    output::stream(visitor, Log::CronRun { run, attempt }, position)
}

async fn abort(visitor: Visitor, (id, run): (ApplicationId, RunId), _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&ABORT, run, &()).await?;
    redirect(format!("/apps/{id}/runs/{run}"))
}
