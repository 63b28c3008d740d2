//! Repositories of applications.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::comparison::Consent;
use common::api::repositories::{
    CONNECT, ConnectRepository, ConnectedRepository, DISCONNECT, FETCH, HEAD, HOOK, HOOK_SECRET_MIN_CHARACTERS, RENEW,
    RepositoryView, VIEW,
};
use common::forge::{self, Forge};
use common::id::{ApplicationId, ApplicationName, WorkspaceStub};
use common::repository::{ForgeAction, ForgeResult, Keys};
use common::secret::Secret;
use pacemaker_core::State;
use pacemaker_core::command::{self, Command, RecordHook, RenewRepositoryKeys, WantFetch};
use pacemaker_core::lookups::scopes::{deployment_scope, scope_names};
use pacemaker_core::procedures::rehearsing::checks::check_possible;
use pacemaker_core::records::repositories::{BRANCH, Repository, Watch};
use pacemaker_core::records::users::Scope;
use pacemaker_core::repositories::watch::last_error;
use pacemaker_core::repositories::{commits, connection};
use pacemaker_views::repositories::connection::describe_repository;

use crate::duties::repositories::{Repositories, Secrets};
use crate::http::Api;
use crate::http::comparison::consent::read_header;
use crate::http::comparison::is_dry_run;
use crate::http::deployments::may_deploy;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::hooks::{self, HOOK_MAX_BYTES};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&CONNECT, connect),
        typed_route(&RENEW, renew),
        typed_route(&VIEW, view),
        typed_route(&FETCH, fetch),
        typed_route(&DISCONNECT, disconnect),
        raw_route(&HOOK, axum::routing::post(hooks::receive)).body_limit(HOOK_MAX_BYTES),
    ]
}

async fn connect(api: Arc<Api>, call: Call<(), NoQuery, ConnectRepository>) -> ApiResult<ConnectedRepository> {
    let mut wanted = call.body;
    let workspace = &wanted.workspace;
    let name = &wanted.application;
    api.read(|state| may_deploy(state, &call.caller, workspace, name))?;
    check_url(&wanted.url)?;

    // Whatever the request omits stays, even if it was set a moment ago through another pacemaker.
    api.catch_up().await;
    let before = api.read(|state| known_repository(state, &wanted).cloned());
    wanted.branch = wanted.branch.or_else(|| before.as_ref()?.branch.clone()).filter(|branch| branch != HEAD);
    wanted.folder = before.as_ref().map(|before| before.folder.clone()).unwrap_or_default().changed_by(wanted.folder);
    let has_previews = has_previews(before.as_ref(), &wanted)?;
    let mut watch = api.read(|state| watch_of(state, &wanted))?;
    let is_replaced = |state: &State| Some(commits::is_branch_replaced(state.deployed_to(workspace, name)?));
    let keeps_release = api.read(is_replaced) == Some(true);
    if keeps_release {
        // No fetch follows, so the next look must find a newer commit.
        watch.is_asked = true;
    }

    let secrets = secrets_of(&api, before.as_ref(), &wanted)?;
    let has_private_previews = api.read(|state| has_private_previews(state, &wanted));
    let rehearses = api.read(|state| rehearses(state, &wanted))?;
    let required_pass_before = before.as_ref().is_some_and(|before| before.requires_pass);
    let requires_pass = rehearses && wanted.requires_pass.unwrap_or(required_pass_before);
    let hook_secret = secrets.keys.password.is_some().then(|| secrets.hook.clone());
    let secrets = secrets.seal(&api.context).map_err(|error| Failure::internal("sealing keys", &error))?;
    let repository = Repository {
        url: wanted.url,
        branch: wanted.branch,
        has_previews,
        has_private_previews,
        rehearses,
        requires_pass,
        folder: wanted.folder,
        secrets,
        wanted: std::collections::BTreeMap::new(),
        fetches: Vec::new(),
        watch,
    };

    let connect = Command::ConnectRepository(command::ConnectRepository {
        workspace: workspace.clone(),
        application: name.clone(),
        repository: Some(repository.clone()),
    });
    api.propose(call.key.attach_to(connect)).await?;

    let id = find(&api, workspace, name)?;
    let mut hook_failure = None;
    if !is_dry_run() {
        if let Some(former) = before.filter(|former| former.url != repository.url) {
            remove_hook(&api, id, &former).await;
        }
        if let Some(secret) = hook_secret {
            hook_failure = add_hook(&api, id, &repository, secret).await?;
        }
    }

    let mut view = show(&api, id)?;
    view.hook_failure = hook_failure;
    Ok(ConnectedRepository { view, keeps_release })
}

