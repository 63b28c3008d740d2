//! The page of a deployment or another job, wherever it came from: its steps, its log, and then its result.

use std::sync::Arc;

use axum::Router;
use common::api::changes::{self, ChangeFilter, ChangeView};
use common::api::jobs::{self, JobView};
use common::api::settings::{LIST, SettingFilter};
use common::api::{JobFilter, NoQuery, VersionState, WatchQuery};
use common::diagnosis::{Failed, diagnose, lacks_database, variables_to_set};
use common::id::{JobId, VersionNumber};
use common::job::{CLUSTER, Job, JobFailure, JobKind, JobState, StepName};
use common::plan::{PlanItem, PlanItemKind};
use http::StatusCode;
use maud::{Html, html};

use super::{ApplicationPage, rehearsal, variables};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::action;
use crate::follow::output::{self, FirstOutput};
use crate::labels::{author, current, time, wrapping};
use crate::output::{cause, tail, viewer};
use crate::page::review::{always_reviewed, effects};
use crate::page::{EMPTY, Page, Section, page, sentence};
use crate::pages::changes::describe_change;
use crate::pages::jobs::{job_state, phases, title};
use crate::pages::new_application::plan;
use crate::tails::Log;

/// The ends of the names of the settings that make up a recipe's first account, with their labels.
const ACCOUNT_SETTING_SUFFIXES: [(&str, &str); 3] = [("_USER", "User"), ("_EMAIL", "Email"), ("_PASSWORD", "Password")];

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/jobs/{job}", page(show))
}

async fn show(visitor: Visitor, id: JobId, _: NoQuery) -> PageResult<Page> {
    let filter = ChangeFilter { job: Some(id), limit: Some(1), ..ChangeFilter::default() };
    let (view, entries) =
        tokio::join!(visitor.watch(&jobs::VIEW, id, WatchQuery::at_once()), visitor.get(&changes::LIST, (), &filter));
    let entry = entries.inspect_err(|refusal| refusal.log_if_unexpected("audit log")).unwrap_or_default().pop();
    let view = match view {
        Ok(Some(view)) => view,
        Err(refusal) if !refusal.is_missing() => return Err(refusal),
        Ok(None) | Err(_) => return expired(id, entry.as_ref()),
    };
    let job = &view.job;
    let story = &view.story;

    // The job of a deletion outlives its application, so the application may be gone.
    let app = ApplicationPage::of(&visitor, job.application).await;
    let heading_without_app = match &app {
        _ if job.application == CLUSTER => "Cluster",
        Err(refusal) if !refusal.is_final() => "Could not load the application",
        Ok(_) | Err(_) => "Deleted application",
    };
    let app = app.inspect_err(|refusal| refusal.log_if_unexpected("application")).ok();
    let title = title(job, app.as_ref().map(|app| &app.view));
    let (page, result) = match &app {
        Some(app) => {
            let tab = if job.kind.is_about_data() { "/data" } else { "/deployments" };
            (app.titled_page(tab, &title), result(&visitor, app, &view).await)
        }
        None => {
            let head = html! { div .head { h1 { (heading_without_app) } } };
            (Page::new(Section::Applications, &title).live("head", head), EMPTY)
        }
    };

    // After an error, the stream tries again.
    let FirstOutput { lines, offset, .. } = output::first(&visitor, Log::Job(id)).await;
    let url = format!("/jobs/{id}/output?from={offset}");

    let heading = html! {
        div .head {
            h2 { (title) }
            (job_state(job))
            span .hint { "Started " (time(job.created)) @if let Some(by) = &job.by { " by " (author(by)) } }
            span .space {}
            @if !job.state.is_final() && app.as_ref().is_some_and(ApplicationPage::may_change) {
                @let question = "Cancel this job? What it started is undone, except for changes made by commands.";
                (action(&format!("/jobs/{id}/abort"), "Cancel it", question, &[]))
            }
        }
        @if let (JobKind::Run, Some(entry)) = (job.kind, &entry) { p { (sentence(&entry.text)) } }
    };
    let steps = html! {
        (phases(job))
        @if !job.parts.is_empty() {
            p .hint {
                "Its parts have logs of their own:"
                @for part in &job.parts { " " a href={ "/jobs/" (part) } { "job " (part) } }
            }
        }
    };
    let details = html! {
        @if !story.comparison.is_empty() { details .card { summary { "Changes" } (effects(&story.comparison)) } }
        @if !story.plan.is_empty() {
            details .card { summary { "Plan" } (plan::rows(&story.plan, None)) }
        }
    };

    Ok(page
        .live("job", heading)
        .live("result", result)
        .live("steps", steps)
        .fixed(html! { section .output { h2 { "Log of this job" } (viewer(&lines, Some(&url), "")) } })
        .live("story", details))
}

