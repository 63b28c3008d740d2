//! The form that deploys a repository. It leads to the deployment, or back to itself with the reason for a failure.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use common::api::applications::{LIST, VIEW as APPLICATION};
use common::api::repositories::{CONNECT, ConnectRepository, DISCONNECT, FETCH, VIEW};
use common::api::{ApplicationFilter, ApplicationView, NoQuery, workspaces};
use common::id::{ApplicationId, ApplicationName, VersionNumber, WorkspaceStub};
use common::repository::Keys;
use common::rights::UserRole;
use common::secret::Secret;
use maud::{Markup, html};
use serde::Deserialize;
use tokio::time::timeout;

use super::entry::random_error;
use super::new_application::{needs_fields, needs_steps};
use crate::api_calls::{PageResult, Visitor};
use crate::commands::collect;
use crate::labels::{capitalized, non_empty};
use crate::page::{FormResponse, Page, field_error, form, page, redirect};
use crate::{Console, session};

/// The form's timeout for a fetch. A wrong address fails sooner; a large repository is followed on its own page.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/new", page(show).merge(form(connect)))
}

/// The fields of the form. A query can fill in those that are not secret.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct RepositoryForm {
    url: String,
    application: String,
    workspace: String,
    branch: String,
    directory: String,
    manifest: String,
    user: String,
    password: String,
    private_key: String,
    known_hosts: String,
    previews: String,
    database: String,
    variables: String,
}

impl RepositoryForm {
    fn keys(&self) -> Option<Keys> {
        let text = |text: &str| non_empty(text).map(str::to_owned);
        let keys = Keys {
            user: text(&self.user),
            password: text(&self.password).map(Secret::new),
            // A key must end with a line break, which forms remove.
            private_key: non_empty(&self.private_key)
                .map(|key| Secret::new(format!("{}\n", key.replace("\r\n", "\n")))),
            known_hosts: text(&self.known_hosts),
        };
        (keys != Keys::default()).then_some(keys)
    }
}

/// The name of a field, and why its value was not accepted.
type FieldError<'a> = (&'static str, &'a str);

async fn show(visitor: Visitor, (): (), values: RepositoryForm) -> PageResult<Page> {
    form_page(&visitor, &values, None).await
}

async fn form_page(
    visitor: &Visitor,
    values: &RepositoryForm,
    error: Option<FieldError<'_>>,
) -> PageResult<Page> {
    let (workspaces, rights) = tokio::join!(
        visitor.get(&workspaces::LIST, (), &NoQuery {}),
        visitor.rights(),
    );
    let workspaces = workspaces?;
    let workspaces = rights?.workspaces_with(UserRole::Developer, &workspaces);
    let page = super::new_application::frame("/new")
        .with_manual("start/console.md#deploying-a-repository");
    if workspaces.is_empty() {
        return Ok(page.fixed(
            html! { p .empty { "Only the developers of a workspace can deploy a repository." } },
        ));
    }
    let below = |name: &str| -> Markup {
        let error = error.filter(|(field, _)| *field == name);
        html! { @if let Some((field, reason)) = error { (field_error(field, reason)) } }
    };
    Ok(page.fixed(html! {
        p { "The cluster fetches the repository, works out how to build the application, and runs it. "
            "To deploy every push automatically, add the webhook from the application's Repository tab." }
        form .fields method="post" action="/new" {
            label { "Repository URL" input name="url" value=(values.url) placeholder="https://github.com/you/shop.git" required autofocus; }
            (below("url"))
            @if !values.url.is_empty() { p .hint { "A different URL needs its own credentials and a new webhook secret." } }
            label { "Application name" input name="application" value=(values.application) placeholder="shop" autocapitalize="none" required; }
            (below("application"))
            label { "Workspace"
                select name="workspace" {
                    @for workspace in &workspaces {
                        option value=(workspace.stub) selected[workspace.stub.as_str() == values.workspace] { (workspace.name) }
                    }
                }
            }
            (below("workspace"))
            label { "Branch" input name="branch" value=(values.branch) placeholder="main branch" autocapitalize="none"; }
            (needs_fields())
            details open[!values.directory.is_empty() || !values.manifest.is_empty()] {
                summary { "Repository with several applications" }
                label { "Directory" input name="directory" value=(values.directory) placeholder="backend" autocapitalize="none"; }
                label { "Manifest" input name="manifest" value=(values.manifest) placeholder="manifest.yml" autocapitalize="none"; }
            }
            details {
                summary { "Private repository" }
                p .hint { "For HTTPS, enter a username and a token or password. For SSH, enter a private key and the host's line from known_hosts." }
                label { "Username" input name="user" autocomplete="off"; }
                label { "Token or password" input type="password" name="password" autocomplete="off"; }
                label { "Private key" textarea name="private_key" rows="3" autocomplete="off" spellcheck="false" {} }
                label { "Host key" input name="known_hosts" autocomplete="off"; }
            }
            label .check { input type="checkbox" name="previews" value="yes" checked[!values.previews.is_empty()]; "Create a preview for each pull request" }
            button .main { "Deploy" }
            p .state .busy .pending { "Fetching the repository…" }
        }
    }))
}

