//! The repository that an application is deployed from.

use std::sync::Arc;

use axum::Router;
use common::api::applications::VIEW as APPLICATION;
use common::api::repositories::{CONNECT, ConnectRepository, DISCONNECT, FETCH, MAIN_BRANCH, RepositoryView, VIEW};
use common::api::{JobFilter, NoQuery, jobs};
use common::id::{ApplicationId, ApplicationName, JobId, VersionNumber};
use common::repository::ProjectFolder;
use maud::{Html, html};
use serde::Deserialize;

use super::{ApplicationPage, previews};
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::{field, fields_form};
use crate::labels::{Tone, state, time};
use crate::page::{FormResponse, Page, confirmation, form, page, redirect};
use crate::pages::entry::random_error;
use crate::pages::new_application::repository::{credential_fields, fetch_failure, renew};
use crate::{Console, session};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/repository", page(show))
        .route("/apps/{application}/previews", form(previews::change))
        .route("/apps/{application}/previews/fetch", form(previews::fetch))
        .route("/apps/{application}/repository/fetch", form(fetch))
        .route("/apps/{application}/repository/credentials", form(renew))
        .route("/apps/{application}/repository/rehearsals", form(set_rehearsals))
        .route("/apps/{application}/repository/secret", form(new_secret))
        .route("/apps/{application}/repository/disconnect", form(disconnect))
}

#[derive(Clone, Debug, Default, Deserialize)]
struct FollowQuery {
    /// The page moves on to the deployment of the first version after this one.
    after: Option<VersionNumber>,
}

/// The job that deploys a version after the given version, once that job exists.
async fn find_deployment_job(visitor: &Visitor, id: ApplicationId, after: Option<VersionNumber>) -> Option<JobId> {
    let after = after?;
    let filter = JobFilter::newest(id, 1);
    let job = visitor.get(&jobs::LIST, (), &filter).await.ok()?.pop()?;
    (job.version_number > after).then_some(job.id)
}

async fn show(visitor: Visitor, id: ApplicationId, query: FollowQuery) -> PageResult<Page> {
    let (app, repository) = tokio::join!(ApplicationPage::of(&visitor, id), visitor.get(&VIEW, id, &NoQuery {}));
    let app = app?;

    let job = find_deployment_job(&visitor, id, query.after).await;
    let job_link = html! {
        @if let Some(job) = job { p { a .button .main href={ "/jobs/" (job) } data-go { "View deployment" } } }
    };
    let page = app.page("/repository").live("next", job_link);

    match repository {
        Ok(repository) => {
            let page = page.live("repository", connected(&app, &repository)).part(html! {
                details .folded { summary { "Rehearse each push" } (rehearsal_form(&app, &repository)) }
                details .folded {
                    summary { "Renew the credentials" }
                    form method="post" action=(app.path("/repository/credentials")) {
                        (credential_fields())
                        div .actions { button { "Save credentials" } }
                    }
                }
            });
            match &repository.previews {
                Some(view) => previews::add(page, &visitor, &app, view).await,
                None => Ok(page),
            }
        }
        // The repository is missing, not the application: otherwise, loading the application would have failed.
        Err(refusal) if refusal.is_missing() || refusal.0.status == 422 => {
            Ok(page.live("repository", not_connected(&app)))
        }
        Err(refusal) => Err(refusal),
    }
}

fn not_connected(app: &ApplicationPage) -> Html {
    let view = &app.view;
    html! {
        div .empty {
            (crate::icons::icon("gitea"))
            h2 { "No repository is connected" }
            p { "Each push to it can deploy this application." }
            a .button .main .below
                href={ "/new/repository?update=yes&application=" (view.name) "&workspace=" (view.workspace) } {
                "Connect a repository"
            }
        }
    }
}

fn connected(app: &ApplicationPage, repository: &RepositoryView) -> Html {
    html! {
        @if let Some(held) = &app.view.held_commit {
            p .note { b { "The newest commit is not live. " } (crate::labels::capitalized(&held.reason)) }
        }
        dl .facts {
            dt { "URL" } dd { code { (repository.url) } }
            dt { "Branch" } dd { (repository.branch.as_deref().unwrap_or("main branch")) }
            dt { "Previews" } dd { @if repository.has_previews { "For each pull request" } @else { "Off" } }
            dt { "Webhook" }
            dd {
                code data-copy { (repository.hook) }
                @if let Some(forge) = repository.hook_forge { " (created at " (forge) ")" }
            }
            dt { "Polling" } dd { @if repository.polls { "Every five minutes" } @else { "Off" } }
            dt { "Checks" } dd { @if repository.waits_for_checks { "Must pass first" } @else { "Not awaited" } }
            dt { "Rehearsal" } dd {
                @if repository.requires_pass { "Must pass first" }
                @else if repository.rehearses { "Must not fail" }
                @else { "Off" }
            }
        }
        div .actions {
            form method="post" action=(app.path("/repository/fetch")) { button .main { "Deploy latest commit" } }
            a .button href={ "/new/repository?update=yes&" (prefill_query(app, repository)) } { "Edit" }
            form method="post" action=(app.path("/repository/secret")) {
                (confirmation("Create a new webhook secret? A webhook with the old secret stops working."))
                button { "New webhook secret" }
            }
            form method="post" action=(app.path("/repository/disconnect")) {
                (confirmation(
                    "Disconnect the repository? The application keeps running, but new commits are not deployed.",
                ))
                button { "Disconnect" }
            }
        }
        @for source in &repository.waiting {
            p {
                (state(Tone::Busy, "Fetching…")) " "
                @if source != MAIN_BRANCH { (source) }
                @if let Some(reason) = repository.waits_for.get(source) { " It waits for " (reason) "." }
                @if let Some(job) = app.view.job { " " a href={ "/jobs/" (job) } { "View progress" } }
            }
        }
        @if !repository.fetches.is_empty() {
            h2 { "Recent commits" }
            table .rows { tbody { @for fetch in repository.fetches.iter().rev() {
                tr {
                    th scope="row" {
                        @match &fetch.fetched.revision { Some(revision) => (revision), None => (fetch.source) }
                    }
                    td {
                        @match (&fetch.error(), fetch.fetched.version) {
                            (Some(failure), _) => {
                                (state(Tone::Bad, "failed"))
                                details .folded { summary { "Why" } (fetch_failure(failure)) }
                            }
                            (None, Some(version)) => (state(Tone::Good, &format!("release {version}"))),
                            (None, None) => (state(Tone::Good, "done")),
                        }
                    }
                    td .wide { (time(fetch.ended)) }
                }
            } } }
        }
    }
}

