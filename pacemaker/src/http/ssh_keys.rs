//! The SSH keys of users.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::ssh_keys::{ADD, LIST, NewSshKey, REMOVE, SshKeyView};
use common::digest::Digest;
use common::id::TokenId;
use common::rights::UserRole;
use common::user::UserName;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{AddSshKey, Command, RemoveSshKey};
use pacemaker_core::records::users::Scope;

use crate::http::Api;
use crate::http::account::session_of;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::ssh::keys;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&LIST, list), typed_route(&ADD, add), typed_route(&REMOVE, remove)]
}

/// True if the caller may manage the keys of a user. A key has all rights of its user, so a program's token does not
/// count for its creator, and a node is not an administrator here.
fn may_manage(state: &State, caller: &Caller, user: &UserName) -> bool {
    let is_owner = session_of(caller).is_ok_and(|(logged_in, _)| logged_in == user);
    let is_administrator = caller.user().is_some() && caller.has_role(state, UserRole::Admin, Scope::Cluster);
    is_owner || is_administrator
}

/// The keys that the caller may manage.
fn visible_keys(api: &Api, caller: &Caller) -> Vec<SshKeyView> {
    let mut views: Vec<SshKeyView> = api.read(|state| {
        state
            .users()
            .ssh_keys
            .values()
            .filter(|key| may_manage(state, caller, &key.person))
            .map(|key| SshKeyView {
                id: key.id,
                user: key.person.clone(),
                name: key.name.clone(),
                fingerprint: key.fingerprint.clone(),
                created: key.created,
                last_used: key.last_used,
            })
            .collect()
    });
    views.sort_by_key(|view| view.id);
    views
}

async fn list(api: Arc<Api>, call: Call) -> ApiResult<Vec<SshKeyView>> {
    Ok(visible_keys(&api, &call.caller))
}

async fn add(api: Arc<Api>, call: Call<(), NoQuery, NewSshKey>) -> ApiResult<SshKeyView> {
    let account = match call.body.user {
        Some(user) => user,
        None => session_of(&call.caller)?.0.clone(),
    };
    if !api.read(|state| may_manage(state, &call.caller, &account)) {
        return Err(call.caller.forbidden());
    }

    let key = keys::read(&call.body.public_key)
        .map_err(|reason| Failure::bad_request("key_invalid", format!("The key cannot be used: {reason}.")))?;
    let created = wall_clock();
    let token = keys::token(&api.context.sealer, &key.fingerprint, created);
    let command = Command::AddSshKey(AddSshKey {
        person: account,
        name: key.name,
        fingerprint: key.fingerprint.clone(),
        created,
        hash: Digest::of(token.reveal().as_bytes()),
    });
    api.propose(call.key.without_key().attach_to(command)).await?;

    visible_keys(&api, &call.caller).into_iter().find(|view| view.fingerprint == key.fingerprint).ok_or_else(not_found)
}

async fn remove(api: Arc<Api>, call: Call<TokenId>) -> ApiResult<()> {
    // The key may have been added a moment ago, through another pacemaker.
    api.catch_up().await;
    let key = call.path;
    if visible_keys(&api, &call.caller).iter().all(|view| view.id != key) {
        return Err(not_found());
    }

    let command = Command::RemoveSshKey(RemoveSshKey { key });
    api.submit(call.key.attach_to(command)).await
}

fn not_found() -> Failure {
    let reason = "There is no such key; `pm user key list` lists yours.";
    Failure::not_found("key_not_found", reason)
}
