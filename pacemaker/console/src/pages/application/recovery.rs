//! The proofs of an application's recovery, and their schedule.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Router;
use common::api::proofs::{ApplicationRecovery, ProofScheduleRequest, REPORT, RecoveryReport, SCHEDULE};
use common::api::{ApplicationFilter, NoQuery};
use common::id::{ApplicationId, JobId};
use common::time::Span;
use maud::{Html, html};
use serde::Deserialize;

use super::ApplicationPage;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form};
use crate::labels::{proof_state, time};
use crate::page::{FormResponse, Page, form, page, redirect, sentence};

/// The intervals to choose from. `pm` can set others.
const INTERVALS: [Span; 3] = [Span::seconds(86_400), Span::seconds(7 * 86_400), Span::seconds(30 * 86_400)];
/// The form's value for no schedule.
const OFF: Span = Span(0);

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/apps/{application}/recovery", page(show).merge(form(schedule)))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let filter = ApplicationFilter { workspace: Some(app.view.workspace.clone()), name: Some(app.view.name.clone()) };
    let report = visitor.get(&REPORT, (), &filter).await?;

    let page = app.titled_page("/data", "Recovery").with_manual("data/proofs.md");
    let Some(recovery) = report.applications.first() else {
        return Ok(page.part(html! { p .empty { "There is nothing to recover before the first deployment." } }));
    };

    let page = page.live("recovery", card(&app, recovery));
    Ok(if app.may_change() { page.part(schedule_form(&app, recovery.every)) } else { page })
}

fn card(app: &ApplicationPage, recovery: &ApplicationRecovery) -> Html {
    html! {
        section .card {
            div .head {
                h2 { "Recovery" }
                (proof_state(recovery.status))
                span .space {}
                @if app.may_change() { (action(&app.path("/rehearsals"), "Prove it now", "", &[])) }
            }
            dl .facts {
                dt { "Last proven" }
                @if let Some(proof) = recovery.proof {
                    dd { (time(proof.at)) ", with release " (proof.release) " in " (job_link(proof.job)) }
                    dt { "Recovery time" } dd { (proof.recovery_time.rounded()) }
                } @else {
                    dd { "Never" }
                }
                @if let Some(job) = recovery.failed_job { dt { "Failed since" } dd { "In " (job_link(job)) } }
                dt { "Data loss today" } dd { (recovery.describe_loss()) }
                dt { "Schedule" } dd { (describe_schedule(recovery.every.unwrap_or(OFF))) }
            }
            @for note in &recovery.notes { p .note { (sentence(note)) } }
            p .hint { (RecoveryReport::METHOD) }
        }
    }
}

fn job_link(job: JobId) -> Html {
    html! { a href={ "/jobs/" (job) } { "job " (job) } }
}

fn describe_schedule(every: Span) -> String {
    if every == OFF { "Off".to_owned() } else { format!("Every {every}") }
}

fn schedule_form(app: &ApplicationPage, every: Option<Span>) -> Html {
    let chosen = every.unwrap_or(OFF);
    let intervals: BTreeSet<Span> = INTERVALS.into_iter().chain([OFF, chosen]).collect();
    let options = intervals.into_iter().map(|interval| (interval.0, describe_schedule(interval)));

    let value = chosen.0.to_string();
    let fields = [field("Scheduled proofs", "every").choice(options).value(&value)];
    fields_form(&app.path("/recovery"), "Save schedule", &fields)
}

#[derive(Deserialize)]
struct ScheduleForm {
    every: Span,
}

async fn schedule(visitor: Visitor, id: ApplicationId, form: ScheduleForm) -> PageResult<FormResponse> {
    let every = (form.every != OFF).then_some(form.every);
    visitor.change(&SCHEDULE, id, &ProofScheduleRequest { every }).await?;
    redirect(format!("/apps/{id}/recovery"))
}
