//! The list of an application's deployments, and the forms that start a new deployment.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::Router;
use common::api::applications::{ACT_ON_VERSION, REBUILD, RebuildRequest};
use common::api::rules::{SET_WEIGHT, Weight};
use common::api::{JobFilter, NoQuery, VersionAction, VersionState, VersionView, jobs, repositories};
use common::id::{ApplicationId, VersionNumber};
use common::job::{Job, JobKind, JobState};
use common::time::Timestamp;
use maud::{Html, html};

use super::job::headline;
use super::{ApplicationPage, alerts, moved_to, redirect_to_job, rehearsal};
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, empty_state, menu, reviewed_action};
use crate::labels::{Tone, author, current, state, time};
use crate::output::cause;
use crate::page::{EMPTY, FormResponse, Page, folded, form, page};
use crate::pages::jobs::{is_inconclusive, is_retry, job_state, title};
use crate::pages::new_application::update_form;

/// The number of jobs to read.
const JOBS_SHOWN: u64 = 50;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/deployments", page(show))
        .route("/apps/{application}/releases", moved_to("/deployments"))
        .route("/apps/{application}/deploy", page(show_forms))
        .route("/apps/{application}/versions/{version}/{action}", form(act_on_version))
        .route("/apps/{application}/rebuild", form(rebuild))
        .route("/apps/{application}/weight", form(set_weight))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let filter = JobFilter { rehearsals: Some(true), ..JobFilter::newest(id, JOBS_SHOWN) };
    let (app, jobs) = tokio::join!(ApplicationPage::of(&visitor, id), visitor.get(&jobs::LIST, (), &filter));
    let app = app?;
    let jobs = jobs?;

    let releases = &app.view.versions;
    let other_jobs = jobs.iter().filter(|job| !releases.iter().any(|release| release.is_made_by(job)));
    let job_rows = other_jobs.map(|job| {
        let text = html! { a .row href={ "/jobs/" (job.id) } { (title(job, Some(&app.view))) } };
        let creation = Creation { at: job.created, by: job.by.as_deref() };
        (job.created, entry(&job_state(job), &text, creation, &EMPTY))
    });
    let release_rows = releases.iter().map(|release| (release.created, release_entry(&app, release, &jobs)));
    let mut rows: Vec<_> = release_rows.chain(job_rows).collect();
    rows.sort_by_key(|(at, _)| Reverse(*at));

    let list = html! {
        (alerts::held_commit(&app))
        @if rows.is_empty() {
            @let explanation = html! { "Each new release of the code or the settings appears here." };
            (empty_state("image", "No deployments yet", &explanation))
        } @else {
            ol .entries { @for (_, row) in rows { (row) } }
        }
    };

    Ok(app.page("/deployments").live("deployments", list))
}

/// When a job or a release was created, and by whom.
#[derive(Clone, Copy)]
struct Creation<'a> {
    at: Timestamp,
    by: Option<&'a str>,
}

fn entry(status: &Html, text: &Html, creation: Creation<'_>, actions: &Html) -> Html {
    let Creation { at, by } = creation;
    html! {
        li {
            div .status { (status) }
            div .what { (text) }
            small .when { (time(at)) @if let Some(by) = by { " by " (author(by)) } }
            div .last { (actions) }
        }
    }
}

/// The entry of a release in a list.
pub(super) fn release_entry(app: &ApplicationPage, release: &VersionView, jobs: &[Job]) -> Html {
    let job = jobs.iter().find(|job| release.is_made_by(job));
    let share = app.view.weight.filter(|weight| weight.version == release.number);
    let untried_job_state = if release.is_untried { job.map(|job| job.state) } else { None };
    let is_rehearsed = job.is_some_and(|job| job.kind == JobKind::Rehearse);
    let (tone, label) = match (share, untried_job_state) {
        _ if release.is_current => (Tone::Good, "Current".to_owned()),
        (Some(share), _) => (Tone::Good, format!("{} % of visitors", share.percent)),
        _ if release.auto_rollback_reason.is_some() => (Tone::Bad, "Rolled back".to_owned()),
        (_, Some(JobState::Waiting | JobState::Running)) if is_rehearsed => (Tone::Busy, "Rehearsing".to_owned()),
        (_, Some(JobState::Failed)) if job.is_some_and(is_inconclusive) => {
            (Tone::Off, "Rehearsal inconclusive".to_owned())
        }
        (_, Some(JobState::Failed)) if is_rehearsed => (Tone::Bad, "Rehearsal failed".to_owned()),
        (_, Some(JobState::Succeeded)) if is_rehearsed => (Tone::Off, "Rehearsed".to_owned()),
        (_, Some(JobState::Waiting | JobState::Running)) => (Tone::Busy, "Deploying".to_owned()),
        (_, Some(JobState::Failed)) => (Tone::Bad, "Failed".to_owned()),
        (_, Some(JobState::Aborted)) => (Tone::Off, "Canceled".to_owned()),
        _ if release.is_untried => (Tone::Off, "Not live".to_owned()),
        _ => (Tone::Off, "Earlier".to_owned()),
    };

    let name = format!("Release {}", release.number);
    let text = html! {
        @if let Some(job) = job { a .row href={ "/jobs/" (job.id) } { (name) } } @else { b { (name) } }
        div .hint .current[release.is_current] {
            @let retried = if is_retry(&app.view, release) { release.repeats } else { None };
            @if let Some(first) = retried {
                "Another attempt at release " (first)
            } @else if let Some(change) = &release.change {
                (folded(change))
            } @else if let Some(repeated) = release.repeats {
                "Restarted with the code of release " (repeated)
            } @else if let Some(revision) = &release.revision {
                (revision) " (" (revision.author) ")"
            } @else if let Some(recipe) = &release.recipe {
                (recipe.name) " " (recipe.version)
            } @else {
                "New code"
            }
        }
        @if release.repeats.is_some() || release.change.is_some() {
            @if let Some(revision) = &release.revision { small { (revision) " (" (revision.author) ")" } }
        }
        @if let Some(job) = job {
            @if let Some(failure) = &job.failure { small { (headline(job, failure)) (cause(&failure.output_tail)) } }
        }
        @if let Some(reason) = &release.auto_rollback_reason { small { "It was rolled back automatically: " (reason) } }
        @if release.is_current {
            @for tool in &release.tools {
                small { (tool) @if let Some(concern) = tool.concern() { ": " strong { (concern) } } }
            }
        }
    };

    // A user may know better than a rehearsal, for example that a refused connection would work in production.
    let is_usable = |state: JobState| state == JobState::Succeeded || (is_rehearsed && state.is_final());
    let can_run = untried_job_state.is_none_or(is_usable) && release.state != VersionState::New;
    let actions = if app.may_change() && can_run && !release.is_current { actions(app, release) } else { EMPTY };
    let creation = Creation { at: release.created, by: release.by.as_deref() };
    entry(&state(tone, &label), &text, creation, &menu(&name.to_lowercase(), &actions))
}

