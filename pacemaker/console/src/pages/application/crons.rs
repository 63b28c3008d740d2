//! The crons of an application, and their runs.

use crate::fields::empty_state;
use std::sync::Arc;

use axum::Router;
use common::api::crons::{ABORT, LIST, RESUME, RUN, RUN_LOG, RUNS, RunFilter, RunLogQuery, START, SUSPEND};
use common::api::{CronRequest, CronRunState, CronRunView, CronView, NoQuery};
use common::id::{ApplicationId, RunId};
use maud::{Markup, html};

use super::{ApplicationPage, add_cron};
use crate::api_calls::{PageResult, Visitor};
use crate::labels::{Tone, state, time, variant_label};
use crate::output::{Lines, viewer};
use crate::page::{FormResponse, Page, confirmation, form, page, redirect, sentence};
use crate::{Console, schedule};

/// The number of runs to list.
const RUNS_SHOWN: u64 = 50;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/crons", page(show))
        .route("/apps/{application}/crons/run", form(run))
        .route("/apps/{application}/crons/suspend", form(suspend))
        .route("/apps/{application}/crons/resume", form(resume))
        .route("/apps/{application}/runs/{run}", page(show_run))
        .route("/apps/{application}/runs/{run}/abort", form(abort))
}

async fn show(visitor: Visitor, id: ApplicationId, query: RunFilter) -> PageResult<Page> {
    let filter = RunFilter { limit: Some(RUNS_SHOWN), ..query };
    let (app, crons, runs) = tokio::join!(
        ApplicationPage::of(&visitor, id),
        visitor.get(&LIST, id, &NoQuery {}),
        visitor.get(&RUNS, id, &filter),
    );
    let app = app?;
    let crons = crons?;
    let runs = runs?;

    let cron_table = html! {
        @if crons.is_empty() {
            @let explanation = html! { "A cron runs a command, or requests a path, on a schedule." };
            (empty_state("cron", "No crons yet", &explanation))
        } @else {
            table .rows {
                thead { tr {
                    th { "Cron" }
                    th { "Last run" }
                    th .wide { "Next run" }
                    th { span .unseen { "Actions" } }
                } }
                tbody { @for cron in &crons { (row(&app, cron)) } }
            }
        }
    };

    let run_table = html! {
        @if let Some(cron) = &filter.cron {
            h2 { "Runs of " (cron) " " a .button .quiet href=(app.path("/crons")) { "Show all" } }
        } @else if !runs.is_empty() {
            h2 { "Runs" }
        }
        @if !runs.is_empty() {
            table .rows { tbody { @for run in &runs {
                tr {
                    th scope="row" { a href=(app.path(&format!("/runs/{}", run.id))) { (run.cron) } }
                    td { (run_state(run)) }
                    td { (time(run.scheduled)) }
                    td .wide { @if let Some(length) = run.duration { (length.rounded()) } }
                }
            } } }
        }
    };

    Ok(app.page("/crons").live("crons", cron_table).fixed(add_cron::section(&app)).live("runs", run_table))
}

fn row(app: &ApplicationPage, cron: &CronView) -> Markup {
    let button = |action: &str, label: &str| {
        html! {
            form method="post" action=(app.path(&format!("/crons/{action}"))) {
                @if action == "remove" {
                    (confirmation(&format!("Remove the cron {}? Its past runs may be deleted too.", cron.name)))
                }
                input type="hidden" name="cron" value=(cron.key());
                button .quiet { (label) }
            }
        }
    };
    let runs_query = serde_urlencoded::to_string([("cron", cron.key())]).unwrap_or_default();

    html! {
        tr {
            th scope="row" {
                a href={ "?" (runs_query) "#runs" } { (cron.key()) }
                small {
                    @match schedule::describe(&cron.runspec) {
                        Some(words) => span title=(cron.runspec) { (words) },
                        None => code { (cron.runspec) },
                    }
                    " (" (cron.timezone) ")" @if !cron.is_added { ", from the manifest" }
                }
                small { @match &cron.command {
                    Some(command) => code { (command) },
                    None => { (cron.method) " " (cron.uri) }
                } }
            }
            td { @if let Some(run) = &cron.last { (run_state(run)) small { (time(run.scheduled)) } } @else { "–" } }
            td .wide { @match cron.next {
                Some(next) => (time(next)),
                None if cron.suspended => "Suspended",
                None => "–"
            } }
            td .actions { @if app.may_change() {
                (button("run", "Run now"))
                @if cron.suspended { (button("resume", "Resume")) } @else { (button("suspend", "Suspend")) }
                @if cron.is_added { (button("remove", "Remove")) }
            } }
        }
    }
}

fn run_state(run: &CronRunView) -> Markup {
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

async fn show_run(visitor: Visitor, (id, number): (ApplicationId, RunId), _: NoQuery) -> PageResult<Page> {
    let log_query = RunLogQuery::default();
    let (app, run, log) = tokio::join!(
        ApplicationPage::of(&visitor, id),
        visitor.get(&RUN, number, &NoQuery {}),
        visitor.log(&RUN_LOG, number, &log_query),
    );
    let app = app?;
    let run = run?;

    let mut lines = Lines::default();
    let mut rendered = Vec::new();
    let read_error = match log {
        Ok(log) => {
            rendered.extend(lines.push(&log.bytes));
            rendered.extend(lines.finish());
            None
        }
        Err(refusal) if refusal.is_missing() => None,
        Err(refusal) => Some(sentence(refusal.0.message())),
    };

    Ok(app.page("/crons").live(
        "run",
        html! {
            h2 { "Run " (run.id) " of " (run.cron) }
            dl .facts {
                dt { "State" } dd { (run_state(&run)) }
                dt { "Due" } dd { (time(run.scheduled)) }
                @if let Some(length) = run.duration { dt { "Duration" } dd { (length.rounded()) } }
                @if let Some(status) = run.status { dt { "HTTP status" } dd { (status) } }
                dt { "Attempts" } dd { (run.attempts) }
            }
            @if app.may_change() && !run.state.is_final() {
                form method="post" action=(app.path(&format!("/runs/{}/abort", run.id))) {
                    (confirmation(&format!("Abort run {} of {}? It is not retried.", run.id, run.cron)))
                    button .quiet { "Abort" }
                }
            }
            @match &read_error {
                Some(reason) => p .note { "Could not read the output: " (reason) },
                None => (viewer(&rendered, None, "No output.")),
            }
        },
    ))
}

async fn run(visitor: Visitor, id: ApplicationId, cron: CronRequest) -> PageResult<FormResponse> {
    let run = visitor.change(&START, id, &cron).await?;
    redirect(format!("/apps/{id}/runs/{}", run.id))
}

async fn abort(visitor: Visitor, (id, run): (ApplicationId, RunId), _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&ABORT, run, &()).await?;
    redirect(format!("/apps/{id}/runs/{run}"))
}

async fn suspend(visitor: Visitor, id: ApplicationId, cron: CronRequest) -> PageResult<FormResponse> {
    visitor.change(&SUSPEND, id, &cron).await?;
    redirect(format!("/apps/{id}/crons"))
}

async fn resume(visitor: Visitor, id: ApplicationId, cron: CronRequest) -> PageResult<FormResponse> {
    visitor.change(&RESUME, id, &cron).await?;
    redirect(format!("/apps/{id}/crons"))
}