async fn renew(api: Arc<Api>, call: Call<ApplicationId, NoQuery, Keys>) -> ApiResult<()> {
    let application = call.path;
    let mut keys = call.body;
    let repository = api.read(|state| connection::repository(state, application).cloned())?;
    let refuse = |reason: &'static str| Err(Failure::bad_request("repository_invalid", reason));
    let Some(Secrets { keys: old_keys, hook }) = Secrets::open(&repository.secrets, &api.context) else {
        return refuse("Could not decrypt its keys: disconnect the repository, then connect it.");
    };

    keys.user = keys.user.or(old_keys.user);
    keys.known_hosts = keys.known_hosts.or(old_keys.known_hosts);

    let is_http = repository.url.starts_with("https://") || repository.url.starts_with("http://");
    let has_login = keys.user.is_some() && keys.password.is_some();
    if is_http && !has_login {
        return refuse("This repository needs a user (`--user NAME`) and a token.");
    }
    if !is_http && keys.private_key.is_none() {
        return refuse("This repository needs a private key.");
    }

    let secrets =
        Secrets { keys, hook }.seal(&api.context).map_err(|error| Failure::internal("sealing keys", &error))?;
    let command = Command::RenewRepositoryKeys(RenewRepositoryKeys { application, secrets });
    api.propose(call.key.attach_to(command)).await.map(drop)
}

/// Creates the webhook. Returns the reason if the forge does not allow that.
async fn add_hook(
    api: &Api,
    application: ApplicationId,
    repository: &Repository,
    secret: Secret,
) -> ApiResult<Option<String>> {
    let url = api.public_url(&HOOK.path_to(&application));
    let action = ForgeAction::SetHook { url: url.clone(), secret: Some(secret) };
    let result = ask_forge(api, application, repository, action).await;
    if result.error.is_none()
        && let Some(forge) = result.forge
    {
        if repository.watch.hook_url.as_ref() != Some(&url) {
            remove_hook(api, application, repository).await;
        }
        api.propose(Command::RecordHook(RecordHook { application, forge, url })).await?;
    }
    Ok(result.error.map(|error| error.why))
}

/// The repository that the application has now, whatever its address.
fn known_repository<'a>(state: &'a State, wanted: &ConnectRepository) -> Option<&'a Repository> {
    match deployment_scope(state, &wanted.workspace, &wanted.application)? {
        Scope::Application(application) => connection::repository(state, application).ok(),
        Scope::Cluster | Scope::Workspace(_) => None,
    }
}

/// A new connection polls. An existing connection keeps its options, and at the same address also what it knows
/// about its branch.
fn watch_of(state: &State, wanted: &ConnectRepository) -> ApiResult<Watch> {
    let before = known_repository(state, wanted);
    let existing = before.filter(|existing| existing.url == wanted.url);
    let polled = before.is_none_or(|before| before.watch.polls);
    let waited_for_checks = before.is_some_and(|before| before.watch.waits_for_checks);

    let mut watch = existing.map(|existing| existing.watch.clone()).unwrap_or_default();
    watch.polls = wanted.polls.unwrap_or(polled);
    watch.waits_for_checks = wanted.waits_for_checks.unwrap_or(waited_for_checks);

    if watch.waits_for_checks && Forge::GitHub.api_of(&wanted.url).is_none() {
        let reason = "Checks are read with the forge's API, so connect the repository by its https address, \
                      or add `--wait-for-checks=false`.";
        return Err(Failure::bad_request("repository_invalid", reason));
    }

    let needs_deployment = existing.is_some_and(|existing| {
        existing.branch != wanted.branch || existing.folder != wanted.folder || last_error(existing).is_some()
    });
    if !watch.waits_for_checks || needs_deployment {
        watch.head = None;
    }
    watch.is_asked = watch.waits_for_checks;
    watch.failing = None;
    Ok(watch)
}

async fn ask_forge(api: &Api, id: ApplicationId, repository: &Repository, action: ForgeAction) -> ForgeResult {
    let repositories = Repositories::new(&api.proposer, &api.context, &api.one_offs);
    repositories.ask_forge(id, repository, action).await
}

/// Removes the webhook, if the cluster has created it.
async fn remove_hook(api: &Api, id: ApplicationId, repository: &Repository) {
    let Some(url) = repository.watch.hook_url.clone() else {
        return;
    };
    let action = ForgeAction::SetHook { url, secret: None };
    if let Some(error) = ask_forge(api, id, repository, action).await.error {
        tracing::warn!(application = %id, reason = error.why, "could not remove an old webhook from a repository");
    }
}

/// True if pull requests get previews.
fn has_previews(before: Option<&Repository>, wanted: &ConnectRepository) -> ApiResult<bool> {
    let had_previews = before.is_some_and(|before| before.has_previews);
    let has_previews = wanted.has_previews.unwrap_or(had_previews);
    if !has_previews && wanted.has_public_previews == Some(true) {
        let reason = "Previews are off, so they cannot be public: add `--pull-requests`.";
        return Err(Failure::bad_request("repository_invalid", reason));
    }
    Ok(has_previews)
}

/// Previews are private, unless the request says otherwise or the application already has public previews.
fn has_private_previews(state: &State, wanted: &ConnectRepository) -> bool {
    let existing = known_repository(state, wanted);
    let were_public = existing.is_some_and(|existing| existing.has_previews && !existing.has_private_previews);
    !wanted.has_public_previews.unwrap_or(were_public)
}

