//! The boxes at the top of the overview: a failed deployment, the problems of the current version, and background
//! work.

use super::job::failure_box;
use crate::page::review::always_reviewed;
use common::api::repositories::{FetchView, VIEW as REPOSITORY};
use common::api::runs::CommandOrigin;
use common::api::why::EXPLAIN;
use common::api::{ApplicationView, InstanceTypeView, InstanceView, NoQuery, ReasonQuery, WatchQuery, protection};
use common::forge::held::HoldCause;
use common::instance::InstanceState;
use common::job::Job;
use maud::{Markup, html};
use node::tls::wall_clock;

use super::ApplicationPage;
use crate::api_calls::Visitor;
use crate::labels::{Status, Tone, app_status, current, has_crashed, pluralize, time};
use crate::output::{cause, tail};
use crate::page::{EMPTY, advice, sentence};
use crate::pages::approvals;
use crate::pages::jobs::failed_deployment;
use crate::pages::new_application::repository::fetch_failure;

/// Renders all alert boxes; empty if nothing is wrong. `jobs` are the application's jobs, newest first.
pub(super) async fn alerts(visitor: &Visitor, app: &ApplicationPage, jobs: &[Job]) -> Markup {
    let (protection, problems, fetch_failure, deploy_failure) = tokio::join!(
        visitor.best_effort(visitor.get(&protection::VIEW, app.view.id, &NoQuery {})),
        problems(visitor, app),
        fetch_alert(visitor, app),
        deploy_alert(visitor, app, jobs)
    );
    let recipe = current(&app.view).and_then(|release| release.recipe.as_ref());

    html! {
        (problems) (fetch_failure) (deploy_failure)
        @if fetch_failure.0.is_empty() { (held_commit(app)) }
        @if let Some(protection) = protection.filter(|view| view.since.is_some()) {
            (approvals::waiting(&protection.requests))
            p .hint { "This application is protected. " a href=(app.path("/protection")) { "View its points" } }
        }
        @for warning in recipe.iter().flat_map(|recipe| recipe.warnings(wall_clock())) { p .trouble { (warning) "." } }
        @for line in &app.view.routing { p .note { (advice(line, Some(app.view.id))) } }
        (background_work(app))
    }
}

/// A note for everything that runs besides the current instances, and for each instance that was killed.
fn background_work(app: &ApplicationPage) -> Markup {
    let view = &app.view;
    let argument = format!("{} --workspace {}", view.name, view.workspace);

    html! {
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
                    CommandOrigin::Cron { .. } => { a href=(app.path("/crons")) { "View crons" } },
                }
            }
        }
    }
}

