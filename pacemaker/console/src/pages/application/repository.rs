//! The repository that an application is deployed from.

use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::applications::VIEW as APPLICATION;
use common::api::repositories::{DISCONNECT, FETCH, MAIN_BRANCH, RepositoryView, VIEW};
use common::id::ApplicationId;
use maud::{Markup, html};

use super::ApplicationPage;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::labels::{Tone, state, time};
use crate::page::{FormResponse, Page, ask, form, go, page, sentence};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/repository", page(show))
        .route("/apps/{application}/repository/fetch", form(fetch))
        .route(
            "/apps/{application}/repository/disconnect",
            form(disconnect),
        )
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let (shown, repository) = tokio::join!(
        ApplicationPage::of(&visitor, id),
        visitor.get(&VIEW, id, &NoQuery {})
    );
    let shown = shown?;
    let page = shown.page("/repository");
    match repository {
        Ok(repository) => Ok(page.live("repository", connected(&shown, &repository))),
        // The application exists; otherwise, loading it would have failed.
        Err(refusal) if refusal.is_missing() || refusal.0.status == 422 => Ok(page.live(
            "repository",
            html! {
                p .empty { "No repository yet: this application is deployed with " code { "pm deploy" } " or " code { "git push" } ". "
                    a href="/new" { "Connect a repository" } " with the same application name and workspace to deploy from it." }
            },
        )),
        Err(refusal) => Err(refusal),
    }
}

fn connected(shown: &ApplicationPage, repository: &RepositoryView) -> Markup {
    html! {
        dl .facts {
            dt { "URL" } dd { code { (repository.url) } }
            dt { "Branch" } dd { (repository.branch.as_deref().unwrap_or("main branch")) }
            dt { "Previews" } dd { @if repository.has_previews { "For each pull request" } @else { "Off" } }
            dt { "Webhook" } dd { code data-copy { (repository.hook) } }
        }
        div .actions {
            form method="post" action=(shown.path("/repository/fetch")) { button .main { "Deploy latest commit" } }
            a .button href={ "/new?" (again(shown, repository)) } { "Edit" }
            form method="post" action=(shown.path("/repository/disconnect")) {
                (ask("Disconnect the repository? The application keeps running, but new commits are not deployed."))
                button { "Disconnect" }
            }
        }
        @for source in &repository.waiting {
            p { (state(Tone::Busy, "Fetching…")) " "
                @if source != MAIN_BRANCH { (source) }
                @if let Some(job) = shown.view.job { " " a href={ "/jobs/" (job) } { "View progress" } } }
        }
        @if !repository.fetches.is_empty() {
            h2 { "Recent commits" }
            table .rows { tbody { @for fetch in repository.fetches.iter().rev() {
                tr {
                    th scope="row" {
                        @match &fetch.fetched.revision { Some(revision) => (revision), None => (fetch.source) }
                    }
                    td {
                        @match (&fetch.failure, fetch.fetched.version) {
                            (Some(failure), _) => { (state(Tone::Bad, "failed")) small { (sentence(failure)) } }
                            (None, Some(version)) => (state(Tone::Good, &format!("version {version}"))),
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
fn again(shown: &ApplicationPage, repository: &RepositoryView) -> String {
    let query = [
        ("application", shown.view.name.as_str()),
        ("workspace", shown.view.workspace.as_str()),
        ("url", repository.url.as_str()),
        ("branch", repository.branch.as_deref().unwrap_or_default()),
    ];
    serde_urlencoded::to_string(query).unwrap_or_default()
}

async fn fetch(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&FETCH, id, &()).await?;
    go(format!("/apps/{id}/repository"))
}

async fn disconnect(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&DISCONNECT, id, &()).await?;
    // An application that was never deployed is deleted with its repository.
    match visitor.get(&APPLICATION, id, &NoQuery {}).await {
        Err(refusal) if refusal.is_missing() => go("/"),
        Ok(_) | Err(_) => go(format!("/apps/{id}/repository")),
    }
}
