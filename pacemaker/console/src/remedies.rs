//! An application's problem on a page: its title, and its remedies as buttons.

use common::api::ApplicationView;
use common::api::application_problems::{ApplicationProblem, RemedyAction};
use common::diagnosis::variables_to_set;
use common::rights::UserRole;
use maud::{Html, html};

use crate::labels::capitalized;
use crate::page::review::always_reviewed;
use crate::page::{EMPTY, confirmation};
use crate::rights::Rights;

/// The summary of a problem, with its names as code.
pub(crate) fn title(problem: &ApplicationProblem) -> Html {
    let summary = capitalized(&problem.summary);
    html! {
        @for (index, part) in summary.split('`').enumerate() {
            @if index.is_multiple_of(2) { (part) } @else { code { (part) } }
        }
    }
}

/// A button for each remedy that the visitor may use. The forms are those of the application's other pages.
pub(crate) fn buttons(problem: &ApplicationProblem, view: &ApplicationView, rights: &Rights) -> Html {
    let is_allowed = |action: &RemedyAction| match action {
        RemedyAction::ShowNode { .. } | RemedyAction::ShowDisks => rights.everywhere(UserRole::Viewer),
        RemedyAction::Restart
        | RemedyAction::RollBack { .. }
        | RemedyAction::Scale { .. }
        | RemedyAction::RunCron { .. }
        | RemedyAction::BackUp { .. }
        | RemedyAction::AcceptLosses { .. }
        | RemedyAction::EndSession { .. } => rights.in_application(UserRole::Developer, view),
        _ => true,
    };
    let application_path = format!("/apps/{}", view.id);

    html! {
        div .actions {
            @for remedy in &problem.remedies {
                @if is_allowed(&remedy.action) { (button(&remedy.action, &application_path)) }
            }
            @if rights.in_application(UserRole::Developer, view) {
                @for name in variables_to_set(&problem.output) {
                    (link(&format!("{application_path}/variables?name={name}"), &format!("Set the variable {name}")))
                }
            }
        }
    }
}

fn button(action: &RemedyAction, application_path: &str) -> Html {
    let path = |rest: &str| format!("{application_path}{rest}");
    match action {
        RemedyAction::ShowLogs => link(&path("/logs"), "View logs"),
        RemedyAction::ShowInstanceLog { instance } => link(&path(&format!("/logs?instance={instance}")), "View logs"),
        RemedyAction::ShowJob { job } => link(&format!("/jobs/{job}"), "View job"),
        RemedyAction::ShowCronRun { run } => link(&path(&format!("/runs/{run}")), "View output"),
        RemedyAction::ShowService { .. } | RemedyAction::ShowLosses => link(&path("/data"), "View data"),
        RemedyAction::ShowNode { node } => link(&format!("/machines/{node}"), &format!("View node {node}")),
        RemedyAction::ShowDisks => link("/storage", "View storage"),
        RemedyAction::Restart => post(&path("/restart"), "Restart now", &EMPTY),
        RemedyAction::RollBack { release } => {
            let label = format!("Roll back to release {release}");
            post(&path(&format!("/versions/{release}/rollback")), &label, &always_reviewed(&format!("{label}?")))
        }
        RemedyAction::Scale { instance_type, quantity } => {
            let fields = html! {
                input type="hidden" name="instance_type" value=(instance_type);
                input type="hidden" name="quantity" value=(quantity);
            };
            post(&path("/scale"), &format!("Scale to {quantity} instances"), &fields)
        }
        RemedyAction::RunCron { cron } => {
            post(&path("/crons/run"), "Run again", &html! { input type="hidden" name="cron" value=(cron); })
        }
        RemedyAction::BackUp { service } => post(&path(&format!("/services/{service}/backup")), "Back up now", &EMPTY),
        RemedyAction::EndSession { service, process } => {
            let question = end_session_question(*process);
            post(&path(&format!("/services/{service}/sessions/{process}/end")), "End session", &confirmation(&question))
        }
        RemedyAction::AcceptLosses { until } => {
            let fields = html! {
                input type="hidden" name="until" value=(until.0);
                (confirmation("Accept this loss? The copy with the lost writes can then expire."))
            };
            post(&path("/losses/accept"), "Accept the loss", &fields)
        }
        RemedyAction::Other => EMPTY,
    }
}

/// The question that a visitor confirms before a session of a database is ended.
pub(crate) fn end_session_question(process: i32) -> String {
    format!("End the session of process {process}? Its query fails, and its transaction is rolled back.")
}

fn link(path: &str, label: &str) -> Html {
    html! { a .button href=(path) { (label) } }
}

fn post(path: &str, label: &str, fields: &Html) -> Html {
    html! { form method="post" action=(path) { (fields) button .main { (label) } } }
}
