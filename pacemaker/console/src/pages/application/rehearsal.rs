//! The results of a rehearsal on the page of its job, and the forms that begin one and store its login.

use std::sync::Arc;

use axum::Router;
use common::air_gap::Refusal;
use common::api::NoQuery;
use common::api::rehearsals::{
    LIST, MigrationEffects, PageResult as PageResponse, REMOVE_LOGIN, Rehearsal, RehearsalLogin, RehearsalOptions,
    RehearsalRequest, RehearsedPage, RehearsedService, SET_LOGIN, START, Verdict,
};
use common::id::{ApplicationId, JobId, VersionNumber};
use common::time::Timestamp;
use maud::{Html, html};
use serde::Deserialize;

use super::{ApplicationPage, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, invalid, optional, table};
use crate::labels::{Tone, state};
use crate::output::{cause, tail};
use crate::page::review::always_reviewed;
use crate::page::{EMPTY, FormResponse, form, redirect, sentence};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/rehearsals", form(start))
        .route("/apps/{application}/rehearsal-login", form(set_login))
        .route("/apps/{application}/rehearsal-login/remove", form(remove_login))
}

#[derive(Deserialize)]
struct StartForm {
    /// None for a proof of recovery.
    release: Option<VersionNumber>,
    /// The tables and columns that the migration changes on purpose, one on each line.
    #[serde(default)]
    accepted: String,
}

async fn start(visitor: Visitor, id: ApplicationId, form: StartForm) -> PageResult<FormResponse> {
    let accepted = form.accepted.lines().map(str::to_owned).collect();
    let request = RehearsalRequest {
        release: form.release,
        options: RehearsalOptions { accepted, ..RehearsalOptions::default() },
    };
    redirect_to_job(&visitor.change(&START, id, &request).await?)
}

#[derive(Deserialize)]
struct LoginForm {
    /// The name of the header; empty for cookies.
    header: String,
    value: String,
}

/// The form that stores the login of rehearsals.
pub(super) fn login_form(app: &ApplicationPage) -> Html {
    let fields = [
        field("Cookie or value", "value").input("password").required().placeholder("sessionid=VALUE"),
        field("Header", "header").placeholder("Cookie").hint("Only for another header, such as Authorization."),
    ];
    html! {
        details .folded {
            summary { "Let rehearsals log in" }
            p .hint { "Rehearsals send it only to their copy, which knows a session once a backup has it." }
            (fields_form(&app.path("/rehearsal-login"), "Store the login", &fields))
            (action(&app.path("/rehearsal-login/remove"), "Remove the login", "", &[]))
        }
    }
}

async fn set_login(visitor: Visitor, id: ApplicationId, form: LoginForm) -> PageResult<FormResponse> {
    let login = match optional(&form.header) {
        Some(header) => RehearsalLogin::from_header(&format!("{header}: {}", form.value)),
        None => RehearsalLogin::from_cookie(&form.value),
    };
    visitor.change(&SET_LOGIN, id, &login.map_err(invalid)?).await?;
    redirect(format!("/apps/{id}/deploy"))
}

async fn remove_login(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&REMOVE_LOGIN, id, &()).await?;
    redirect(format!("/apps/{id}/deploy"))
}

/// The results of a job so far; none if they are no longer kept.
pub(super) async fn results(visitor: &Visitor, app: &ApplicationPage, job: JobId) -> Option<Html> {
    let rehearsals = visitor.get(&LIST, app.view.id, &NoQuery {}).await;
    let rehearsals = rehearsals.inspect_err(|refusal| refusal.log_if_unexpected("rehearsals")).ok()?;
    let rehearsal = rehearsals.iter().find(|rehearsal| rehearsal.job == job)?;

    Some(html! {
        (verdict(app, rehearsal))
        (facts(rehearsal))
        (pages(rehearsal))
        (limits(rehearsal))
    })
}

/// The verdict with its reasons; empty until there is one.
fn verdict(app: &ApplicationPage, rehearsal: &Rehearsal) -> Html {
    let Some(verdict) = rehearsal.verdict else {
        return EMPTY;
    };
    let headline = match (verdict, rehearsal.release) {
        (Verdict::Passed, Some(release)) => format!("Release {release} has passed its rehearsal"),
        (Verdict::Failed, Some(release)) => format!("Release {release} has failed its rehearsal"),
        (Verdict::Passed, None) => "The application starts from its backups".to_owned(),
        (Verdict::Failed, None) => "The recovery could not be proven".to_owned(),
        (Verdict::Inconclusive, Some(release)) => format!("The rehearsal of release {release} is inconclusive"),
        (Verdict::Inconclusive, None) => "The proof of recovery is inconclusive".to_owned(),
    };

    html! {
        section #verdict .(if verdict == Verdict::Passed { "card" } else { "trouble" }) {
            h2 { (headline) }
            @for problem in &rehearsal.problems {
                p { (sentence(&problem.message)) }
                (cause(&problem.output))
                @if problem.output.trim().contains('\n') {
                    details .folded { summary { "Output" } (tail(&problem.output)) }
                }
            }
            p { "It ran on a copy of the data, so production is unchanged." }
            @if let Some(release) = release_to_deploy(app, rehearsal) {
                form .actions method="post" action=(app.path(&format!("/versions/{release}/promote"))) {
                    (always_reviewed(&format!("Switch to release {release} and its settings?")))
                    button .main { "Make release " (release) " current" }
                }
            }
            (accept_form(app, rehearsal))
        }
    }
}