/// The query that fills in the form for connecting a repository.
fn prefill_query(app: &ApplicationPage, repository: &RepositoryView) -> String {
    let query = [
        ("application", app.view.name.as_str()),
        ("workspace", app.view.workspace.as_str()),
        ("url", repository.url.as_str()),
        ("branch", repository.branch.as_deref().unwrap_or_default()),
        ("directory", repository.folder.directory.as_deref().unwrap_or_default()),
        ("manifest", repository.folder.manifest.as_deref().unwrap_or_default()),
        ("previews", if repository.has_previews { "yes" } else { "" }),
    ];
    serde_urlencoded::to_string(query).unwrap_or_default()
}

async fn fetch(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    let view = visitor.get(&APPLICATION, id, &NoQuery {}).await?;
    visitor.confirm_replacement(&view).await?;

    let after = view.versions.first().map(|release| release.number).unwrap_or_default();
    visitor.change(&FETCH, id, &()).await?;
    redirect(format!("/apps/{id}/repository?after={after}"))
}

/// The request that connects a repository again, and changes nothing.
fn unchanged_connection(app: &ApplicationPage, repository: &RepositoryView) -> PageResult<ConnectRepository> {
    let name = ApplicationName::parse(&app.view.name);
    Ok(ConnectRepository {
        workspace: app.view.workspace.clone(),
        application: name.map_err(|error| Refusal::invalid("Could not change the repository.", error.to_string()))?,
        url: repository.url.clone(),
        branch: None,
        has_previews: None,
        has_public_previews: None,
        folder: ProjectFolder::default(),
        keys: None,
        hook_secret: None,
        polls: None,
        waits_for_checks: None,
        rehearses: None,
        requires_pass: None,
    })
}

/// The checkboxes for rehearsals. A browser sends only those that are checked.
#[derive(Deserialize)]
struct RehearsalForm {
    rehearses: Option<String>,
    requires_pass: Option<String>,
}

fn rehearsal_form(app: &ApplicationPage, repository: &RepositoryView) -> Html {
    let checkbox = |label, name, is_on: bool| field(label, name).value(if is_on { "yes" } else { "" }).checkbox();
    let fields = [
        checkbox("Rehearse each commit on a copy of the data", "rehearses", repository.rehearses),
        checkbox("Require a pass", "requires_pass", repository.requires_pass)
            .hint("Also holds a commit back if no page has worked in its rehearsal."),
    ];
    fields_form(&app.path("/repository/rehearsals"), "Save rehearsals", &fields)
}

async fn set_rehearsals(visitor: Visitor, id: ApplicationId, form: RehearsalForm) -> PageResult<FormResponse> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let repository = visitor.get(&VIEW, id, &NoQuery {}).await?;

    let request = ConnectRepository {
        rehearses: Some(form.rehearses.is_some()),
        requires_pass: Some(form.requires_pass.is_some()),
        ..unchanged_connection(&app, &repository)?
    };
    visitor.change(&CONNECT, (), &request).await?;
    redirect(app.path("/repository"))
}

/// Replaces the secret of the webhook, and shows it once.
async fn new_secret(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let repository = visitor.get(&VIEW, id, &NoQuery {}).await?;
    let secret = session::new_secret().map_err(|error| random_error(&error))?;

    let request = ConnectRepository { hook_secret: Some(secret.clone()), ..unchanged_connection(&app, &repository)? };
    let connected = visitor.change(&CONNECT, (), &request).await?.view;
    if connected.hook_forge.is_some() && connected.hook_failure.is_none() {
        return redirect(app.path("/repository"));
    }

    let page = app.page("/repository").part(html! {
        h2 { "Deploy every push automatically" }
        p { "Add a webhook to the repository for pushes" @if connected.has_previews { " and pull requests" }
            ", with the content type " code { "application/json" } ". Copy the secret now: you will not see it again." }
        dl .facts {
            dt { "URL" } dd { code data-copy { (repository.hook) } }
            dt { "Secret" } dd { code data-copy { (secret.reveal()) } }
        }
    });
    Ok(FormResponse::Show(Box::new(page)))
}

async fn disconnect(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&DISCONNECT, id, &()).await?;
    // An application that was never deployed is deleted with its repository.
    match visitor.get(&APPLICATION, id, &NoQuery {}).await {
        Err(refusal) if refusal.is_missing() => redirect("/"),
        Ok(_) | Err(_) => redirect(format!("/apps/{id}/repository")),
    }
}