/// The page of a job of which only the entry in the audit log is left.
fn expired(id: JobId, entry: Option<&ChangeView>) -> PageResult<Page> {
    let not_found = || Refusal::new(StatusCode::NOT_FOUND, "Job not found.", "Only the most recent jobs are kept.");
    let entry = entry.ok_or_else(not_found)?;

    Ok(Page::new(Section::Applications, format!("Job {id}")).part(html! {
        div .head { h1 { "Job " (id) } }
        (describe_change(entry))
        p .hint { (entry.scope().unwrap_or_default()) ", " (time(entry.at)) " by " (author(&entry.by)) }
        p .empty { "Its steps and its log are no longer kept." }
    }))
}

/// The result or the failure; empty while the job runs.
async fn result(visitor: &Visitor, app: &ApplicationPage, view: &JobView) -> Html {
    let job = &view.job;
    if job.kind == JobKind::Rehearse
        && let Some(results) = rehearsal::results(visitor, app, job.id).await
    {
        return results;
    }

    let filter = JobFilter::newest(job.application, 2);
    let recent_jobs = visitor.get(&jobs::LIST, (), &filter).await.unwrap_or_default();
    let is_switch = matches!(job.kind, JobKind::Deploy | JobKind::Promote | JobKind::Rollback | JobKind::Start);
    let is_live = is_switch && job.state == JobState::Succeeded;
    let account = if is_live && view.story.first_steps.is_some() { account(visitor, app).await } else { EMPTY };

    html! {
        @if let Some(later) = recent_jobs.first().filter(|newest| newest.id > job.id) {
            p .hint {
                "Later: " a href={ "/jobs/" (later.id) } { (title(later, Some(&app.view))) } " " (job_state(later))
            }
        }
        @if let Some(failure) = &job.failure { (failure_box(app, (job, failure), &view.story.findings, &EMPTY)) }
        @if let [newest, earlier] = recent_jobs.as_slice() {
            @if is_live && newest.id == job.id { (retry_offer(app, earlier)) }
        }
        @if is_live && !view.urls.is_empty() {
            section .card .result {
                dl .facts {
                    dt { "Address" }
                    dd {
                        @for url in &view.urls {
                            div { a .address href=(url) rel="noreferrer" data-copy { (wrapping(url)) } }
                        }
                    }
                    (account)
                }
                @if let (Some(url), Some(_)) = (view.urls.first(), &view.story.first_steps) {
                    p { a .button .main href=(url) rel="noreferrer" { "Open " (app.view.name) } }
                }
                @if let Some(steps) = &view.story.first_steps {
                    h3 { "First steps" }
                    ol { @for step in steps.lines() { li { (sentence(step)) } } }
                }
            }
        }
        @if job.failure.is_none() { (plan::notes(&view.story.findings)) }
    }
}

/// The button that retries new code which failed just before the variables were changed. The change of the variables
/// has restarted the old code.
fn retry_offer(app: &ApplicationPage, earlier: &Job) -> Html {
    let view = &app.view;
    let number = earlier.version_number;
    let has_failed = earlier.kind == JobKind::Deploy && earlier.state == JobState::Failed;
    let is_built = view
        .versions
        .iter()
        .any(|release| release.id == earlier.version && release.is_untried && release.state != VersionState::New);
    let has_new_variables =
        current(view).is_some_and(|release| release.number > number && !release.changed_variables.is_empty());

    // A safe update is not offered again, because it would be repeated without its backup.
    html! { @if has_failed && is_built && has_new_variables && !earlier.is_safe_update() && app.may_change() {
        form .note .actions method="post" action=(app.path(&format!("/versions/{number}/promote"))) {
            "The variables are saved, but the old code still runs."
            (always_reviewed(&format!("Switch to release {number}?")))
            button .main { "Try release " (number) " again" }
        }
    } }
}

/// The rows with the answers that a recipe has made its first account from.
async fn account(visitor: &Visitor, app: &ApplicationPage) -> Html {
    let settings = visitor.get(&LIST, app.view.id, &SettingFilter::default()).await;
    let settings = settings.inspect_err(|refusal| refusal.log_if_unexpected("settings")).unwrap_or_default();
    html! {
        @for (suffix, label) in ACCOUNT_SETTING_SUFFIXES {
            @for setting in settings.iter().filter(|setting| setting.name.as_str().ends_with(suffix)) {
                dt { (label) } dd { (variables::value(app, setting)) }
            }
        }
    }
}

