//! Users, groups and their roles.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::users::{
    GROUPS, GrantedRole, GroupView, INVITATION_TTL_MAX, INVITE, InviteUser, LIST, LoginKind, PROVIDER, ProviderView,
    REMOVE, RemovalQuery, RoleView, SET_PROVIDER, SET_ROLE, SetRole, UserView, default_claim,
};
use common::id::{ApplicationId, WorkspaceStub};
use common::rights::UserRole;
use common::user::UserName;
use http::StatusCode;
use node::openid::issuer_url;
use pacemaker_core::State;
use pacemaker_core::command::{self, Command, RemoveUser, SetProvider};
use pacemaker_core::lookups::scopes::{scope_names, workspace_scope};
use pacemaker_core::records::users::{Grant, Provider, Scope, User};
use pacemaker_core::users::accounts::Grantee;
use pacemaker_core::users::rights;
use pacemaker_views::users::roles::implied_scope;
use pacemaker_views::users::tokens::access_tokens;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::scopes::unknown_scope;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&LIST, list),
        typed_route(&INVITE, invite),
        typed_route(&REMOVE, remove),
        typed_route(&SET_ROLE, set_role),
        typed_route(&GROUPS, groups),
        typed_route(&SET_PROVIDER, set_provider),
        typed_route(&PROVIDER, provider),
    ]
}

async fn list(api: Arc<Api>, _: Call) -> ApiResult<Vec<UserView>> {
    Ok(api.read(|state| state.users().persons.iter().map(|(name, user)| view(state, name, user)).collect()))
}

fn view(state: &State, name: &UserName, user: &User) -> UserView {
    let sessions = state.users().sessions.values().filter(|session| session.person == *name).count();
    let tokens = access_tokens(state).tokens;
    let owned_tokens = tokens.into_iter().filter(|token| token.owner.as_ref() == Some(name));

    UserView {
        name: name.clone(),
        roles: roles(state, &rights::grants_of(state, user)),
        groups: user.groups.iter().cloned().collect(),
        logs_in: match (&user.subject, &user.password) {
            (Some(_), _) => LoginKind::Provider,
            (None, Some(_)) => LoginKind::Password,
            (None, None) => LoginKind::Invited,
        },
        has_second_factor: user.second_factor.is_some(),
        invited_until: user.invitation.as_ref().map(|invitation| invitation.expires),
        created: user.created,
        created_by: user.by.clone(),
        last_login: user.last_login,
        sessions: u64::try_from(sessions).unwrap_or(u64::MAX),
        tokens: owned_tokens.map(|token| token.name).collect(),
    }
}

/// Roles as people read them.
pub(crate) fn roles(state: &State, grants: &[Grant]) -> Vec<RoleView> {
    let view = |grant: &Grant| {
        let (workspace, application) = scope_names(state, grant.scope);
        let is_deleted = grant.scope != Scope::Cluster && workspace.is_none();
        RoleView {
            role: grant.role,
            workspace,
            application: if is_deleted {
                Some("(deleted)".to_owned())
            } else {
                application.map(|name| name.to_string())
            },
        }
    };
    grants.iter().map(view).collect()
}

/// The members of a request that say what a role or a token covers.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestedScope<'a> {
    pub(super) workspace: Option<&'a WorkspaceStub>,
    pub(super) application: Option<ApplicationId>,
    pub(super) whole_cluster: bool,
}

impl<'a> RequestedScope<'a> {
    pub(super) fn of_invitation(role: &'a GrantedRole) -> Self {
        Self { workspace: role.workspace.as_ref(), application: role.application, whole_cluster: role.whole_cluster }
    }

    pub(super) fn of_role_change(request: &'a SetRole) -> Self {
        Self {
            workspace: request.workspace.as_ref(),
            application: request.application,
            whole_cluster: request.whole_cluster,
        }
    }

    /// The scope that the request names; none if it names no scope.
    pub(super) fn look_up(self, state: &State) -> ApiResult<Option<Scope>> {
        let scope = match (self.workspace, self.application, self.whole_cluster) {
            (None, None, false) => return Ok(None),
            (None, None, true) => Some(Scope::Cluster),
            (Some(stub), None, false) => workspace_scope(state, stub),
            (None, Some(id), false) => state.applications().contains_key(&id).then_some(Scope::Application(id)),
            _ => return Err(invalid("Give only one scope: an application, a workspace, or the whole cluster.")),
        };
        scope.map(Some).ok_or_else(|| unknown_scope(self.workspace, self.application))
    }

    /// The scope in which the request sets `role`, or removes the role.
    pub(super) fn for_role(self, state: &State, grantee: &Grantee, role: Option<UserRole>) -> ApiResult<Scope> {
        self.look_up(state)?.or_else(|| implied_scope(state, grantee, role)).ok_or_else(|| {
            scope_required("The role needs a scope, because this user or group does not have exactly one role yet.")
        })
    }
}

