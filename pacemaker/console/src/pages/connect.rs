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

use super::entry::no_randomness;
use crate::api_calls::{PageResult, Visitor};
use crate::labels::{capitalized, filled};
use crate::page::{FormResponse, Page, Section, field_error, form, go, page};
use crate::{Console, session};

/// The form's timeout for a fetch. A wrong address fails sooner; a large repository is followed on its own page.
const FETCH_PATIENCE: Duration = Duration::from_secs(20);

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
}

impl RepositoryForm {
    fn keys(&self) -> Option<Keys> {
        let text = |text: &str| filled(text).map(str::to_owned);
        let keys = Keys {
            user: text(&self.user),
            password: text(&self.password).map(Secret::new),
            // A key must end with a line break, which forms remove.
            private_key: filled(&self.private_key)
                .map(|key| Secret::new(format!("{}\n", key.replace("\r\n", "\n")))),
            known_hosts: text(&self.known_hosts),
        };
        (keys != Keys::default()).then_some(keys)
    }
}

/// The name of a field, and why its value was not accepted.
type FieldError<'a> = (&'static str, &'a str);

async fn show(visitor: Visitor, (): (), known: RepositoryForm) -> PageResult<Page> {
    form_page(&visitor, &known, None).await
}

async fn form_page(
    visitor: &Visitor,
    known: &RepositoryForm,
    error: Option<FieldError<'_>>,
) -> PageResult<Page> {
    let (workspaces, rights) = tokio::join!(
        visitor.get(&workspaces::LIST, (), &NoQuery {}),
        visitor.rights(),
    );
    let workspaces = workspaces?;
    let workspaces = rights?.among(UserRole::Developer, &workspaces);
    let page = Page::new(Section::Applications, "Deploy a repository")
        .explained_in("start/console.md#deploying-a-repository")
        .still(html! { h1 { "Deploy a repository" } });
    if workspaces.is_empty() {
        return Ok(page.still(
            html! { p .empty { "Only the developers of a workspace can deploy a repository." } },
        ));
    }
    let below = |name: &str| -> Markup {
        let error = error.filter(|(field, _)| *field == name);
        html! { @if let Some((field, why)) = error { (field_error(field, why)) } }
    };
    Ok(page.still(html! {
        p { "The cluster fetches the repository, works out how to build the application, and runs it. "
            "To deploy every push automatically, add the webhook from the application's Repository tab." }
        form .fields method="post" action="/new" {
            label { "Repository URL" input name="url" value=(known.url) placeholder="https://github.com/you/shop.git" required autofocus; }
            (below("url"))
            @if !known.url.is_empty() { p .hint { "A different URL needs its own credentials and a new webhook secret." } }
            label { "Application name" input name="application" value=(known.application) placeholder="shop" autocapitalize="none" required; }
            (below("application"))
            label { "Workspace"
                select name="workspace" {
                    @for workspace in &workspaces {
                        option value=(workspace.stub) selected[workspace.stub.as_str() == known.workspace] { (workspace.name) }
                    }
                }
            }
            (below("workspace"))
            label { "Branch" input name="branch" value=(known.branch) placeholder="main branch" autocapitalize="none"; }
            details open[!known.directory.is_empty() || !known.manifest.is_empty()] {
                summary { "Repository with several applications" }
                label { "Directory" input name="directory" value=(known.directory) placeholder="backend" autocapitalize="none"; }
                label { "Manifest" input name="manifest" value=(known.manifest) placeholder="manifest.yml" autocapitalize="none"; }
            }
            details {
                summary { "Private repository" }
                p .hint { "For HTTPS, enter a username and a token or password. For SSH, enter a private key and the host's line from known_hosts." }
                label { "Username" input name="user" autocomplete="off"; }
                label { "Token or password" input type="password" name="password" autocomplete="off"; }
                label { "Private key" textarea name="private_key" rows="3" autocomplete="off" spellcheck="false" {} }
                label { "Host key" input name="known_hosts" autocomplete="off"; }
            }
            label .check { input type="checkbox" name="previews" value="yes" checked[!known.previews.is_empty()]; "Create a preview for each pull request" }
            button .main { "Deploy" }
            p .state .busy .pending { "Fetching the repository…" }
        }
    }))
}

async fn connect(visitor: Visitor, (): (), new: RepositoryForm) -> PageResult<FormResponse> {
    let again = async |field, why: String| {
        let page = form_page(&visitor, &new, Some((field, &why))).await?;
        Ok(FormResponse::Invalid(Box::new(page)))
    };
    let application = match ApplicationName::parse(new.application.trim()) {
        Ok(name) => name,
        Err(error) => {
            return again(
                "application",
                format!("This is not a valid application name: {error}"),
            )
            .await;
        }
    };
    let workspace = match WorkspaceStub::parse(&new.workspace) {
        Ok(stub) => stub,
        Err(error) => return again("workspace", error.to_string()).await,
    };
    let filter = ApplicationFilter {
        workspace: Some(workspace.clone()),
        name: Some(application.to_string()),
    };
    let existing = visitor.get(&LIST, (), &filter).await?.pop();
    let url = new.url.trim().to_owned();
    let request = ConnectRepository {
        workspace,
        application,
        hook_secret: hook_secret(&visitor, existing.as_ref(), &url).await?,
        url,
        branch: filled(&new.branch).map(str::to_owned),
        folder: common::repository::ProjectFolder {
            directory: filled(&new.directory).map(str::to_owned),
            manifest: filled(&new.manifest).map(str::to_owned),
        },
        has_previews: !new.previews.is_empty(),
        has_public_previews: None,
        keys: new.keys(),
    };
    let id = match visitor.change(&CONNECT, (), &request).await {
        Ok(repository) => repository.application,
        Err(refusal) if refusal.0.code == "repository_invalid" => {
            return again("url", refusal.0.detail).await;
        }
        Err(refusal) => return Err(refusal),
    };
    let after = existing.as_ref().map(newest).unwrap_or_default();
    visitor.change(&FETCH, id, &()).await?;
    let waited = timeout(FETCH_PATIENCE, fetch_failure(&visitor, id, after)).await;
    let Some(why) = waited.unwrap_or(Ok(None))? else {
        return follow(id, after);
    };
    if existing.is_none() {
        // This deletes the application that was just created.
        visitor.change(&DISCONNECT, id, &()).await?;
    }
    again("url", reason(&why)).await
}

/// The reason in an error message of `pm`, with its advice adapted to the console.
pub(super) fn reason(failure: &str) -> String {
    let Some((_, rest)) = failure.split_once("why: ") else {
        return failure.to_owned();
    };
    let (why, next) = rest.split_once("next: ").unwrap_or((rest, ""));
    let why = why
        .trim()
        .trim_start_matches("fatal: ")
        .trim_end_matches('.');
    if next.contains("--user") {
        return format!("{why}. Enter the credentials under “Private repository”.");
    }
    format!("{why}. {}", capitalized(next.trim()))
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
        .map_err(|error| no_randomness(&error))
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
    go(format!("/apps/{id}/repository?after={after}"))
}
