//! The list of applications, and the form that deploys a repository.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use common::api::applications::LIST;
use common::api::repositories::{CONNECT, ConnectRepository, FETCH};
use common::api::statistics::{APPLICATIONS, Series, StatisticsQuery};
use common::api::{ApplicationFilter, ApplicationView, CreateWorkspace, NoQuery, workspaces};
use common::id::{ApplicationId, ApplicationName, WorkspaceStub};
use common::repository::Keys;
use common::rights::UserRole;
use common::secret::Secret;
use http::StatusCode;
use maud::{Markup, html};
use serde::Deserialize;

use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::labels::{Tone, bytes, current, filled, milli, missing, standing, state, time};
use crate::page::{FormResponse, Page, Section, form, go, page};
use crate::{Console, graph, problems, session};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/", page(list))
        .route("/new", page(new).merge(form(connect)))
        .route("/workspaces", form(create_workspace))
}

/// The time that the small graphs cover, in seconds.
const GLANCE_SECONDS: u64 = 1800;

/// The largest number of applications for which the list shows figures; `pm top` has them for more.
const FIGURES_MAX: usize = 300;

async fn list(visitor: Visitor, (): (), _: NoQuery) -> PageResult<Page> {
    let filter = ApplicationFilter::default();
    let statistics = StatisticsQuery {
        last: Some(GLANCE_SECONDS),
        step: Some(60),
        ..StatisticsQuery::default()
    };
    let (views, statistics, rights, problems) = tokio::join!(
        visitor.get(&LIST, (), &filter),
        visitor.soon(visitor.get(&APPLICATIONS, (), &statistics)),
        visitor.rights(),
        problems::of(&visitor),
    );
    let (views, rights) = (views?, rights?);
    let missing = missing(statistics.as_ref().map_or(&[][..], |one| &one.silent));
    // Each change of a figure sends the whole list to every open page.
    let statistics = statistics.filter(|_| views.len() <= FIGURES_MAX);
    let series = statistics.map(|statistics| statistics.series);
    let series: BTreeMap<ApplicationId, Series> = series
        .unwrap_or_default()
        .into_iter()
        .map(|one| (one.application, one))
        .collect();
    // List managed database servers separately.
    let (servers, own): (Vec<_>, Vec<_>) = views.iter().partition(|view| view.name.contains('.'));
    let troubled = views.iter().map(|view| (view, standing(view)));
    let troubled: Vec<_> = troubled
        .filter(|(_, (tone, _))| *tone == Tone::Bad)
        .collect();
    let may_deploy = rights.in_some_workspace(UserRole::Developer);
    let page = Page::new(Section::Applications, "Applications").still(html! {
        div .head {
            h1 { "Applications" }
            input type="search" placeholder="Filter" aria-label="Filter applications" data-filter="#list";
            @if may_deploy { a .button href="/new" { "Deploy a repository" } }
        }
    });
    let page = page.live(
        "problems",
        html! { @if !problems.is_empty() {
            p .trouble { "The cluster has problems. " a href="/machines" { "View problems" } }
        } },
    );
    if views.is_empty() {
        return Ok(page.live("list", nothing_yet(may_deploy)));
    }
    let page = page.live(
        "list",
        html! {
            @if !troubled.is_empty() {
                ul .trouble { @for (view, (_, words)) in &troubled {
                    li { a href={ "/apps/" (view.id) } { (view.name) } ": " (words) }
                } }
            }
            (table(&own, &series))
            (missing)
            @if !servers.is_empty() {
                details .below { summary { "Database servers (" (servers.len()) ")" } (table(&servers, &series)) }
            }
        },
    );
    if !rights.everywhere(UserRole::Operator) {
        return Ok(page);
    }
    Ok(page.still(new_workspace()))
}

fn new_workspace() -> Markup {
    html! {
        details .below {
            summary { "New workspace" }
            form .inline method="post" action="/workspaces" {
                label { "Name" input name="name" placeholder="Production" required; }
                label { "Short name for hostnames" input name="stub" placeholder="live" autocapitalize="none" required; }
                button { "Create" }
            }
        }
    }
}

#[derive(Deserialize)]
struct NewWorkspace {
    name: String,
    stub: String,
}

async fn create_workspace(visitor: Visitor, (): (), new: NewWorkspace) -> PageResult<FormResponse> {
    let stub = WorkspaceStub::parse(new.stub.trim()).map_err(|error| {
        Refusal::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "This short name cannot be part of a hostname.",
            error.to_string(),
        )
    })?;
    let request = CreateWorkspace {
        name: new.name.trim().to_owned(),
        stub,
        tags: BTreeMap::new(),
    };
    visitor.change(&workspaces::CREATE, (), &request).await?;
    go("/")
}

fn table(views: &[&ApplicationView], series: &BTreeMap<ApplicationId, Series>) -> Markup {
    let first = views.first().map(|view| &view.workspace);
    let has_workspaces = views.iter().any(|view| Some(&view.workspace) != first);
    html! {
        table .rows {
            thead { tr {
                th { "Application" } th { "State" } th .wide { "Requests" } th .wide { "Memory" } th .wide { "Version" }
            } }
            tbody {
                @for view in views {
                    @let (tone, words) = standing(view);
                    tr data-text={ (view.name) " " (view.workspace) } {
                        th scope="row" {
                            a .row href={ "/apps/" (view.id) } { (view.name) }
                            @if has_workspaces { small { (view.workspace) } }
                        }
                        td { (state(tone, &words)) }
                        td .wide { (requests(series.get(&view.id))) }
                        td .wide { (memory(series.get(&view.id))) }
                        td .wide { (version(view)) }
                    }
                }
            }
        }
    }
}

