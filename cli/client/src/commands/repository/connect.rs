//! `pm repository connect`: connects an application to a repository, and says what is left to do there.

use clap::{Args, ValueHint};
use common::api::NoQuery;
use common::api::repositories::{CONNECT, ConnectRepository, RepositoryView, VIEW};
use common::forge::Forge;
use common::id::ApplicationName;
use common::repository::Keys;
use common::secret::Secret;
use serde::Serialize;

use super::FetchSource;
use super::fetch;
use super::keys::{self, GeneratedKeys, KeyArguments};
use crate::commands::promote::ApplicationRef;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::projects::source::FolderArguments;
use crate::system::random_text;
use crate::terminal::suggestion::with_workspace;
use crate::terminal::value;

/// Arguments of `pm repository connect`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm repository connect shop https://github.com/acme/shop.git                 # a public repository
  pm repository connect shop https://github.com/acme/shop.git --user acme     # asks for a token
  pm repository connect shop git@github.com:acme/shop.git                     # creates a deploy key
The cluster keeps the credentials, and never shows them. With a user and a token, it also creates the webhook,
and reports the status of each commit to the forge.
If you connect again, the options that you omit stay. `--dir .` and `--manifest=` return to the defaults.")]
pub(crate) struct ConnectArguments {
    /// The application; it need not be deployed yet.
    application: ApplicationName,
    /// The repository's address.
    #[arg(value_hint = ValueHint::Url)]
    address: String,
    /// The branch to deploy, or HEAD for the repository's main branch [default: as before, or HEAD].
    #[arg(long)]
    branch: Option<String>,
    #[command(flatten)]
    folder: FolderArguments,
    #[command(flatten)]
    credentials: KeyArguments,
    /// Deploy each open pull request to a workspace of its own [default: as before, or false].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", value_parser = value::boolean)]
    pull_requests: Option<bool>,
    /// Let anyone open new previews, without signing in [default: as before, or false].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", value_parser = value::boolean)]
    public_previews: Option<bool>,
    /// Also look for new commits every five minutes [default: as before, or true].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", value_parser = value::boolean)]
    poll: Option<bool>,
    /// Deploy a commit only after its checks at the forge have passed [default: as before, or false].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", value_parser = value::boolean)]
    wait_for_checks: Option<bool>,
    /// Rehearse each commit on a copy of the data, and hold it back if that fails [default: as before, or false].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", value_parser = value::boolean)]
    rehearse: Option<bool>,
    /// Rehearse each commit, and also hold it back if no page has worked [default: as before, or false].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", value_parser = value::boolean)]
    require_pass: Option<bool>,
    /// Return immediately instead of waiting for the first deployment.
    #[arg(long)]
    detach: bool,
}

/// The result of `pm repository connect`.
#[serde_with::skip_serializing_none]
#[derive(Debug, Serialize)]
struct ConnectOutput {
    #[serde(flatten)]
    view: RepositoryView,
    /// The secret that signs the repository's webhooks. It is shown only once.
    hook_secret: Option<String>,
    /// The public part of the key with which the cluster reads the repository.
    public_key: Option<String>,
}

pub(super) async fn run(connection: &Connection, arguments: &ConnectArguments) -> CommandResult {
    let name = &arguments.application;
    let action = format!("connect `{name}` to {}", arguments.address);

    let was_connected = is_connected(connection, arguments).await?;
    let credentials = &arguments.credentials;
    let needs_keys = !was_connected || credentials.user.is_some() || credentials.key.is_some();
    let generated = if needs_keys {
        keys::obtain_credentials(credentials, name, &arguments.address, &action)?
    } else {
        GeneratedKeys::default()
    };
    let hook_secret = if was_connected { None } else { Some(random_text()?) };

    let request = ConnectRepository {
        workspace: connection.workspace.clone(),
        application: name.clone(),
        url: arguments.address.clone(),
        branch: arguments.branch.clone(),
        has_previews: arguments.pull_requests,
        has_public_previews: arguments.public_previews,
        folder: arguments.folder.clone().into(),
        keys: Some(generated.keys).filter(|keys| *keys != Keys::default()),
        hook_secret: hook_secret.clone().map(Secret::new),
        polls: arguments.poll,
        waits_for_checks: arguments.wait_for_checks,
        rehearses: arguments.rehearse,
        requires_pass: arguments.require_pass,
    };
    let response = connection.change(&CONNECT, (), &request, &action).await?;

    let id = response.view.application;
    let connected = ConnectOutput { view: response.view, hook_secret, public_key: generated.public_key };
    connection.print(&connected, |connected| next_steps(&request, connected, generated.is_new))?;
    if response.keeps_release {
        let application = with_workspace(name.as_str(), &connection.workspace);
        connection.inform(&format!(
            "A rollback or a manual deployment stays live until there is a new commit, or you run \
             `pm repository fetch {application}`."
        ));
    }

    if generated.is_new || response.keeps_release || connected.view.waits_for_checks {
        return Ok(());
    }
    fetch(
        connection,
        ApplicationRef { id, name },
        &FetchSource::Branch(connection.consent_of_flags()),
        arguments.detach,
    )
    .await
}