/// The button that rehearses again, if only changes of the schema have failed the release.
fn accept_form(app: &ApplicationPage, rehearsal: &Rehearsal) -> Html {
    let names = rehearsal.names_to_accept();
    let Some(release) = rehearsal.release else {
        return EMPTY;
    };
    if names.is_empty() || !app.may_change() || app.view.current != Some(rehearsal.current) {
        return EMPTY;
    }

    let values = [("release", &*release.to_string()), ("accepted", &names.join("\n"))];
    action(&app.path("/rehearsals"), "Accept these changes, and rehearse again", "", &values)
}

/// The release that has passed, unless another has become current since: the verdict says nothing about that pair.
fn release_to_deploy(app: &ApplicationPage, rehearsal: &Rehearsal) -> Option<VersionNumber> {
    let has_passed = rehearsal.verdict == Some(Verdict::Passed);
    if !has_passed || !app.may_change() || app.view.current != Some(rehearsal.current) {
        return None;
    }
    rehearsal.release
}

fn facts(rehearsal: &Rehearsal) -> Html {
    html! { @if !rehearsal.data.is_empty() {
        section .card {
            dl .facts {
                dt { "Data" }
                dd { @for service in &rehearsal.data { div { (data_source(service, rehearsal.started)) } } }
                @if let Some(time) = rehearsal.recovery_time { dt { "Recovery time" } dd { (time.rounded()) } }
                @if let Some(time) = rehearsal.release_command { dt { "Release commands" } dd { (time.rounded()) } }
                @if let Some(lock) = &rehearsal.lock {
                    @let duration = lock.duration.rounded();
                    dt { "Longest lock" }
                    dd { (sentence(&format!("{duration} on {}, blocking {}", lock.target, lock.blocks))) }
                }
                @let effects = rehearsal.migration.as_ref().map(MigrationEffects::describe).unwrap_or_default();
                @if !effects.is_empty() { dt { "Schema" } dd { @for text in &effects { div { (sentence(text)) } } } }
            }
        }
    } }
}

fn data_source(service: &RehearsedService, started: Timestamp) -> Html {
    html! {
        code { (service.service) }
        @if let Some((source, at)) = service.source().zip(service.at) {
            " from " (source) ", " (started.since(at).rounded()) " old"
        } @else {
            " started empty"
        }
    }
}

fn pages(rehearsal: &Rehearsal) -> Html {
    if rehearsal.pages.iter().all(|page| page.before.is_none()) {
        return EMPTY;
    }

    let current = format!("Release {}", rehearsal.current);
    let new = rehearsal.release.map(|release| format!("Release {release}"));
    let mut headings = vec!["Page", current.as_str()];
    if let Some(new) = &new {
        headings.extend(["After the migration", new.as_str()]);
    }

    let row = |page: &RehearsedPage| {
        html! {
            th scope="row" { (page.path) small { (page.instance_type) @if page.is_logged_in { ", logged in" } } }
            td { (response(page.before.as_ref())) }
            @if new.is_some() {
                td { (response(page.migrated.as_ref())) }
                td { (response(page.new.as_ref())) }
            }
        }
    };
    let rows: Vec<Html> = rehearsal.pages.iter().map(row).collect();
    html! { section .card { h2 { "Pages" } (table(&headings, &rows, "")) } }
}

fn response(response: Option<&PageResponse>) -> Html {
    let Some(response) = response else {
        return html! { small { "Not tried" } };
    };

    let tone = match response.status {
        Some(..400) => Tone::Good,
        Some(400..500) => Tone::Odd,
        Some(_) | None => Tone::Bad,
    };
    let label = response.status.map_or_else(|| "None".to_owned(), |status| status.to_string());
    html! { (state(tone, &label)) small { (response.time.rounded()) } }
}

/// The things in which the copy differed from production.
fn limits(rehearsal: &Rehearsal) -> Html {
    html! {
        @if !rehearsal.refused.is_empty() {
            section #refused .card {
                h2 { "Refused connections" }
                p .hint { "The copy has no way out. In production, these connections would have been made." }
                ul { @for refusal in &rehearsal.refused { li { (refused(refusal)) } } }
            }
        }
        @if !rehearsal.untried.is_empty() {
            section .card {
                h2 { "Not tried" }
                ul { @for text in &rehearsal.untried { li { (sentence(text)) } } }
            }
        }
    }
}

fn refused(refusal: &Refusal) -> Html {
    html! { code { (refusal.destination) } @if refusal.is_command { " by a command" } @else { " by an instance" } }
}
