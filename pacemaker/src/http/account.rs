//! The account of the user who is logged in, and its sessions.

use std::cmp::Reverse;
use std::sync::Arc;

use common::api::account::{AccountSession, AccountView, END_OTHER_SESSIONS, END_SESSION, VIEW};
use common::id::TokenId;
use common::user::UserName;
use futures_util::future::try_join_all;
use node::tls::wall_clock;
use pacemaker_core::command::{Command, LogOut};

use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&VIEW, view),
        typed_route(&END_SESSION, end_session),
        typed_route(&END_OTHER_SESSIONS, end_other_sessions),
    ]
}

/// The user and the session of a request. Tokens for programs have no access to the account of their creator.
pub(super) fn session_of(caller: &Caller) -> ApiResult<(&UserName, TokenId)> {
    caller
        .user()
        .map(|user| &user.holder)
        .filter(|holder| holder.is_login)
        .and_then(|holder| holder.user.as_ref().zip(holder.token))
        .ok_or_else(|| {
            Failure::conflict(
                "no_session",
                "This token is not a login.",
                "Only users have an account: log in as a user.",
            )
        })
}

fn account(api: &Api, caller: &Caller) -> ApiResult<AccountView> {
    let (name, current) = session_of(caller)?;
    let now = wall_clock();

    Ok(api.read(|state| {
        let user = state.users().persons.get(name);
        let mut sessions: Vec<AccountSession> = state
            .users()
            .sessions
            .values()
            .filter(|session| session.person == *name && now < session.expires)
            .map(|session| AccountSession {
                id: session.id,
                is_current: session.id == current,
                address: session.address,
                created: session.created,
                last_used: session.last_used,
                expires: session.expires,
            })
            .collect();
        sessions.sort_by_key(|session| Reverse(session.id));

        AccountView {
            has_password: user.is_some_and(|user| user.password.is_some()),
            has_second_factor: user.is_some_and(|user| user.second_factor.is_some()),
            needs_second_factor: caller.user().is_some_and(|user| user.holder.lacks_second_factor),
            recovery_codes: user.and_then(|user| user.second_factor.as_ref()).map_or(0, |factor| factor.recovery.len()),
            sessions,
        }
    }))
}

async fn view(api: Arc<Api>, call: Call) -> ApiResult<AccountView> {
    account(&api, &call.caller)
}

async fn end_session(api: Arc<Api>, call: Call<TokenId>) -> ApiResult<()> {
    end_selected_sessions(&api, &call.caller, |session| session.id == call.path).await
}

async fn end_other_sessions(api: Arc<Api>, call: Call) -> ApiResult<()> {
    end_selected_sessions(&api, &call.caller, |session| !session.is_current).await
}

/// Ends some of the caller's own sessions. It is not an error if there are none, so a request can be repeated.
async fn end_selected_sessions(
    api: &Api,
    caller: &Caller,
    is_selected: impl Fn(&AccountSession) -> bool,
) -> ApiResult<()> {
    // A session may have begun a moment ago, through another pacemaker.
    api.proposer.barrier().await?;
    let mut sessions = account(api, caller)?.sessions;
    sessions.retain(is_selected);

    let mut proposals = Vec::new();
    for AccountSession { id, .. } in sessions {
        proposals.push(api.propose(Command::LogOut(LogOut { session: id })));
    }
    try_join_all(proposals).await.map(drop)
}
