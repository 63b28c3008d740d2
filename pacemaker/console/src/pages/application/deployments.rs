//! The releases of an application, the ways to a new one, and its latest jobs.

use std::sync::Arc;

use axum::Router;
use common::api::applications::{ACT_ON_VERSION, REBUILD, RebuildRequest};
use common::api::rules::{SET_WEIGHT, Weight};
use common::api::{JobFilter, NoQuery, VersionAction, VersionState, VersionView, jobs};
use common::id::{ApplicationId, VersionNumber};
use common::job::{Job, JobState};
use maud::{Markup, html};

use super::{ApplicationPage, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::action;
use crate::labels::{Tone, author, current, state, time, variant_label};
use crate::page::{FormResponse, Page, confirmation, folded, form, page};
use crate::pages::jobs::{job_state, title};
use crate::pages::new_application::update_form;

/// The number of jobs to list below the versions.
const JOBS_SHOWN: u64 = 30;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/releases", page(show))
        .route("/apps/{application}/versions/{version}/{action}", form(act))
        .route("/apps/{application}/rebuild", form(rebuild))
        .route("/apps/{application}/weight", form(set_weight))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let filter = JobFilter {
        application: Some(id),
        limit: Some(JOBS_SHOWN),
        ..JobFilter::default()
    };
    let (app, jobs) = tokio::join!(
        ApplicationPage::of(&visitor, id),
        visitor.get(&jobs::LIST, (), &filter)
    );
    let (app, jobs) = (app?, jobs?);
    let view = &app.view;
    Ok(app.page("/releases").fixed(new_release(&app)).live(
        "releases",
        html! {
            @if view.versions.is_empty() { p .empty { "No deployments yet." } }
            @else {
                table .rows {
                    thead { tr { th { "Release" } th { "State" } th .wide { "Change" } th .wide { "Deployed" } th { span .unseen { "Actions" } } } }
                    tbody { @for version in &view.versions { (row(&app, version, &jobs)) } }
                }
            }
            @if !jobs.is_empty() {
                h2 { "Activity" }
                table .rows {
                    tbody { @for job in &jobs {
                        tr {
                            th scope="row" { a href={ "/jobs/" (job.id) } { (title(job, Some(view))) } }
                            td { (job_state(job)) }
                            td .wide { (job.by.as_deref().map_or("", author)) }
                            td .wide { (time(job.created)) }
                        }
                    } }
                }
            }
        },
    ))
}

/// The forms that make a release from new code, or from a new build.
fn new_release(app: &ApplicationPage) -> Markup {
    let release = current(&app.view).or_else(|| app.view.versions.first());
    let path = app.path("/rebuild");
    html! { @if let Some(release) = release.filter(|_| app.may_change()) {
        details .card {
            summary { "New release" }
            (update_form(&app.view, release))
            @if release.is_current { div .actions .below {
                span .hint { "Or with the same code:" }
                (action(&path, "Build again", "", &[("promote", "true")]))
                @if !release.tools.is_empty() {
                    (action(&path, "Update tools", "", &[("promote", "true"), ("update_tools", "true")]))
                }
                @if release.instance_types.iter().any(|one| one.image.is_some()) {
                    (action(&path, "Pull newer images", "", &[("promote", "true"), ("pull", "true")]))
                }
            } }
        }
    } }
}

fn row(app: &ApplicationPage, version: &VersionView, jobs: &[Job]) -> Markup {
    let tone = match (version.is_current, version.state) {
        (true, _) => Tone::Good,
        (false, _) => Tone::Off,
    };
    let label = if version.is_current {
        "current".to_owned()
    } else if let Some(weight) = app.view.weight.filter(|one| one.version == version.number) {
        format!("gets {} % of visitors", weight.percent)
    } else {
        variant_label(&version.state)
    };
    let is_its_failure = |job: &&Job| job.version == version.id && job.state == JobState::Failed;
    let failed = jobs.iter().find(is_its_failure);
    html! {
        tr {
            th scope="row" { (version.number) div .narrow .hint { (description(version)) " " (time(version.created)) } }
            td {
                (state(tone, &label))
                @if let Some(job) = failed { small { a href={ "/jobs/" (job.id) } { "Deployment failed" } } }
                @if let Some(reason) = &version.retreat { small { "Release " (version.number) " was rolled back automatically: " (reason) } }
            }
            td .wide { (description(version)) }
            td .wide { (time(version.created)) @if let Some(by) = &version.by { small { (author(by)) } } }
            td .actions { (actions(app, version)) }
        }
    }
}

fn description(version: &VersionView) -> Markup {
    html! {
        @if let Some(change) = &version.change { (folded(change)) }
        @else if let Some(repeated) = version.repeats { "Restarted with the code of release " (repeated) }
        @else if let Some(revision) = &version.revision { (revision) small { (revision.author) } }
        @else { "Deployed" }
        @for tool in &version.tools { small { (tool) @if let Some(concern) = tool.concern() { ": " strong { (concern) } } } }
    }
}

/// The actions that the state of a version allows.
fn actions(app: &ApplicationPage, version: &VersionView) -> Markup {
    if !app.may_change() || version.is_current || version.state == VersionState::New {
        return html! {};
    }
    let is_running = version.state == VersionState::Running;
    let is_older = app
        .view
        .current
        .is_some_and(|current| version.number < current);
    let (promote, question) = if is_older && !version.is_untried {
        ("Roll back to this", "Roll back to")
    } else {
        ("Switch to this", "Switch to")
    };
    let mut actions = vec![(VersionAction::Promote, promote)];
    if is_running {
        actions.push((VersionAction::Stop, "Stop"));
    } else {
        actions.push((VersionAction::Start, "Start without traffic"));
    }
    html! {
        @for (action, label) in actions {
            form method="post" action={ (app.path("/versions/")) (version.number) "/" (action) } {
                @if action == VersionAction::Promote {
                    (confirmation(&format!("{question} release {} and its settings?", version.number)))
                }
                button .quiet { (label) }
            }
        }
        @if is_running && app.view.current.is_some() {
            @let share = app.view.weight.filter(|weight| weight.version == version.number);
            form .quantity method="post" action=(app.path("/weight")) {
                input type="hidden" name="version" value=(version.number);
                input type="number" name="percent" min="1" max="99" value=(share.map_or(10, |weight| weight.percent)) aria-label="Percent of visitors" required;
                " " button .quiet { "Send % of visitors" }
            }
        }
    }
}

async fn act(
    visitor: Visitor,
    names: (ApplicationId, VersionNumber, VersionAction),
    _: NoQuery,
) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&ACT_ON_VERSION, names, &()).await?)
}

async fn rebuild(
    visitor: Visitor,
    id: ApplicationId,
    request: RebuildRequest,
) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&REBUILD, id, &request).await?)
}

async fn set_weight(
    visitor: Visitor,
    id: ApplicationId,
    weight: Weight,
) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&SET_WEIGHT, id, &weight).await?)
}
