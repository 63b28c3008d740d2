//! The crons of an application, with the buttons that run, suspend and resume them.

use std::sync::Arc;

use axum::Router;
use common::api::crons::{RESUME, START, SUSPEND};
use common::api::{CronRequest, CronView};
use common::id::ApplicationId;
use maud::{Html, html};

use super::{ApplicationPage, redirect_back, runs};
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, menu};
use crate::labels::time;
use crate::page::{FormResponse, form, redirect};
use crate::{Console, schedule};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/crons/run", form(run))
        .route("/apps/{application}/crons/suspend", form(suspend))
        .route("/apps/{application}/crons/resume", form(resume))
}

pub(super) fn section(app: &ApplicationPage, crons: &[CronView]) -> Html {
    html! {
        h2 { "Crons" }
        @if crons.is_empty() {
            p .empty { "No crons yet. A cron runs a command, or requests a path, on a schedule." }
        } @else {
            table .rows {
                thead { tr {
                    th { "Cron" }
                    th { "Last run" }
                    th .wide { "Next run" }
                    th { span .unseen { "Actions" } }
                } }
                tbody { @for cron in crons { (row(app, cron)) } }
            }
        }
    }
}

fn row(app: &ApplicationPage, cron: &CronView) -> Html {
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
                div .narrow { "Next run: " (next_run(cron)) }
            }
            td { (last_run(app, cron)) }
            td .wide { (next_run(cron)) }
            td .actions { @if app.may_change() { (buttons(app, cron)) } }
        }
    }
}

fn last_run(app: &ApplicationPage, cron: &CronView) -> Html {
    let Some(run) = &cron.last else {
        return html! { "–" };
    };

    html! {
        (runs::run_state(run))
        @if cron.failures > 1 { small { (cron.failures) " failures in a row" } }
        small { (time(run.scheduled)) " · " a href=(runs::path(app, run.id)) { "View output" } }
    }
}

fn next_run(cron: &CronView) -> Html {
    match cron.next {
        Some(next) => time(next),
        None if cron.lacks_type => html! { "Inactive: there is no type " (cron.instance_type) },
        None if cron.suspended => html! { "Suspended" },
        None => html! { "–" },
    }
}

/// The button that runs the cron, and a menu with the rarer actions.
fn buttons(app: &ApplicationPage, cron: &CronView) -> Html {
    let key = cron.key();
    let button = |verb: &str, label: &str, question: &str| {
        action(&app.path(&format!("/crons/{verb}")), label, question, &[("cron", key.as_str())])
    };
    let removal_question = format!("Remove the cron {}? Its past runs may be deleted too.", cron.name);

    if cron.lacks_type {
        return button("remove", "Remove", &removal_question);
    }

    let rare_actions = html! {
        @if cron.suspended { (button("resume", "Resume", "")) } @else { (button("suspend", "Suspend", "")) }
        @if cron.is_added { (button("remove", "Remove", &removal_question)) }
    };
    html! { (button("run", "Run now", "")) (menu(&key, &rare_actions)) }
}

async fn run(visitor: Visitor, id: ApplicationId, cron: CronRequest) -> PageResult<FormResponse> {
    let run = visitor.change(&START, id, &cron).await?;
    redirect(format!("/apps/{id}/runs/{}", run.id))
}

async fn suspend(visitor: Visitor, id: ApplicationId, cron: CronRequest) -> PageResult<FormResponse> {
    visitor.change(&SUSPEND, id, &cron).await?;
    redirect_back(id)
}

async fn resume(visitor: Visitor, id: ApplicationId, cron: CronRequest) -> PageResult<FormResponse> {
    visitor.change(&RESUME, id, &cron).await?;
    redirect_back(id)
}