fn requests(series: Option<&Series>) -> Markup {
    let Some(Series { points, .. }) = series else {
        return html! { "–" };
    };
    let values = points.iter().map(|point| Some(point.requests)).collect();
    let newest = points.last().map_or(0, |point| point.requests);
    html! {
        (graph::spark(values, "Requests in the last half hour"))
        span .figure { (milli(newest * 1000 / 60)) "/s" }
    }
}

fn memory(series: Option<&Series>) -> Markup {
    let newest = series.and_then(|series| series.points.last());
    let memory = newest.map_or(0, |point| point.memory);
    html! { @if memory > 0 { (bytes(memory)) } @else { "–" } }
}

fn version(view: &ApplicationView) -> Markup {
    let Some(version) = current(view) else {
        return html! { "–" };
    };
    html! {
        (version.number) ", " (time(version.created))
        @if let Some(revision) = &version.revision { small { (revision) } }
    }
}

fn nothing_yet(may_deploy: bool) -> Markup {
    html! {
        div .empty {
            @if may_deploy {
                h2 { "Deploy your first application" }
                p { "Run this in your project's directory:" }
                pre { "pm deploy" }
                p { "Or " a href="/new" { "deploy a repository" } " from here." }
            } @else {
                p { "You do not have access to any applications yet. An administrator can grant it under " b { "Users" } "." }
            }
        }
    }
}

/// Initial values of the form.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct NewApplicationForm {
    application: String,
    workspace: String,
    url: String,
    branch: String,
}

async fn new(visitor: Visitor, (): (), known: NewApplicationForm) -> PageResult<Page> {
    let (workspaces, rights) = tokio::join!(
        visitor.get(&workspaces::LIST, (), &NoQuery {}),
        visitor.rights(),
    );
    let workspaces = workspaces?;
    let workspaces = rights?.among(UserRole::Developer, &workspaces);
    Ok(Page::new(Section::Applications, "Deploy a repository").still(html! {
        h1 { "Deploy a repository" }
        p { "The cluster fetches the repository, works out how to build the application, and runs it. "
            "To deploy every push automatically, add the webhook that the next page shows." }
        form .fields method="post" action="/new" {
            label { "Repository URL" input name="url" value=(known.url) placeholder="https://github.com/you/shop.git" required autofocus; }
            label { "Application name" input name="application" value=(known.application) placeholder="shop" autocapitalize="none" required; }
            label { "Workspace"
                select name="workspace" {
                    @for workspace in &workspaces {
                        option value=(workspace.stub) selected[workspace.stub.as_str() == known.workspace] { (workspace.name) }
                    }
                }
            }
            label { "Branch" input name="branch" value=(known.branch) placeholder="main branch" autocapitalize="none"; }
            details {
                summary { "Private repository" }
                p .hint { "For HTTPS, enter a username and a token or password. For SSH, enter a private key and the host's line from known_hosts." }
                label { "Username" input name="user" autocomplete="off"; }
                label { "Token or password" input type="password" name="password" autocomplete="off"; }
                label { "Private key" textarea name="private_key" rows="3" autocomplete="off" spellcheck="false" {} }
                label { "Host key" input name="known_hosts" autocomplete="off"; }
            }
            label .check { input type="checkbox" name="previews" value="yes"; "Create a preview for each pull request" }
            button .main { "Deploy" }
        }
    }))
}

#[derive(Deserialize)]
struct NewRepository {
    url: String,
    application: String,
    workspace: WorkspaceStub,
    branch: String,
    user: String,
    password: String,
    private_key: String,
    known_hosts: String,
    #[serde(default)]
    previews: Option<String>,
}

async fn connect(visitor: Visitor, (): (), new: NewRepository) -> PageResult<FormResponse> {
    let text = |text: &str| filled(text).map(str::to_owned);
    let secret = |text: &str| filled(text).map(|text| Secret::new(text.to_owned()));
    let application = ApplicationName::parse(new.application.trim()).map_err(|error| {
        Refusal::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "This is not a valid application name.",
            error.to_string(),
        )
    })?;
    let keys = Keys {
        user: text(&new.user),
        password: secret(&new.password),
        // A key must end with a line break, which forms remove.
        private_key: filled(&new.private_key)
            .map(|key| Secret::new(format!("{}\n", key.replace("\r\n", "\n")))),
        known_hosts: text(&new.known_hosts),
    };
    let hook = session::new_secret().ok();
    let request = ConnectRepository {
        workspace: new.workspace,
        application,
        url: new.url.trim().to_owned(),
        branch: text(&new.branch),
        has_previews: new.previews.is_some(),
        keys: (keys != Keys::default()).then_some(keys),
        hook_secret: hook.clone(),
    };
    let repository = visitor.change(&CONNECT, (), &request).await?;
    let id = repository.application;
    visitor.change(&FETCH, id, &()).await?;
    let secret = hook.as_ref().map_or("", Secret::reveal);
    let page = Page::new(Section::Applications, "Fetching the repository").still(html! {
        h1 { "Fetching " (request.application) "…" }
        p { a .button .main href={ "/apps/" (id) "/repository" } { "View progress" } }
        h2 { "Deploy every push automatically" }
        p { "Add a webhook to the repository for pushes" @if request.has_previews { " and pull requests" }
            ", with the content type " code { "application/json" } ". Copy the secret now: you will not see it again." }
        dl .facts {
            dt { "URL" } dd { code data-copy { (repository.hook) } }
            dt { "Secret" } dd { code data-copy { (secret) } }
        }
    });
    Ok(FormResponse::Show(Box::new(page)))
}