/// True if pushes are rehearsed. The option protects the application, so it also stays if the address changes.
fn rehearses(state: &State, wanted: &ConnectRepository) -> ApiResult<bool> {
    let rehearses = match (wanted.rehearses, wanted.requires_pass) {
        (Some(false), Some(true)) => {
            return Err(Failure::bad_request("repository_invalid", "A pass cannot be required without rehearsals."));
        }
        (Some(rehearses), _) => rehearses,
        (None, Some(true)) => true,
        (None, _) => return Ok(known_repository(state, wanted).is_some_and(|existing| existing.rehearses)),
    };

    // Otherwise, the user would only learn from the next push that none can go live.
    let application = state.deployed_to(&wanted.workspace, &wanted.application);
    if rehearses && let Some(live) = application.filter(|application| application.current.is_some()) {
        check_possible(state, live)?;
    }
    Ok(rehearses)
}

/// The secrets of a request, completed by the stored secrets. Those are only used for the same address, because another
/// host must not get them.
fn secrets_of(api: &Api, before: Option<&Repository>, wanted: &ConnectRepository) -> ApiResult<Secrets> {
    let (stored_keys, stored_hook) = before
        .filter(|before| before.url == wanted.url)
        .and_then(|before| {
            let stored = Secrets::open(&before.secrets, &api.context);
            // Connecting again is the way to replace lost keys, so this must not fail.
            if stored.is_none() {
                tracing::warn!("could not decrypt the stored keys of a repository: using only the keys in the request");
            }
            stored
        })
        .map(|stored| (stored.keys, stored.hook))
        .unzip();

    let is_long = |secret: &Secret| secret.reveal().chars().count() >= HOOK_SECRET_MIN_CHARACTERS;
    let Some(hook) = wanted.hook_secret.clone().filter(is_long).or(stored_hook) else {
        let reason = format!("`hook_secret` must have at least {HOOK_SECRET_MIN_CHARACTERS} random characters.");
        return Err(Failure::bad_request("hook_secret_short", reason));
    };
    let keys = wanted.keys.clone().or(stored_keys).unwrap_or_default();
    Ok(Secrets { keys, hook })
}

/// Refuses addresses that git would take for an option, or for a program to run.
fn check_url(url: &str) -> ApiResult<()> {
    let is_address = ["https://", "http://", "ssh://"].iter().any(|scheme| url.starts_with(scheme));
    let is_scp_style = url
        .split_once(':')
        .is_some_and(|(host, path)| host.contains('@') && !host.starts_with('-') && !path.starts_with(':'));

    let login = url.split_once("://").and_then(|(scheme, rest)| {
        let (login, _) = rest.split('/').next()?.rsplit_once('@')?;
        Some((scheme, login))
    });
    if login.is_some_and(|(scheme, login)| scheme != "ssh" || login.contains(':')) {
        return Err(Failure::bad_request(
            "repository_invalid",
            "The address contains a login, which everyone could read: send the login as `keys`.",
        ));
    }

    let is_plain = !url.contains(|character: char| character.is_whitespace() || character.is_control());
    let has_known_form = is_address || is_scp_style;
    if has_known_form && is_plain && !forge::path_of(url).is_empty() {
        return Ok(());
    }
    Err(Failure::bad_request(
        "repository_invalid",
        "This is not the address of a repository, such as https://example.com/acme/shop.git or \
         git@example.com:acme/shop.git.",
    ))
}

fn find(api: &Api, workspace: &WorkspaceStub, name: &ApplicationName) -> ApiResult<ApplicationId> {
    match api.read(|state| deployment_scope(state, workspace, name)) {
        Some(Scope::Application(id)) => Ok(id),
        _ => Err(Failure::not_found("application_not_found", "The application was deleted in the meantime.")),
    }
}

fn fetch_command(application: ApplicationId, consent: &Consent) -> Command {
    Command::WantFetch(WantFetch {
        application,
        pull_request: BRANCH,
        branch: None,
        is_closed: false,
        forge: None,
        // The commit is not known yet, so no comparison can be confirmed by its ID.
        has_consent: *consent == Consent::AnyWarning,
    })
}

async fn view(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<RepositoryView> {
    show(&api, call.path)
}

fn show(api: &Api, application: ApplicationId) -> ApiResult<RepositoryView> {
    let hook = api.public_url(&HOOK.path_to(&application));
    let view = api.read(|state| {
        connection::repository(state, application)
            .map(|repository| describe_repository(repository, state, application, hook))
    });
    Ok(view?)
}

async fn fetch(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<()> {
    let consent = read_header(&call.headers)?;
    api.propose(call.key.attach_to(fetch_command(call.path, &consent))).await?;
    Ok(())
}

async fn disconnect(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<()> {
    let (workspace, name) = api.read(|state| scope_names(state, Scope::Application(call.path)));
    let (Some(workspace), Some(application)) = (workspace, name) else {
        return Ok(());
    };

    // The webhook is removed first, because an application without a release is deleted with its repository.
    if let Some(repository) = api.read(|state| connection::repository(state, call.path).ok().cloned()) {
        remove_hook(&api, call.path, &repository).await;
    }

    let command = Command::ConnectRepository(command::ConnectRepository { workspace, application, repository: None });
    api.propose(call.key.attach_to(command)).await?;
    Ok(())
}
