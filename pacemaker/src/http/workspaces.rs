//! Workspaces.

use std::sync::Arc;

use common::api::workspaces::{CHANGE, CREATE, DELETE, LIMIT, LIST, QUOTA, QuotaView, WorkspaceChange};
use common::api::{CreateWorkspace, NoQuery};
use common::credentials::references::{has_reference, is_secret_variable};
use common::id::WorkspaceStub;
use common::rights::UserRole;
use common::secret::Secret;
use common::workspace::{Workspace, WorkspaceLimits};
use pacemaker_core::State;
use pacemaker_core::command::{self, ChangeWorkspace, Command, DeleteWorkspace, LimitWorkspace, Outcome};
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::records::users::Scope;
use pacemaker_core::users::rights;
use pacemaker_views::definition::secrets::{NewValue, value_to_store};
use pacemaker_views::workspaces;

use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::comparison::consent;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::values::{invalid, seal};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&LIST, list),
        typed_route(&CREATE, create),
        typed_route(&DELETE, remove),
        typed_route(&QUOTA, quota),
        typed_route(&LIMIT, limit),
        typed_route(&CHANGE, change),
    ]
}

async fn list(api: Arc<Api>, call: Call) -> ApiResult<Vec<Workspace>> {
    Ok(api.read(|state| visible(state, &call.caller)))
}

/// The workspaces in which the caller has a role, either for the workspace or for one of its applications.
pub(crate) fn visible(state: &State, caller: &Caller) -> Vec<Workspace> {
    let can_view = |scope| caller.has_role(state, UserRole::Viewer, scope);
    let mut workspaces = state.workspaces();
    workspaces.retain(|workspace| {
        can_view(Scope::Workspace(workspace.id))
            || state.applications().values().any(|application| {
                application.workspace == workspace.id && can_view(Scope::Application(application.id))
            })
    });

    for workspace in &mut workspaces {
        // Secrets that were stored as variables are listed like those that are sealed.
        let hidden = workspace.variables.extract_if(.., |name, value| is_secret_variable(name.as_str(), value));
        workspace.secrets.extend(hidden.map(|(name, _)| name));
    }
    workspaces
}

async fn create(api: Arc<Api>, call: Call<(), NoQuery, CreateWorkspace>) -> ApiResult<Workspace> {
    let CreateWorkspace { name, stub, tags } = call.body;
    let command = Command::CreateWorkspace(command::CreateWorkspace { name, stub, tags });
    let Outcome::Workspace(id) = api.propose(call.key.attach_to(command)).await? else {
        return Err(unexpected_outcome());
    };
    api.read(State::workspaces)
        .into_iter()
        .find(|workspace| workspace.id == id)
        .ok_or_else(|| Failure::not_found("workspace_not_found", "The workspace was removed in the meantime."))
}

async fn remove(api: Arc<Api>, call: Call<WorkspaceStub>) -> ApiResult<()> {
    let workspace = call.path;
    // An application may have been deleted a moment ago, through another pacemaker.
    api.catch_up().await;
    if api.read(|state| has_only_deleted_applications(state, &workspace)) {
        let warning = "the deleted applications of the workspace can then no longer be brought back";
        consent::require_yes(&consent::read_header(&call.headers)?, warning)?;
    }

    let command = Command::DeleteWorkspace(DeleteWorkspace { workspace });
    api.submit(call.key.attach_to(command)).await
}

/// True if a workspace can be deleted, and would take deleted applications with it.
fn has_only_deleted_applications(state: &State, stub: &WorkspaceStub) -> bool {
    state.workspaces().iter().find(|workspace| workspace.stub == *stub).is_some_and(|workspace| {
        state.applications().values().all(|application| application.workspace != workspace.id)
            && state.deleted_applications().iter().any(|deleted| deleted.workspace == workspace.id)
    })
}

