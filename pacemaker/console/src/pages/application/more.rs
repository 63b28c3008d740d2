//! Rare actions: stop, deploy to another workspace, delete the application.

use crate::page::review::always_reviewed;
use std::sync::Arc;

use axum::Router;
use common::api::applications::{COPY, DELETE, LIST};
use common::api::documents::{APPLY, ApplicationDocument, ApplyRequest, Document, EXPORT};
use common::api::repositories::DISCONNECT;
use common::api::{ApplicationFilter, ApplicationView, CopyRequest, NoQuery, definitions, services, workspaces};
use common::id::{ApplicationId, ApplicationName, WorkspaceStub};
use common::rights::UserRole;
use common::workspace::Workspace;
use http::StatusCode;
use maud::{Html, html};
use serde::Deserialize;

use super::{ApplicationPage, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::{field, parse};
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
        return Ok(app.page("/more").part(reason));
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

    Ok(app.page("/more").part(html! {
        @if app.view.current.is_none() {
            p .empty { "There is no current release to publish." }
        } @else if targets.is_empty() {
            p .empty { "To publish this application, you need the role developer in a second workspace." }
        } @else {
            (other_workspaces(&app, &targets))
        }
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
        } @else {
            p .hint { "Only operators can delete an application." }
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
        delete_undeployed(&visitor, &app.view).await?;
        return redirect("/");
    }

    redirect_to_job(&visitor.change(&DELETE, id, &()).await?)
}

/// Deletes an application without a release, which disappears together with the last thing that it has.
async fn delete_undeployed(visitor: &Visitor, view: &ApplicationView) -> PageResult<()> {
    let id = view.id;
    let name = parse::<ApplicationName>(&view.name)?;
    let filter = ApplicationFilter { workspace: Some(view.workspace.clone()), name: Some(view.name.clone()) };
    let remaining = async || -> PageResult<Option<ApplicationDocument>> {
        let Some(listed) = visitor.get(&LIST, (), &filter).await?.into_iter().find(|listed| listed.id == id) else {
            return Ok(None);
        };
        if !listed.versions.is_empty() {
            let reason = "It has got its first release in the meantime. Look at it before you delete it again.";
            return Err(Refusal::new(StatusCode::CONFLICT, "The application was not deleted.", reason));
        }
        Ok(visitor.get(&EXPORT, (), &filter).await?.applications.into_values().next())
    };

    // The repository goes first, because a push would deploy it.
    if remaining().await?.is_some_and(|definition| definition.repository.is_some()) {
        visitor.change(&DISCONNECT, id, &()).await?;
    }
    for service in remaining().await?.unwrap_or_default().services.into_keys() {
        remaining().await?;
        visitor.change(&services::REMOVE, (id, service), &()).await?;
    }
    if remaining().await?.is_some() {
        let document = Document { applications: [(name, ApplicationDocument::default())].into() };
        visitor.change(&APPLY, (), &ApplyRequest { workspace: view.workspace.clone(), document, prune: true }).await?;
    }

    if remaining().await?.is_some() {
        let reason = "Its services are still being deleted. Try again in a moment.";
        return Err(Refusal::new(StatusCode::CONFLICT, "The application is not deleted yet.", reason));
    }
    Ok(())
}
