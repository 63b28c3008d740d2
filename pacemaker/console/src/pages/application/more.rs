//! Rare actions: stop, deploy to another workspace, delete the application.

use crate::page::review::always_reviewed;
use std::sync::Arc;

use axum::Router;
use common::api::applications::{COPY, DELETE};
use common::api::repositories::DISCONNECT;
use common::api::{CopyRequest, NoQuery, definitions, workspaces};
use common::id::{ApplicationId, WorkspaceStub};
use common::rights::UserRole;
use common::workspace::Workspace;
use http::StatusCode;
use maud::{Html, html};
use serde::Deserialize;

use super::{ApplicationPage, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::field;
use crate::page::{FormResponse, Page, form, page, redirect};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/more", page(show))
        .route("/apps/{application}/stop", form(stop))
        .route("/apps/{application}/start", form(start))
        .route("/apps/{application}/copy", form(copy))
        .route("/apps/{application}/publish", form(publish))
        .route("/apps/{application}/delete", form(delete))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let (app, workspaces) =
        tokio::join!(ApplicationPage::of(&visitor, id), visitor.get(&workspaces::LIST, (), &NoQuery {}));
    let app = app?;
    let workspaces = workspaces?;
    if !app.may_change() {
        let reason = html! { p .empty { "Only developers can publish this application." } };
        return Ok(app.page("/more").fixed(reason));
    }

    let name = &app.view.name;
    let mut targets = app.rights.workspaces_with(UserRole::Developer, &workspaces);
    targets.retain(|workspace| workspace.stub != app.view.workspace);
    let services: Vec<String> = app
        .view
        .services
        .iter()
        .filter(|service| service.belongs_to.is_none())
        .map(|service| service.name.to_string())
        .collect();

    Ok(app.page("/more").fixed(html! {
        @if app.view.current.is_some() && !targets.is_empty() { (other_workspaces(&app, &targets)) }
        @if app.may(UserRole::Operator) {
            section .card {
                h2 { "Delete " (name) }
                p {
                    "This stops all releases"
                    @if !services.is_empty() { " and deletes the data of these services: " b { (services.join(", ")) } }
                    "."
                    @if !services.is_empty() { " A final backup of each database and directory is kept for a week." }
                    @if app.view.current.is_none() {
                        " You cannot undo this."
                    } @else {
                        " Unless it is a preview, operators can bring it back within a week, on the page of \
                         its workspace."
                    }
                }
                form .inline method="post" action=(app.path("/delete")) {
                    label {
                        "Type its name"
                        input name="name" autocomplete="off" autocapitalize="none" spellcheck="false" required;
                    }
                    button .danger { "Delete " (name) }
                }
            }
        }
    }))
}

fn other_workspaces(app: &ApplicationPage, targets: &[&Workspace]) -> Html {
    let choice = |label| {
        html! {
            select name="workspace" aria-label=(label) {
                @for workspace in targets { option value=(workspace.stub) { (workspace.name) } }
            }
        }
    };

    html! {
        section .card {
            h2 { "Deploy to another workspace" }
            p .hint { "Deploys the current release with the settings of the application in that workspace." }
            form .inline method="post" action=(app.path("/copy")) { (choice("Workspace")) button { "Deploy" } }
            p .hint {
                "Publishing also copies the settings that are missing there. If you include the data, it replaces the \
                 data there, which is kept for a week. Requests wait during that copy, and workers and crons then \
                 stop here."
            }
            form .inline method="post" action=(app.path("/publish")) {
                (always_reviewed("Publish the application?"))
                (choice("Workspace to publish in"))
                (field("Replace the data there, and move the domains", "with_data").checkbox())
                button { "Publish" }
            }
        }
    }
}

async fn stop(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&definitions::STOP, id, &()).await?)
}

async fn start(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&definitions::START, id, &()).await?)
}

async fn copy(visitor: Visitor, id: ApplicationId, request: CopyRequest) -> PageResult<FormResponse> {
    let request = CopyRequest { confirms: visitor.consent.comparison(), ..request };
    redirect_to_job(&visitor.change(&COPY, id, &request).await?)
}

#[derive(Deserialize)]
struct PublishForm {
    workspace: WorkspaceStub,
    with_data: Option<String>,
}

async fn publish(visitor: Visitor, id: ApplicationId, form: PublishForm) -> PageResult<FormResponse> {
    let PublishForm { workspace, with_data } = form;
    if with_data.as_deref() != Some("yes") {
        return copy(visitor, id, CopyRequest { workspace, with_settings: true, confirms: None }).await;
    }

    let request = definitions::PublishRequest { workspace, with_data: true };
    redirect_to_job(&visitor.change(&definitions::PUBLISH, id, &request).await?)
}

#[derive(Deserialize)]
struct DeleteForm {
    name: String,
}

async fn delete(visitor: Visitor, id: ApplicationId, form: DeleteForm) -> PageResult<FormResponse> {
    let app = ApplicationPage::of(&visitor, id).await?;
    if !form.name.trim().eq_ignore_ascii_case(&app.view.name) {
        return Err(Refusal::new(
            StatusCode::CONFLICT,
            "Nothing was deleted.",
            format!("You did not type the name of the application, `{}`.", app.view.name),
        ));
    }

    if app.view.versions.is_empty() {
        // The application was never deployed, so disconnecting its repository deletes it.
        visitor.change(&DISCONNECT, id, &()).await?;
        return redirect("/");
    }

    redirect_to_job(&visitor.change(&DELETE, id, &()).await?)
}