/// True if the application is already connected to this address. Then its webhook and keys are kept.
async fn is_connected(connection: &Connection, arguments: &ConnectArguments) -> CommandResult<bool> {
    let client = &connection.client;
    let name = &arguments.application;
    let failed = || connection.failed(format!("find `{name}`"));
    let applications = client.applications(Some(&connection.workspace), Some(name.as_str())).await.map_err(failed())?;
    let Some(application) = applications.into_iter().next() else {
        return Ok(false);
    };

    match client.get(&VIEW, application.id, &NoQuery {}).await {
        Ok(view) => Ok(view.url == arguments.address),
        // The application has no repository.
        Err(error) if error.problem().is_some() => Ok(false),
        Err(error) => Err(failed()(error)),
    }
}

fn next_steps(request: &ConnectRepository, connected: &ConnectOutput, is_new_key: bool) -> String {
    let name = &request.application;
    let ConnectOutput { view, hook_secret, public_key } = connected;
    let events = if view.has_previews { "pushes and pull requests" } else { "pushes" };
    let branch = view.branch.as_ref().map_or_else(|| "its main branch".to_owned(), |name| format!("`{name}`"));

    let mut text = match (hook_secret, view.hook_forge) {
        (_, Some(forge)) if view.hook_failure.is_none() => {
            format!("{forge} has the webhook. Every push to {branch} deploys `{name}`.\n")
        }
        (Some(secret), _) => format!(
            "Add this webhook to the repository. Then every push to {branch} deploys `{name}`:\n  \
             address  {}\n  secret   {secret}\n  events   {events}\n",
            view.hook
        ),
        (None, _) => format!("Every push to {branch} deploys `{name}`. The webhook stays the same, for {events}.\n"),
    };
    if let Some(reason) = &view.hook_failure {
        text += &format!("The cluster could not create the webhook itself: {reason}.\n");
    }

    if view.requires_pass {
        text += "Each commit is first rehearsed on a copy of the data, and goes live only if it passes.\n";
    } else if view.rehearses {
        text += "Each commit is first rehearsed on a copy of the data, and is held back if that fails. \
                 With `--require-pass`, it is also held back if no page works there.\n";
    }

    let application = with_workspace(name.as_str(), &request.workspace);
    if view.waits_for_checks {
        text += &format!(
            "Each commit waits for its checks, also the first. `pm repository show {application}` says how far it is.\n"
        );
        let known_forge = view.hook_forge.or_else(|| Forge::of_host(&view.url));
        for forge in known_forge.map_or_else(|| Forge::ALL.to_vec(), |forge| vec![forge]) {
            let permissions = forge.permissions_for_checks();
            text += &format!("To read checks at {forge}, a token needs {permissions}.\n");
            if forge == Forge::GitHub {
                text +=
                    "A fine-grained token cannot see the check runs of other apps, so commits do not wait for them.\n";
            }
        }
        let has_new_token = request.keys.as_ref().is_some_and(|keys| keys.password.is_some());
        if known_forge == Some(Forge::GitHub) && !has_new_token {
            text += "Without a token, GitHub allows a look at the checks only every few minutes; `--user` adds one.\n";
        }
    }
    if is_new_key && let Some(key) = public_key {
        text += &format!(
            "\nAdd this deploy key to the repository, so that the cluster can read it. \
             Then run `pm repository fetch {application}`:\n  {key}\n"
        );
    }
    text
}
