//! The boxes at the top of the overview: the application's problems, standing advice, and background work.

use common::api::application_problems::{ApplicationProblem, ProblemKind, ProblemSeverity, RemedyAction};
use common::api::repositories::{FetchView, VIEW as REPOSITORY};
use common::api::runs::CommandOrigin;
use common::api::{NoQuery, WatchQuery, jobs, protection};
use common::forge::held::HoldCause;
use maud::{Html, html};
use node::tls::wall_clock;

use super::ApplicationPage;
use super::job::failure_box;
use crate::api_calls::Visitor;
use crate::labels::{current, time};
use crate::output::{cause, tail};
use crate::page::{EMPTY, is_blank, sentence};
use crate::pages::approvals;
use crate::pages::new_application::repository::fetch_failure;
use crate::remedies;

/// Renders all alert boxes; empty if nothing is wrong.
pub(super) async fn alerts(visitor: &Visitor, app: &ApplicationPage) -> Html {
    let (protection, problems, fetch_failure) = tokio::join!(
        visitor.best_effort(visitor.get(&protection::VIEW, app.view.id, &NoQuery {})),
        problem_boxes(visitor, app),
        fetch_alert(visitor, app),
    );
    let recipe = current(&app.view).and_then(|release| release.recipe.as_ref());

    html! {
        (problems) (fetch_failure)
        @if is_blank(&fetch_failure) { (held_commit(app)) }
        @if let Some(protection) = protection.filter(|view| view.since.is_some()) {
            (approvals::waiting(&protection.requests))
            p .hint { "This application is protected. " a href=(app.path("/protection")) { "View its points" } }
        }
        @for warning in recipe.iter().flat_map(|recipe| recipe.warnings(wall_clock())) { p .trouble { (warning) "." } }
        @for line in &app.view.routing { p .note { (sentence(line)) } }
        (background_work(app))
        @for problem in app.problems.iter().filter(|problem| problem.severity == ProblemSeverity::Advice) {
            p .hint { b { "Advice: " } (remedies::title(problem)) ". " (sentence(&problem.detail)) }
        }
    }
}

/// A note for everything that runs besides the current instances, for each instance that was killed, and for files
/// that were set aside.
fn background_work(app: &ApplicationPage) -> Html {
    let view = &app.view;
    let argument = format!("{} --workspace {}", view.name, view.workspace);

    html! {
        @for files in &view.set_aside { p .note { (sentence(&files.describe(&argument))) } }
        @for killed in &view.killed { p .note { (sentence(&killed.describe(&argument, wall_clock()))) } }
        @for worker in &view.finishing {
            p .note {
                "Instance " (worker.instance) " of " code { (worker.instance_type) } " (release " (worker.version)
                ") is finishing its work. Its grace period ends " (time(worker.deadline)) ", and then it is killed."
            }
        }
        @if let Some(warm) = view.warm {
            p .hint {
                "Release " (warm.version) " keeps running for an instant rollback, and stops " (time(warm.until)) ". "
                code { "pm set " (argument) " keep_warm=false" } " turns that off."
            }
        }
        @for command in &view.commands {
            p .hint {
                (sentence(&format!("{} is running", command.describe()))) " It started " (time(command.started)) ". "
                @match &command.origin {
                    CommandOrigin::OneOff { job } | CommandOrigin::Release { job } => {
                        a href={ "/jobs/" (job) } { "View job" }
                    },
                    CommandOrigin::Cron { .. } => { a href=(app.path("/background")) { "View crons" } },
                }
            }
        }
    }
}

/// Why the newest commit of the branch is not live, with the button that deploys the commit if that can help.
pub(super) fn held_commit(app: &ApplicationPage) -> Html {
    html! { @if let Some(held) = &app.view.held_commit { section .note {
        p { (sentence(&held.reason)) }
        @if app.may_change() { div .actions {
            @if !matches!(held.cause, HoldCause::RefusedToken | HoldCause::Renamed) {
                form method="post" action=(app.path("/repository/fetch")) { button { "Deploy latest commit" } }
            }
            a .button href=(app.path("/repository")) { "View repository" }
        } }
    } } }
}

/// Why the repository of a new application could not be deployed.
async fn fetch_alert(visitor: &Visitor, app: &ApplicationPage) -> Html {
    if !app.view.versions.is_empty() || !app.may_change() {
        return EMPTY;
    }

    let repository = visitor.get(&REPOSITORY, app.view.id, &NoQuery {}).await;
    let fetches = repository.map_or_else(|_| Vec::new(), |repository| repository.fetches);
    let failure = fetches.last().and_then(FetchView::error);

    html! {
        @if let Some(failure) = failure {
            (fetch_failure(&failure))
            p { a .button href=(app.path("/repository")) { "View repository" } }
        }
    }
}

/// A box for each problem that is not just advice, worst first.
async fn problem_boxes(visitor: &Visitor, app: &ApplicationPage) -> Html {
    let mut boxes = Vec::new();
    for problem in &app.problems {
        if problem.severity != ProblemSeverity::Advice {
            boxes.push(deployment_box(visitor, app, problem).await.unwrap_or_else(|| problem_box(app, problem)));
        }
    }
    html! { @for markup in boxes { (markup) } }
}

/// The boxes of the databases whose queries wait for a lock, for the top of the Data page.
pub(super) fn lock_boxes(app: &ApplicationPage) -> Html {
    let locks = app.problems.iter().filter(|problem| problem.kind == ProblemKind::Lock);
    html! { @for problem in locks { (problem_box(app, problem)) } }
}

fn problem_box(app: &ApplicationPage, problem: &ApplicationProblem) -> Html {
    html! {
        section .trouble {
            h2 { (remedies::title(problem)) @if let Some(at) = problem.at { " (" (time(at)) ")" } }
            (cause(&problem.output))
            @if !problem.detail.is_empty() { p { (sentence(&problem.detail)) } }
            (remedies::buttons(problem, &app.view, &app.rights))
            (tail(&problem.output))
        }
    }
}

/// The box of a failed deployment, as on the page of its job: it has the form for missing variables. None for another
/// problem, and if the job cannot be read.
async fn deployment_box(visitor: &Visitor, app: &ApplicationPage, problem: &ApplicationProblem) -> Option<Html> {
    if problem.kind != ProblemKind::FailedDeployment {
        return None;
    }
    let id = problem.remedies.iter().find_map(|remedy| match remedy.action {
        RemedyAction::ShowJob { job } => Some(job),
        _ => None,
    })?;

    let view = visitor.watch(&jobs::VIEW, id, WatchQuery::at_once()).await.ok()??;
    let more_buttons = html! {
        a .button href={ "/jobs/" (id) } { "View deployment" }
        @if let Some(current) = app.view.current {
            button type="button" data-dismiss=(id) hidden { "Keep release " (current) " running" }
        }
    };

    Some(failure_box(app, (&view.job, view.job.failure.as_ref()?), &view.story.findings, &more_buttons))
}