/// The refusal of a role or a token without a scope.
pub(super) fn scope_required(reason: &str) -> Failure {
    let detail = format!(
        "{reason} Choose an application (--app), a workspace (--in), or the whole cluster (--whole-cluster). In the \
         API, these are `application`, `workspace` and `whole_cluster`."
    );
    Failure::unprocessable("scope_required", "The scope is missing.", detail)
}

pub(super) fn invalid(reason: impl Into<String>) -> Failure {
    let status = StatusCode::UNPROCESSABLE_ENTITY;
    Failure::new(status, "invalid", "A value is not allowed.", reason)
}

async fn invite(api: Arc<Api>, call: Call<(), NoQuery, InviteUser>) -> ApiResult<UserView> {
    let request = call.body;
    if request.ttl.0 == 0 || request.ttl > INVITATION_TTL_MAX {
        let reason = format!("An invitation can be valid for {INVITATION_TTL_MAX} at most.");
        return Err(invalid(reason));
    }

    // A role whose scope is kept may have been given a moment ago, through another pacemaker.
    api.catch_up().await;
    let grant = match &request.role {
        Some(requested) => {
            let grantee = Grantee::Person(request.name.clone());
            let role = requested.role;
            let scope =
                api.read(|state| RequestedScope::of_invitation(requested).for_role(state, &grantee, Some(role)))?;
            Some(Grant { role, scope })
        }
        None => None,
    };

    let user = request.name.clone();
    let command =
        Command::InviteUser(command::InviteUser { person: request.name, hash: request.hash, ttl: request.ttl, grant });
    api.propose(call.key.attach_to(command)).await?;

    api.read(|state| Some(view(state, &user, state.users().persons.get(&user)?)))
        .ok_or_else(|| Failure::not_found("person_not_found", "The user was removed in the meantime."))
}

async fn remove(api: Arc<Api>, call: Call<UserName, RemovalQuery>) -> ApiResult<()> {
    let command =
        Command::RemoveUser(RemoveUser { person: call.path, keeps_tokens: call.query.keep_tokens.unwrap_or_default() });
    api.submit(call.key.attach_to(command)).await
}

async fn set_role(api: Arc<Api>, call: Call<(), NoQuery, SetRole>) -> ApiResult<()> {
    let request = call.body;
    let grantee = match (request.person.clone(), request.group.clone()) {
        (Some(user), None) => Grantee::Person(user),
        (None, Some(group)) => Grantee::Group(group),
        (Some(_), Some(_)) | (None, None) => {
            return Err(invalid("Give either a `person` or a `group`."));
        }
    };

    // The role whose scope is kept may have been given a moment ago, through another pacemaker.
    api.catch_up().await;
    let scope = api.read(|state| RequestedScope::of_role_change(&request).for_role(state, &grantee, request.role))?;
    let command = Command::SetRole(command::SetRole { grantee, role: request.role, scope });
    api.submit(call.key.attach_to(command)).await
}

async fn groups(api: Arc<Api>, _: Call) -> ApiResult<Vec<GroupView>> {
    Ok(api.read(|state| {
        state
            .users()
            .groups
            .iter()
            .map(|(name, grants)| GroupView { name: name.clone(), roles: roles(state, grants) })
            .collect()
    }))
}

async fn set_provider(api: Arc<Api>, call: Call<(), NoQuery, ProviderView>) -> ApiResult<()> {
    let request = call.body;
    let provider = match request.issuer {
        None => None,
        Some(issuer) => {
            issuer_url(&issuer).map_err(|error| invalid(format!("{error}.")))?;
            if request.client.is_empty() || request.groups_claim.is_empty() {
                return Err(invalid(
                    "`client`, the cluster's ID at the provider, and `groups_claim` must not be empty.",
                ));
            }
            Some(Provider {
                issuer,
                client: request.client,
                groups_claim: request.groups_claim,
                trusts_addresses: request.trusts_addresses,
            })
        }
    };

    let command = Command::SetProvider(SetProvider { provider });
    api.submit(call.key.attach_to(command)).await
}

async fn provider(api: Arc<Api>, _: Call) -> ApiResult<ProviderView> {
    let provider = api.read(|state| state.users().provider.clone());
    Ok(provider.map_or_else(
        || ProviderView { issuer: None, client: String::new(), groups_claim: default_claim(), trusts_addresses: false },
        |provider| ProviderView {
            issuer: Some(provider.issuer),
            client: provider.client,
            groups_claim: provider.groups_claim,
            trusts_addresses: provider.trusts_addresses,
        },
    ))
}
