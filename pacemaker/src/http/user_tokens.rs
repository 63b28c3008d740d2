//! Tokens of people and programs.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::api::NoQuery;
use common::api::tokens::{CREATE, CreateToken, LIST, REVOKE, TokenView};
use common::id::{TokenId, WorkspaceId};
use common::protocol::Feature;
use common::rights::UserRole;
use common::user::UserName;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{self, Command, RevokeToken};
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::records::users::{AccessToken, Scope};
use pacemaker_core::users::rights::{self, ADMINISTRATOR};
use pacemaker_views::users::tokens::{TokenList, access_token, access_tokens};

use super::users::{RequestedScope, scope_required};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::scopes::unknown_scope;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&LIST, list), typed_route(&CREATE, create), typed_route(&REVOKE, revoke)]
}

async fn list(api: Arc<Api>, call: Call) -> ApiResult<Vec<TokenView>> {
    Ok(api.read(|state| {
        let TokenList { mut tokens, has_first_token } = access_tokens(state);
        tokens.retain(|token| is_visible(state, &call.caller, Some(token)));

        let shows_first_token = has_first_token && is_visible(state, &call.caller, None);
        let first_token = shows_first_token.then(|| TokenView {
            id: TokenId(0),
            name: ADMINISTRATOR.to_owned(),
            role: UserRole::Admin,
            workspace: None,
            other_workspaces: Vec::new(),
            application: None,
            domains_only: false,
            created: None,
            created_by: None,
            owner: None,
            expires: None,
            last_used: None,
        });

        let other_tokens = tokens.into_iter().map(|token| view(state, token));
        first_token.into_iter().chain(other_tokens).collect()
    }))
}

fn view(state: &State, token: AccessToken) -> TokenView {
    let (_, application) = scope_names(state, token.scope);
    // Deleted workspaces are left out, because the token still works in the others.
    let mut workspaces = token.grants().into_iter().filter_map(|grant| scope_names(state, grant.scope).0);
    let workspace = workspaces.next();
    let is_deleted = token.scope != Scope::Cluster && workspace.is_none();
    TokenView {
        id: token.id,
        name: token.name,
        role: token.role,
        workspace,
        other_workspaces: workspaces.collect(),
        application: if is_deleted { Some("(deleted)".to_owned()) } else { application.map(|name| name.to_string()) },
        domains_only: token.domains_only,
        created: Some(token.created),
        created_by: token.by,
        owner: token.owner,
        expires: token.expires,
        last_used: token.last_used,
    }
}

async fn create(api: Arc<Api>, call: Call<(), NoQuery, CreateToken>) -> ApiResult<TokenView> {
    let request = call.body;
    let requested = RequestedScope {
        workspace: request.workspace.as_ref(),
        application: request.application,
        whole_cluster: request.whole_cluster,
    };
    let scope = visible_scope(&api, &call.caller, requested)?;
    let owner = authorize_token_creation(&api, &call.caller, request.role, scope)?;
    let other_workspaces = authorize_other_workspaces(&api, &call.caller, &request)?;

    let hash = request.hash;
    let stored_token = || {
        api.read(|state| Some(view(state, access_token(state, hash.as_str())?.clone())))
            .filter(|token| token.name == request.name && token.role == request.role)
    };
    // The client repeats the request because it lost the answer. The expiry date stays the same.
    if let Some(token) = stored_token() {
        return Ok(token);
    }

    let command = Command::CreateToken(command::CreateToken {
        name: request.name.clone(),
        hash: hash.clone(),
        role: request.role,
        scope,
        other_workspaces,
        domains_only: request.domains_only,
        expires: request.ttl.map(|ttl| wall_clock().after(ttl)),
        owner,
    });
    match api.propose(call.key.without_key().attach_to(command)).await {
        Ok(_) => stored_token()
            .ok_or_else(|| Failure::not_found("token_not_found", "The token was revoked in the meantime.")),
        Err(failure) => stored_token().ok_or(failure),
    }
}

/// The scope of a new token. A scope that the caller may not see is refused as if it did not exist.
fn visible_scope(api: &Api, caller: &Caller, requested: RequestedScope<'_>) -> ApiResult<Scope> {
    api.read(|state| {
        let Some(scope) = requested.look_up(state)? else {
            // Root on a pacemaker's machine creates a token to get back into the whole cluster.
            let is_root = caller.user().is_none();
            // Upgrade from format 7: until it is complete, `pm` asks for the whole cluster by naming no scope.
            if is_root || !state.supports(Feature::ExplicitScopes) {
                return Ok(Scope::Cluster);
            }
            return Err(scope_required("A token needs a scope."));
        };

        let is_visible = scope == Scope::Cluster || caller.has_role(state, UserRole::Viewer, scope);
        if !is_visible {
            return Err(unknown_scope(requested.workspace, requested.application));
        }
        Ok(scope)
    })
}

/// Checks that the caller may give the token its role in each of its other workspaces, and returns their IDs.
fn authorize_other_workspaces(api: &Api, caller: &Caller, request: &CreateToken) -> ApiResult<BTreeSet<WorkspaceId>> {
    let mut ids = BTreeSet::new();
    for stub in request.other_workspaces.iter().filter(|stub| request.workspace.as_ref() != Some(*stub)) {
        let requested = RequestedScope { workspace: Some(stub), application: None, whole_cluster: false };
        let scope = visible_scope(api, caller, requested)?;
        authorize_token_creation(api, caller, request.role, scope)?;
        if let Scope::Workspace(id) = scope {
            ids.insert(id);
        }
    }
    Ok(ids)
}

/// Checks that the caller may create a token with `role` in `scope`, and returns the token's owner. A token never
/// allows more than its owner may do.
fn authorize_token_creation(api: &Api, caller: &Caller, role: UserRole, scope: Scope) -> ApiResult<Option<UserName>> {
    let Some(user) = caller.user() else {
        return Ok(None);
    };
    let holder = &user.holder;
    api.read(|state| {
        let is_administrator = rights::allows(state, &holder.rights, UserRole::Admin, Scope::Cluster);
        let has_role_by_login = holder.is_login && rights::allows(state, &holder.rights, role, scope);
        if is_administrator || has_role_by_login {
            return Ok(holder.user.clone());
        }

        // A program's token needs the role `admin`, or anyone who has such a token could create more tokens.
        let (required, required_scope) =
            if holder.is_login { (role, scope) } else { (UserRole::Admin, Scope::Cluster) };
        Err(user.missing_role(state, required, Some(required_scope)))
    })
}

/// True if the caller may see the token, and revoke it.
fn is_visible(state: &State, caller: &Caller, token: Option<&AccessToken>) -> bool {
    let user = caller.user().and_then(|user| user.holder.user.as_ref());
    let owner = token.and_then(|token| token.owner.as_ref());
    let is_own = user.is_some() && user == owner;
    caller.has_role(state, UserRole::Admin, Scope::Cluster) || is_own
}

async fn revoke(api: Arc<Api>, call: Call<TokenId>) -> ApiResult<()> {
    let id = call.path;
    let may_revoke = || {
        api.read(|state| {
            let tokens = access_tokens(state).tokens;
            let token = tokens.iter().find(|token| token.id == id);
            is_visible(state, &call.caller, token)
        })
    };

    if !may_revoke() {
        api.catch_up().await;
        if !may_revoke() {
            return Err(Failure::not_found(
                "token_not_found",
                format!("There is no token {id}; `pm user token list` lists yours."),
            ));
        }
    }

    let command = Command::RevokeToken(RevokeToken { token: id });
    api.submit(call.key.attach_to(command)).await
}