/// Why the newest commit of the branch is not live, with the button that deploys the commit if that can help.
pub(super) fn held_commit(app: &ApplicationPage) -> Markup {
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
async fn fetch_alert(visitor: &Visitor, app: &ApplicationPage) -> Markup {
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

/// The failure of the newest release, if it has never been current.
async fn deploy_alert(visitor: &Visitor, app: &ApplicationPage, jobs: &[Job]) -> Markup {
    let Some((job, failure)) = failed_deployment(&app.view, jobs) else {
        return EMPTY;
    };

    let view = visitor.watch(&common::api::jobs::VIEW, job.id, WatchQuery::at_once()).await;
    let findings = view.ok().flatten().map(|view| view.story.findings).unwrap_or_default();
    let more_buttons = html! {
        a .button href={ "/jobs/" (job.id) } { "View deployment" }
        @if let Some(current) = app.view.current {
            button type="button" data-dismiss=(job.id) hidden { "Keep release " (current) " running" }
        }
    };

    failure_box(app, (job, failure), &findings, &more_buttons)
}

/// The problem of an instance.
fn fault(instance: &InstanceView) -> Option<String> {
    if instance.is_overloaded {
        Some("it is too slow for its load: scale it".to_owned())
    } else if instance.state == InstanceState::Lost {
        Some(format!("its node, {}, is down", instance.node))
    } else if let Some(node) = instance.unreachable_from.first() {
        Some(format!("the router of node {node} cannot connect to it"))
    } else {
        let failure = instance.failure.as_ref().map(|failure| &failure.message);
        let crashed = has_crashed(instance).then(|| "it has crashed".to_owned());
        instance.unready.as_ref().or(failure).cloned().or(crashed)
    }
}

/// The number of instances of a type that have no node yet.
fn count_unplaced(instance_type: &InstanceTypeView) -> usize {
    let wanted = usize::try_from(instance_type.quantity).unwrap_or(usize::MAX);
    wanted.saturating_sub(instance_type.instances.len())
}

/// The current problems, most direct cause first.
fn causes(view: &ApplicationView) -> Vec<Markup> {
    let types = current(view).map_or(&[][..], |version| &version.instance_types);
    let instances = types
        .iter()
        .flat_map(|instance_type| instance_type.instances.iter().map(move |instance| (instance_type, instance)));
    let failed = instances.filter_map(|(instance_type, instance)| {
        let reason = fault(instance)?;
        let restarts = usize::try_from(instance.restarts).unwrap_or(usize::MAX);
        Some(html! {
            (instance_type.name) "." (instance.id) ": " (sentence(&reason))
            @if restarts > 0 { " Restarted " (pluralize(restarts, "time")) "." }
        })
    });
    let unplaced = types.iter().filter_map(|instance_type| {
        let count = count_unplaced(instance_type);
        (count > 0).then(|| html! { (instance_type.name) ": no node yet for " (pluralize(count, "instance")) "." })
    });

    let crons = view.failing_crons.iter().map(|cron| {
        let failures = usize::try_from(cron.failures).unwrap_or(usize::MAX);
        html! {
            "The cron " code { (cron.cron) } " has failed " (pluralize(failures, "time")) " in a row: "
            (sentence(&cron.outcome))
        }
    });
    let backups = view.failing_backups.iter().map(|backup| {
        html! {
            "The last backup of " code { (backup.service) }
            @match &backup.failure {
                Some(reason) => { " failed " (time(backup.at)) ": " (sentence(reason)) },
                None => { " was made " (time(backup.at)) ", and the next one is overdue." },
            }
        }
    });
    let missing_data = view.services.iter().filter_map(|service| {
        let reason = service.missing.as_ref()?;
        Some(html! { "The data of " code { (service.name) } " is missing: " (sentence(reason)) })
    });

    missing_data.chain(failed).chain(unplaced).chain(crons).chain(backups).collect()
}

/// The problems of the current version. A rollback is offered only if its processes fail, because it cures nothing
/// else.
async fn problems(visitor: &Visitor, app: &ApplicationPage) -> Markup {
    let view = &app.view;
    let Status { tone, label } = app_status(view);
    if view.current.is_none() || !matches!(tone, Tone::Bad | Tone::Odd) {
        return EMPTY;
    }

    let query = ReasonQuery { application: Some(view.id), ..ReasonQuery::default() };
    let causes = causes(view);
    // The explanation is long. It only adds something if the cause is unknown, or no node takes an instance.
    let has_unplaced = current(view)
        .into_iter()
        .flat_map(|version| &version.instance_types)
        .any(|instance_type| count_unplaced(instance_type) > 0);
    let explanation =
        if causes.is_empty() || has_unplaced { visitor.get(&EXPLAIN, (), &query).await.ok() } else { None };

    let crashed: Vec<_> = current(view)
        .into_iter()
        .flat_map(|version| &version.instance_types)
        .flat_map(|instance_type| &instance_type.instances)
        .filter(|instance| has_crashed(instance))
        .collect();
    let failure = crashed.iter().find_map(|instance| instance.failure.as_ref());
    let previous = view
        .versions
        .iter()
        .find(|version| Some(version.number) == view.previous && version.auto_rollback_reason.is_none());
    let offers_rollback = app.may_change() && !crashed.is_empty() && view.weight.is_none();
    let rollback = if offers_rollback { previous } else { None };

    html! {
        section .trouble {
            h2 { (view.name) ": " (label) }
            @if let Some(failure) = failure { (cause(&failure.output_tail)) }
            @if let Some(condition) = view.condition.as_ref().filter(|condition| !condition.reason.is_empty()) {
                p { (advice(&condition.reason, Some(view.id))) }
            }
            ul { @for cause in &causes { li { (cause) } } }
            div .actions {
                a .button href=(app.path("/logs")) { "View logs" }
                @if !view.failing_crons.is_empty() { a .button href=(app.path("/crons")) { "View crons" } }
                @if !view.failing_backups.is_empty() { a .button href=(app.path("/data")) { "View data" } }
                @if let Some(previous) = rollback {
                    form method="post" action=(app.path("/rollback")) {
                        (always_reviewed(&format!("Roll back to release {}?", previous.number)))
                        button .main { "Roll back to release " (previous.number) }
                    }
                }
            }
            @if let Some(failure) = failure { (tail(&failure.output_tail)) }
            @if let Some(explanation) = explanation {
                details .below {
                    summary { "Details" }
                    ul { @for line in &explanation.lines { li { (advice(line, Some(view.id))) } } }
                }
            }
        }
    }
}
