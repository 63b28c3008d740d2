//! Tokens of people and programs.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::tokens::{CREATE, CreateToken, LIST, REVOKE, TokenView};
use common::id::TokenId;
use common::rights::UserRole;
use common::user::UserName;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{self, Command, RevokeToken};
use pacemaker_core::records::users::{AccessToken, Scope};
use pacemaker_core::users::ADMINISTRATOR;

use super::users::{scope, unknown_scope};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::{ApiResult, Failure};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&LIST, list), typed(&CREATE, create), typed(&REVOKE, revoke)]
}

async fn list(api: Arc<Api>, call: Call) -> ApiResult<Vec<TokenView>> {
    Ok(api.read(|state| {
        let (mut tokens, has_first) = state.access_tokens();
        tokens.retain(|token| is_visible(state, &call.caller, Some(token)));
        let shows_first = has_first && is_visible(state, &call.caller, None);
        let first = shows_first.then(|| TokenView {
            id: TokenId(0),
            name: ADMINISTRATOR.to_owned(),
            role: UserRole::Admin,
            workspace: None,
            application: None,
            created: None,
            created_by: None,
            owner: None,
            expires: None,
            last_used: None,
        });
        let others = tokens.into_iter().map(|token| view(state, token));
        first.into_iter().chain(others).collect()
    }))
}

fn view(state: &State, token: AccessToken) -> TokenView {
    let (workspace, application) = state.scope_names(token.scope);
    let is_deleted = token.scope != Scope::Cluster && workspace.is_none();
    TokenView {
        id: token.id,
        name: token.name,
        role: token.role,
        workspace,
        application: match is_deleted {
            true => Some("(deleted)".to_owned()),
            false => application.map(|name| name.to_string()),
        },
        created: Some(token.created),
        created_by: token.by,
        owner: token.owner,
        expires: token.expires,
        last_used: token.last_used,
    }
}

async fn create(api: Arc<Api>, call: Call<(), NoQuery, CreateToken>) -> ApiResult<TokenView> {
    let request = call.body;
    let scope = api.read(|state| {
        let scope = scope(state, request.workspace.as_ref(), request.application)?;
        let is_visible = scope == Scope::Cluster || call.caller.has_role(state, UserRole::Viewer, scope);
        is_visible.then_some(scope).ok_or_else(|| unknown_scope(request.workspace.as_ref(), request.application))
    })?;
    let owner = owner(&api, &call.caller, request.role, scope)?;
    let hash = request.hash;
    let known = || {
        let token = api.read(|state| Some(view(state, state.access_token(hash.as_str())?.clone())));
        token.filter(|token| token.name == request.name && token.role == request.role)
    };
    // The client repeats the request because it lost the answer. The expiry date stays the same.
    if let Some(token) = known() {
        return Ok(token);
    }
    let command = Command::CreateToken(command::CreateToken {
        name: request.name.clone(),
        hash: hash.clone(),
        role: request.role,
        scope,
        expires: request.ttl.map(|ttl| wall_clock().after(ttl)),
        owner,
    });
    match api.propose(call.key.without_key().once(command)).await {
        Ok(_) => known().ok_or_else(|| Failure::not_found("token_not_found", "The token was revoked in the meantime.")),
        Err(failure) => known().ok_or(failure),
    }
}

/// The owner of the new token, which never allows more than its owner may do.
fn owner(api: &Api, caller: &Caller, role: UserRole, scope: Scope) -> ApiResult<Option<UserName>> {
    let Some(user) = caller.user() else {
        return Ok(None);
    };
    let holder = &user.holder;
    api.read(|state| {
        let is_administrator = state.allows(&holder.rights, UserRole::Admin, Scope::Cluster);
        if is_administrator || holder.is_login && state.allows(&holder.rights, role, scope) {
            return Ok(holder.user.clone());
        }
        // Otherwise, anyone with a program's token could create more tokens.
        let (required, required_scope) = match holder.is_login {
            true => (role, scope),
            false => (UserRole::Admin, Scope::Cluster),
        };
        Err(user.missing_role(state, required, Some(required_scope)))
    })
}

/// True if the caller may see the token, and revoke it.
fn is_visible(state: &State, caller: &Caller, token: Option<&AccessToken>) -> bool {
    let is_own = || {
        let user = caller.user()?.holder.user.as_ref()?;
        Some(token?.owner.as_ref() == Some(user))
    };
    caller.has_role(state, UserRole::Admin, Scope::Cluster) || is_own().unwrap_or_default()
}

async fn revoke(api: Arc<Api>, call: Call<TokenId>) -> ApiResult<()> {
    let id = call.path;
    let is_known = || {
        api.read(|state| {
            let (tokens, _) = state.access_tokens();
            let token = tokens.iter().find(|token| token.id == id);
            is_visible(state, &call.caller, token)
        })
    };
    if !is_known() {
        api.catch_up().await;
        if !is_known() {
            return Err(Failure::not_found(
                "token_not_found",
                format!("There is no token {id}; `pm user token list` lists yours."),
            ));
        }
    }
    let command = Command::RevokeToken(RevokeToken { token: id });
    api.submit(call.key.once(command)).await
}