/// The actions on a release that is not current.
fn actions(app: &ApplicationPage, release: &VersionView) -> Html {
    let view = &app.view;
    let number = release.number.to_string();
    let path = |action: VersionAction| app.path(&format!("/versions/{number}/{action}"));
    // A rollback runs no release commands, but can only return to the previous release.
    let is_previous =
        view.previous == Some(release.number) && view.weight.is_none() && release.auto_rollback_reason.is_none();
    let switch_path = if is_previous { path(VersionAction::Rollback) } else { path(VersionAction::Promote) };

    html! {
        @let verb = if release.is_untried { "Switch" } else { "Roll back" };
        @let question = format!("{verb} to release {number} and its settings?");
        (reviewed_action(&switch_path, &format!("{verb} to this"), &question, &[]))
        @if view.current.is_some() {
            (action(&app.path("/rehearsals"), "Rehearse on a copy", "", &[("release", &number)]))
        }
        @if !release.is_untried {
            (reviewed_action(
                &app.path("/code-rollback"),
                "Roll back only the code",
                &format!("Run the code of release {number} with the current settings?"),
                &[("release", &number)],
            ))
        }
        @if release.state != VersionState::Running {
            (action(&path(VersionAction::Start), "Start without traffic", "", &[]))
        } @else {
            (action(&path(VersionAction::Stop), "Stop its instances", "", &[]))
            @if view.current.is_some() {
                @let share = view.weight.filter(|weight| weight.version == release.number);
                form .quantity method="post" action=(app.path("/weight")) {
                    input type="hidden" name="version" value=(number);
                    input type="number" name="percent" min="1" max="99"
                        value=(share.map_or(10, |weight| weight.percent)) aria-label="Percent of visitors" required;
                    button .quiet { "Send % of visitors" }
                }
            }
        }
    }
}

/// The forms that make a release from new code, or from a new build.
async fn show_forms(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let (app, repository) =
        tokio::join!(ApplicationPage::of(&visitor, id), visitor.get(&repositories::VIEW, id, &NoQuery {}));
    let app = app?;
    let page = app.titled_page("/deployments", "Deploy").with_manual("start/console.md#changing-an-application");
    if !app.may_change() {
        return Ok(page.part(html! { p .empty { "Only developers can deploy." } }));
    }

    let release = current(&app.view);
    let path = app.path("/rebuild");
    Ok(page.part(html! {
        @if let Ok(repository) = &repository {
            section .card {
                h2 { "From the repository" }
                p .hint .value { (repository.url) }
                form method="post" action=(app.path("/repository/fetch")) {
                    button .main { "Deploy the latest commit" }
                }
            }
        }
        (update_form(&app.view, release.or_else(|| app.view.versions.first())))
        @if let Some(release) = release {
            section .card {
                h2 { "The same code" }
                p .hint { "A new build gets the current variables." }
                div .actions {
                    (action(&path, "Build again", "", &[("promote", "true")]))
                    @if !release.tools.is_empty() {
                        (action(&path, "Update tools", "", &[("promote", "true"), ("update_tools", "true")]))
                    }
                    @if release.instance_types.iter().any(|spec| spec.image.is_some()) {
                        (action(&path, "Pull newer images", "", &[("promote", "true"), ("pull", "true")]))
                    }
                }
            }
            (rehearsal::login_form(&app))
        }
    }))
}

async fn act_on_version(
    visitor: Visitor,
    names: (ApplicationId, VersionNumber, VersionAction),
    _: NoQuery,
) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&ACT_ON_VERSION, names, &()).await?)
}

async fn rebuild(visitor: Visitor, id: ApplicationId, request: RebuildRequest) -> PageResult<FormResponse> {
    let request = RebuildRequest { confirms: visitor.consent.comparison(), ..request };
    redirect_to_job(&visitor.change(&REBUILD, id, &request).await?)
}

async fn set_weight(visitor: Visitor, id: ApplicationId, weight: Weight) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&SET_WEIGHT, id, &weight).await?)
}