async fn quota(api: Arc<Api>, call: Call<WorkspaceStub>) -> ApiResult<QuotaView> {
    let stub = call.path;
    let view = api.read(|state| {
        let workspace = state.workspaces().into_iter().find(|workspace| workspace.stub == stub)?;
        Some(QuotaView { limits: workspace.limits, used: workspaces::used_in(state, &stub)? })
    });
    let missing = || format!("There is no workspace `{stub}`; `pm workspace list` lists all.");
    view.ok_or_else(|| Failure::not_found("workspace_not_found", missing()))
}

async fn limit(api: Arc<Api>, call: Call<WorkspaceStub, NoQuery, WorkspaceLimits>) -> ApiResult<()> {
    check_administrator(&api, &call.caller)?;
    let command = Command::LimitWorkspace(LimitWorkspace { workspace: call.path, limits: call.body });
    api.submit(call.key.attach_to(command)).await
}

async fn change(api: Arc<Api>, call: Call<WorkspaceStub, NoQuery, WorkspaceChange>) -> ApiResult<()> {
    if call.body.policy.is_some() {
        check_administrator(&api, &call.caller)?;
    }

    let mut change = call.body;
    for (name, value) in &mut change.secrets {
        if let Some(value) = value {
            *value = Secret::new(seal(&api, name, value)?.0);
        }
    }

    // A secret may have been set a moment ago, through another pacemaker.
    api.catch_up().await;
    let workspace = api.read(State::workspaces).into_iter().find(|workspace| workspace.stub == call.path);
    if let Some(workspace) = workspace {
        seal_variables(&api, &workspace, &mut change)?;
    }

    let command = Command::ChangeWorkspace(ChangeWorkspace { workspace: call.path, change });
    api.submit(call.key.attach_to(command)).await
}

/// Moves the variables that are secrets to the secrets of a change, sealed.
fn seal_variables(api: &Api, workspace: &Workspace, change: &mut WorkspaceChange) -> ApiResult<()> {
    for (name, text) in change.variables.clone() {
        let Some(text) = text else { continue };
        if change.secrets.contains_key(&name) {
            continue;
        }

        let was_secret = workspace.secrets.contains(&name);
        if has_reference(&text) && (was_secret || is_secret_variable(name.as_str(), &text)) {
            return Err(invalid(format!(
                "`{name}` is a secret, and the secrets of a workspace cannot have references; set it for each \
                 application with `pm env set`."
            )));
        }

        let sealed = seal(api, &name, &Secret::new(text.clone()))?;
        let new = NewValue { name: name.as_str(), plain: (!was_secret).then_some(text.as_str()), sealed };
        if let Value::Secret(Sealed(sealed)) = api.read(|state| value_to_store(state, new, None)) {
            change.variables.remove(&name);
            change.secrets.insert(name, Some(Secret::new(sealed)));
        }
    }

    // A secret that was stored as a variable is listed as a secret, so clients remove it as one.
    for (name, value) in &change.secrets {
        let is_listed_as_secret =
            workspace.variables.get(name).is_some_and(|text| is_secret_variable(name.as_str(), text));
        if value.is_none() && is_listed_as_secret {
            change.variables.entry(name.clone()).or_insert(None);
        }
    }
    Ok(())
}

/// A role for a workspace does not allow changing its limits or its policy.
fn check_administrator(api: &Api, caller: &Caller) -> ApiResult<()> {
    let Some(user) = caller.user() else {
        return Ok(());
    };
    api.read(|state| {
        if !rights::allows(state, &user.holder.rights, UserRole::Admin, Scope::Cluster) {
            return Err(user.missing_role(state, UserRole::Admin, Some(Scope::Cluster)));
        }
        Ok(())
    })
}

/// An `Idempotency-Key` was already used for a different request.
pub(crate) fn unexpected_outcome() -> Failure {
    Failure::conflict(
        "idempotency_key_reused",
        "The Idempotency-Key was already used.",
        "The Idempotency-Key was already used for a different request; use a new key for each change.",
    )
}