/// The remedy that the output of the newest release shows, and the variables to ask for.
fn remedy(app: &ApplicationPage, job: &Job, output: &str) -> Option<(String, Vec<String>)> {
    let newest = app.view.versions.first()?;
    if newest.id != job.version || !newest.is_untried || !app.may_change() {
        return None;
    }

    Some((diagnosis(app, &app.view.name, output)?, variables_to_set(output)))
}

/// The remedy that an output shows. Its commands name the application with `argument`.
fn diagnosis(app: &ApplicationPage, argument: &str, output: &str) -> Option<String> {
    let services: Vec<_> = app.view.used_services().map(|service| service.plugin).collect();
    diagnose(&Failed { application: argument, services: &services, output })
}

/// The release of a failed job, if it can be deployed again with other variables while an older release is current.
fn release_to_retry(app: &ApplicationPage, job: &Job) -> Option<VersionNumber> {
    let view = &app.view;
    // A safe update would be repeated without its backup.
    if view.current.is_none() || job.is_safe_update() {
        return None;
    }

    let release = view.versions.iter().find(|release| release.id == job.version)?;
    matches!(release.state, VersionState::Prepared | VersionState::Ready).then_some(release.number)
}

/// The error of a job, then its remedy, and then its output.
pub(super) fn failure_box(
    app: &ApplicationPage,
    (job, failure): (&Job, &JobFailure),
    findings: &[PlanItem],
    more_buttons: &Html,
) -> Html {
    let (remedy, missing_variables) = remedy(app, job, &failure.output_tail).unwrap_or_default();
    // `pm` stores the same remedy with the job, but its command may name the workspace.
    let with_workspace = format!("{} --workspace {}", app.view.name, app.view.workspace);
    let stored_remedy = diagnosis(app, &with_workspace, &failure.output_tail);
    let is_remedy =
        |item: &PlanItem| !remedy.is_empty() && (item.text == remedy || Some(&item.text) == stored_remedy.as_ref());
    let notices = findings.iter().filter(|item| item.kind == PlanItemKind::Notice && !is_remedy(item));
    let fix = usual_fix(app, job, failure);

    html! {
        section .trouble {
            h2 { (headline(job, failure)) }
            (cause(&failure.output_tail))
            @if !missing_variables.is_empty() {
                (variables::missing_form(app, &missing_variables, release_to_retry(app, job)))
            } @else if !remedy.is_empty() {
                p { (sentence(&remedy)) }
            }
            @for item in notices { p { (sentence(&item.text)) } }
            p { (sentence(&failure.message)) " " (sentence(job.describe_leftovers())) }
            div .actions {
                @if app.may_change() && missing_variables.is_empty() {
                    a .button .main href=(app.path(fix.path)) { (fix.label) }
                }
                @if let Some(instance) = failure.instance {
                    a .button href={ (app.path("/logs")) "?instance=" (instance) } { "View the program's log" }
                }
                (more_buttons)
            }
            (tail(&failure.output_tail))
        }
    }
}

/// The failure in a few words.
pub(super) fn headline(job: &Job, failure: &JobFailure) -> String {
    let headline = match failure.code.as_str() {
        "prepare_failed" => "The build failed",
        "release_failed" => "A release command failed",
        "startup_failed" | "launch_failed" => "The program could not be started",
        "exited" if job.kind != JobKind::Run => "The program exited while starting",
        "not_listening" => "The program does not listen on its port",
        "unhealthy" => "The program fails its health check",
        _ => return format!("{} failed", title(job, None)),
    };
    headline.to_owned()
}

/// A link to a page of the application.
struct Link {
    label: &'static str,
    /// The path below the application's page.
    path: &'static str,
}

/// The page for what this job has changed, which most often fixes its failure.
fn usual_fix(app: &ApplicationPage, job: &Job, failure: &JobFailure) -> Link {
    let release = app.view.versions.iter().find(|release| release.id == job.version);
    let change = release.and_then(|release| release.change.as_deref());
    let needs_database = lacks_database(&failure.output_tail);

    let (label, path) = match failure.step {
        _ if job.kind.is_about_data() => ("Open Data", "/data"),
        _ if job.kind == JobKind::Run => ("Open the terminal", "/terminal"),
        _ if needs_database => ("Open Data", "/data"),
        _ if release.is_some_and(|release| !release.changed_variables.is_empty()) => {
            ("Edit the variables", "/variables")
        }
        StepName::Services | StepName::BackUp | StepName::Restore => ("Open Data", "/data"),
        _ if change.is_some() || ["launch_failed", "not_listening", "unhealthy"].contains(&failure.code.as_str()) => {
            ("Edit the settings", "/configuration")
        }
        _ => ("Deploy a fix", "/deploy"),
    };
    Link { label, path }
}
