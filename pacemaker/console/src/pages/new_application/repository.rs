//! Connects a repository, and follows its first deployment, which the cluster itself runs.

use common::api::applications::VIEW as APPLICATION;
use common::api::repositories::{CONNECT, ConnectRepository, DISCONNECT, FETCH, HEAD, RENEW, VIEW};
use common::api::{ApplicationView, NoQuery};
use common::id::ApplicationId;
use common::repository::{FetchError, FetchTask, Keys, ProjectFolder};
use common::secret::Secret;
use maud::{Html, html};

use super::submission::{Deployed, FormValues, Submission};
use crate::api_calls::{PageResult, Visitor};
use crate::commands::{CommandFailure, CommandResult, Step, bytes_of};
use crate::fields::{field, invalid, optional};
use crate::page::{FormResponse, redirect};
use crate::pages::entry::random_error;
use crate::session;
use crate::start_command::stored_command;

/// The fields that most repositories do not need.
pub(super) fn rare_fields(query: &FormValues) -> Html {
    html! {
        details .whole open[query.has("directory") || query.has("manifest")] {
            summary { "Repository with several applications" }
            div .fields .across {
                (field("Directory", "directory").value(query.get("directory")).placeholder("backend"))
                (field("Manifest", "manifest").value(query.get("manifest")).placeholder("manifest.yml"))
            }
        }
        details .whole {
            summary { "Private repository" }
            (credential_fields())
        }
        div .whole {
            (field("Create a preview for each pull request", "previews").value(query.get("previews")).checkbox())
        }
        @if query.has("url") {
            p .whole .hint { "Stored credentials stay. A different URL needs its own, and a new webhook secret." }
        }
    }
}

/// The fields for a token or a deploy key.
pub(in crate::pages) fn credential_fields() -> Html {
    html! {
        div .fields .across {
            (field("Username", "user").hint("For HTTPS."))
            (field("Token or password", "password").input("password"))
            (field("Host key", "known_hosts").hint("For SSH: the host's line from known_hosts."))
            div .whole { (field("Private key", "private_key").lines(3)) }
        }
    }
}

/// Replaces the credentials of a connected repository.
pub(in crate::pages) async fn renew(
    visitor: Visitor,
    id: ApplicationId,
    values: FormValues,
) -> PageResult<FormResponse> {
    let keys = task(&values).keys;
    if keys.password.is_none() && keys.private_key.is_none() {
        return Err(invalid("the stored credentials stay: enter a new token or a new private key to replace them"));
    }

    visitor.change(&RENEW, id, &keys).await?;
    redirect(format!("/apps/{id}/repository"))
}

/// The repository that a form names.
fn task(values: &FormValues) -> FetchTask {
    let text = |name| optional(values.get(name));
    FetchTask {
        url: values.get("url").to_owned(),
        branch: text("branch"),
        folder: ProjectFolder { directory: text("directory"), manifest: text("manifest") },
        keys: Keys {
            user: text("user"),
            password: text("password").map(Secret::new),
            // A key must end with a line break, which forms remove.
            private_key: text("private_key").map(|key| Secret::new(format!("{}\n", key.replace("\r\n", "\n")))),
            known_hosts: text("known_hosts"),
        },
        forge: None,
    }
}

/// The command that shows the plan.
pub(super) fn plan(form: &Submission) -> Step {
    let input = bytes_of(serde_json::json!(task(&form.values)).to_string());
    form.step(&["git", "plan"])
        .option("assume-command", &stored_command(form.values.get("command")))
        .operands(&[form.name.as_str()])
        .with_input(input)
}

/// The request that connects the repository of a form.
pub(super) async fn connection(
    form: &Submission,
    visitor: &Visitor,
    existing: Option<&ApplicationView>,
) -> PageResult<ConnectRepository> {
    let task = task(&form.values);
    if let Some(view) = existing {
        visitor.confirm_replacement(view).await?;
    }

    Ok(ConnectRepository {
        workspace: form.workspace.clone(),
        application: form.name.clone(),
        hook_secret: hook_secret(visitor, existing, &task.url).await?,
        url: task.url,
        // The form shows the present branch and paths, so an empty field is a deliberate choice of the default.
        branch: task.branch.or_else(|| Some(HEAD.to_owned())),
        folder: task.folder.or(ProjectFolder { directory: Some(String::new()), manifest: Some(String::new()) }),
        has_previews: Some(form.values.has("previews")),
        has_public_previews: None,
        polls: None,
        waits_for_checks: None,
        rehearses: None,
        requires_pass: None,
        keys: Some(task.keys).filter(|keys| *keys != Keys::default()),
    })
}

/// Connects a repository, and waits until the cluster has deployed it.
pub(super) async fn deploy(visitor: Visitor, request: ConnectRepository, is_new: bool) -> CommandResult<Deployed> {
    let connected = visitor.change(&CONNECT, (), &request).await?;
    if connected.keeps_release {
        return Ok(Deployed { keeps_release: true, ..Deployed::default() });
    }

    let id = connected.view.application;
    visitor.change(&FETCH, id, &()).await?;
    let Some(failure) = await_fetch(&visitor, id).await? else {
        return Ok(Deployed::default());
    };

    if is_new && visitor.get(&APPLICATION, id, &NoQuery {}).await?.versions.is_empty() {
        // This deletes the application that was just created, unless it has corrections.
        visitor.change(&DISCONNECT, id, &()).await?;
    }
    Err(Box::new(fetch_failure(&failure)))
}

/// Returns the reason if the fetch of the branch has failed.
async fn await_fetch(visitor: &Visitor, id: ApplicationId) -> PageResult<Option<FetchError>> {
    let mut changes = visitor.console.changes.clone();
    loop {
        changes.mark_unchanged();
        let repository = visitor.get(&VIEW, id, &NoQuery {}).await?;
        let is_branch = |source: &String| !source.starts_with('#');
        if !repository.waiting.iter().any(is_branch) {
            let last = repository.fetches.into_iter().rfind(|fetch| is_branch(&fetch.source));
            return Ok(last.and_then(|fetch| fetch.error()));
        }

        if changes.changed().await.is_err() {
            return Err(invalid("the pacemaker is stopping, but the deployment continues"));
        }
    }
}

/// The reason why a commit was not deployed, with advice that fits the console.
pub(in crate::pages) fn fetch_failure(error: &FetchError) -> CommandFailure {
    let next = if error.code == FetchError::ACCESS_REFUSED {
        let advice =
            "enter the credentials under “Private repository”, or renew them on the application's Repository tab.";
        Some(advice.to_owned())
    } else {
        error.next.clone()
    };

    CommandFailure {
        code: error.code.clone(),
        why: error.why.trim_start_matches("fatal: ").to_owned(),
        next,
        output: error.output.clone(),
        job: error.job,
        ..CommandFailure::default()
    }
}

/// A new secret for webhooks; none if the repository is already connected, so that its webhook keeps working.
async fn hook_secret(visitor: &Visitor, existing: Option<&ApplicationView>, url: &str) -> PageResult<Option<Secret>> {
    if let Some(view) = existing {
        match visitor.get(&VIEW, view.id, &NoQuery {}).await {
            Ok(repository) if repository.url == url => return Ok(None),
            Err(refusal) if refusal.0.status >= 500 => return Err(refusal),
            Ok(_) | Err(_) => {}
        }
    }

    session::new_secret().map(Some).map_err(|error| random_error(&error))
}