async fn connect(visitor: Visitor, (): (), new: RepositoryForm) -> PageResult<FormResponse> {
    let show_error = async |field, cause: String| {
        let page = form_page(&visitor, &new, Some((field, &cause))).await?;
        Ok(FormResponse::Invalid(Box::new(page)))
    };
    let application = match ApplicationName::parse(new.application.trim()) {
        Ok(name) => name,
        Err(error) => {
            return show_error(
                "application",
                format!("This is not a valid application name: {error}"),
            )
            .await;
        }
    };
    let workspace = match WorkspaceStub::parse(&new.workspace) {
        Ok(stub) => stub,
        Err(error) => return show_error("workspace", error.to_string()).await,
    };
    let filter = ApplicationFilter {
        workspace: Some(workspace.clone()),
        name: Some(application.to_string()),
    };
    let existing = visitor.get(&LIST, (), &filter).await?.pop();
    for step in needs_steps(&workspace, &application, &new.variables, &new.database) {
        if existing.as_ref().is_some_and(|one| one.current.is_some()) {
            let reason =
                "This application exists: change its variables and databases on its own pages.";
            return show_error("application", reason.to_owned()).await;
        }
        collect(visitor.run_pm(step).await?).await?;
    }
    let url = new.url.trim().to_owned();
    let request = ConnectRepository {
        workspace,
        application,
        hook_secret: hook_secret(&visitor, existing.as_ref(), &url).await?,
        url,
        branch: non_empty(&new.branch).map(str::to_owned),
        folder: common::repository::ProjectFolder {
            directory: non_empty(&new.directory).map(str::to_owned),
            manifest: non_empty(&new.manifest).map(str::to_owned),
        },
        has_previews: !new.previews.is_empty(),
        has_public_previews: None,
        keys: new.keys(),
    };
    let id = match visitor.change(&CONNECT, (), &request).await {
        Ok(repository) => repository.application,
        Err(refusal) if refusal.0.code == "repository_invalid" => {
            return show_error("url", refusal.0.detail).await;
        }
        Err(refusal) => return Err(refusal),
    };
    let after = existing.as_ref().map(newest).unwrap_or_default();
    visitor.change(&FETCH, id, &()).await?;
    let waited = timeout(FETCH_TIMEOUT, fetch_failure(&visitor, id, after)).await;
    let Some(cause) = waited.unwrap_or(Ok(None))? else {
        return follow(id, after);
    };
    if existing.is_none() {
        // This deletes the application that was just created, unless it has variables or a database.
        visitor.change(&DISCONNECT, id, &()).await?;
    }
    show_error("url", reason(&cause)).await
}

/// The reason in an error message of `pm`, with its advice adapted to the console.
pub(super) fn reason(failure: &str) -> String {
    let Some((_, rest)) = failure.split_once("why: ") else {
        return failure.to_owned();
    };
    let (reason, next) = rest.split_once("next: ").unwrap_or((rest, ""));
    let reason = reason
        .trim()
        .trim_start_matches("fatal: ")
        .trim_end_matches('.');
    if next.contains("--user") {
        return format!("{reason}. Enter the credentials under “Private repository”.");
    }
    format!("{reason}. {}", capitalized(next.trim()))
        .trim_end()
        .to_owned()
}

/// A new secret for webhooks; none if the repository is already connected, so that its webhook keeps working.
async fn hook_secret(
    visitor: &Visitor,
    existing: Option<&ApplicationView>,
    url: &str,
) -> PageResult<Option<Secret>> {
    if let Some(view) = existing {
        match visitor.get(&VIEW, view.id, &NoQuery {}).await {
            Ok(repository) if repository.url == url => return Ok(None),
            Err(refusal) if refusal.0.status >= 500 => return Err(refusal),
            Ok(_) | Err(_) => {}
        }
    }
    session::new_secret()
        .map(Some)
        .map_err(|error| random_error(&error))
}

/// Waits until a fetch has created a version or has ended. Returns the reason if it failed without a version.
async fn fetch_failure(
    visitor: &Visitor,
    id: ApplicationId,
    after: VersionNumber,
) -> PageResult<Option<String>> {
    let mut changes = visitor.console.changes.clone();
    loop {
        changes.mark_unchanged();
        let mut repository = visitor.get(&VIEW, id, &NoQuery {}).await?;
        if newest(&visitor.get(&APPLICATION, id, &NoQuery {}).await?) > after {
            return Ok(None);
        }
        if repository.waiting.is_empty() {
            repository
                .fetches
                .retain(|fetch| !fetch.source.starts_with('#'));
            return Ok(repository.fetches.pop().and_then(|fetch| fetch.failure));
        }
        if changes.changed().await.is_err() {
            return Ok(None);
        }
    }
}

/// The number of the newest version; 0 if there is none.
pub(super) fn newest(view: &ApplicationView) -> VersionNumber {
    view.versions
        .first()
        .map(|one| one.number)
        .unwrap_or_default()
}

/// Redirects to the page that shows a fetch, and moves on to the deployment of the next version.
pub(super) fn follow(id: ApplicationId, after: VersionNumber) -> PageResult<FormResponse> {
    redirect(format!("/apps/{id}/repository?after={after}"))
}
