//! Logging in and out.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Extension, Json};
use common::api::NoQuery;
use common::api::sessions::{
    ConsoleOpened, INVITED_USER, InvitationQuestion, LOG_IN, LOG_OUT, LogInProof, LogInRequest, OPEN_CONSOLE,
    PASSWORD_MAX_CHARACTERS, PASSWORD_MIN_CHARACTERS, SessionView, WHOAMI, WhoamiView,
};
use common::digest::Digest;
use common::secret::Secret;
use common::time::Span;
use common::user::UserName;
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};
use node::tls::wall_clock;
use pacemaker_core::command::{Command, LogIn, LogOut};
use pacemaker_core::records::users::{Author, SecondFactor};
use pacemaker_core::users::sessions::Proof;

use super::users::roles;
use crate::auth::openid::{self, LoginRefusal};
use crate::auth::random::random_key;
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::passwords::check_password;
use crate::http::second_factor::check_code;

/// How long a login with a password is valid.
const PASSWORD_LOGIN_TTL: Span = Span::seconds(30 * 24 * 3600);
/// How long a login with a provider is valid: short, so that people who leave the company lose access within a day.
const PROVIDER_LOGIN_TTL: Span = Span::seconds(24 * 3600);

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&LOG_IN, log_in),
        typed_route(&INVITED_USER, show_invited_user),
        typed_route(&LOG_OUT, log_out),
        raw_route(&OPEN_CONSOLE, post(open_console)),
        typed_route(&WHOAMI, whoami),
    ]
}

/// A login whose proof was checked.
struct VerifiedLogin {
    user: UserName,
    proof: Proof,
    code: Option<SecondFactor>,
    password: Option<Secret>,
    ttl: Span,
}

async fn log_in(api: Arc<Api>, call: Call<(), NoQuery, LogInRequest>) -> ApiResult<SessionView> {
    let hash = call.body.hash.clone();
    let proposed = match verify(&api, call.body, call.sender.0).await? {
        Some(login) => api.propose(authored_by_user(login, Command::LogIn)).await.map(drop),
        // The client repeats the request because it lost the answer.
        None => Ok(()),
    };

    find_session(&api, &hash).ok_or_else(|| {
        let ended = || Failure::not_found("session_not_found", "The login was ended in the meantime.");
        proposed.err().unwrap_or_else(ended)
    })
}

/// The command for a login, with its user as the author.
pub(super) fn authored_by_user(login: LogIn, command: impl FnOnce(LogIn) -> Command) -> Command {
    let author = Author { name: login.person.to_string(), address: login.address };
    let key = random_key().unwrap_or_else(|| format!("login {}", login.hash.as_str()));
    command(login).with_key(key).with_author(Some(author))
}

/// Checks the proof of a login. Returns none if its session already exists.
pub(super) async fn verify(api: &Api, request: LogInRequest, address: Option<IpAddr>) -> ApiResult<Option<LogIn>> {
    if !api.is_ready() {
        return Err(Failure::unavailable(
            "not_ready",
            "This pacemaker has just started and is catching up with its log.",
        ));
    }

    // This always catches up, so that the duration does not reveal which users exist.
    api.catch_up().await;
    let LogInRequest { hash, proof } = request;
    if find_session(api, &hash).is_some() {
        return Ok(None);
    }

    let login = match proof {
        LogInProof::Password { name, password, code, new_password } => {
            if let Some(new_password) = &new_password {
                check_strength(new_password)?;
            }
            let mut login = with_password(api, name, &password, address).await?;
            login.code = check_code(api, &login.user, code.as_ref())?;
            if let Some(new_password) = &new_password {
                login.password = Some(hash_password(api, new_password).await?);
            }
            login
        }
        LogInProof::Invitation { invitation, new_password } => with_invitation(api, &invitation, &new_password).await?,
        LogInProof::Provider { id_token, access_token } => {
            // Each attempt makes this pacemaker ask the provider.
            api.logins.guesses.take_address(address)?;
            let login = with_provider(api, &id_token, access_token.as_ref(), &hash).await?;
            api.logins.guesses.refund_address(address);
            login
        }
    };

    Ok(Some(LogIn {
        person: login.user,
        hash,
        expires: wall_clock().after(login.ttl),
        address,
        proof: login.proof,
        code: login.code,
        password: login.password,
    }))
}

fn find_session(api: &Api, hash: &Digest) -> Option<SessionView> {
    api.read(|state| {
        let session = state.users().sessions.get(hash.as_str())?;
        Some(SessionView { person: session.person.clone(), expires: session.expires })
    })
}

async fn with_password(
    api: &Api,
    user: UserName,
    password: &Secret,
    address: Option<IpAddr>,
) -> ApiResult<VerifiedLogin> {
    let Some(stored_hash) = check_password(api, &user, password, address).await? else {
        return Err(refused(
            "The name or the password is wrong. If you have lost your password, ask an administrator for \
             an invitation.",
        ));
    };
    Ok(VerifiedLogin { user, proof: Proof::Password(stored_hash), code: None, password: None, ttl: PASSWORD_LOGIN_TTL })
}

async fn show_invited_user(api: Arc<Api>, call: Call<(), NoQuery, InvitationQuestion>) -> ApiResult<UserName> {
    api.catch_up().await;
    invited_user(&api, &Digest::of(call.body.invitation.reveal().as_bytes()))
}

/// The user whose invitation has this hash. An unknown invitation counts as a failed attempt.
fn invited_user(api: &Api, hash: &Digest) -> ApiResult<UserName> {
    let user = api.read(|state| {
        state
            .users()
            .persons
            .iter()
            .find(|(_, user)| user.invitation.as_ref().is_some_and(|pending| pending.hash == *hash))
            .map(|(name, _)| name.clone())
    });
    let Some(user) = user else {
        api.attempts.take()?;
        return Err(refused(
            "The invitation is unknown, or was already used or replaced; \
             an administrator can create another one with `pm user invite`.",
        ));
    };
    Ok(user)
}

async fn with_invitation(api: &Api, invitation: &Secret, password: &Secret) -> ApiResult<VerifiedLogin> {
    check_strength(password)?;
    let hash = Digest::of(invitation.reveal().as_bytes());

    let user = invited_user(api, &hash)?;

    Ok(VerifiedLogin {
        user,
        proof: Proof::Invitation(hash),
        code: None,
        password: Some(hash_password(api, password).await?),
        ttl: PASSWORD_LOGIN_TTL,
    })
}

async fn with_provider(
    api: &Api,
    id_token: &Secret,
    access_token: Option<&Secret>,
    login: &Digest,
) -> ApiResult<VerifiedLogin> {
    let Some(provider) = api.read(|state| state.users().provider.clone()) else {
        return Err(refused("This cluster has no login provider: log in with a password."));
    };

    let (user, claims) =
        openid::check(&provider, id_token, access_token, login).await.map_err(|error| match error {
            LoginRefusal::Provider(error) => Failure::bad_gateway(
                "provider_failed",
                "The login provider failed.",
                format!("Could not check the login with {}: {error}.", provider.issuer),
            ),
            LoginRefusal::Token(_) | LoginRefusal::Nameless => refused(format!("{error}; log in again")),
        })?;
    Ok(VerifiedLogin { user, proof: Proof::Provider(claims), code: None, password: None, ttl: PROVIDER_LOGIN_TTL })
}

async fn hash_password(api: &Api, password: &Secret) -> ApiResult<Secret> {
    api.logins.passwords.hash(password).await.map_err(|error| Failure::internal("hashing a password", &error))
}

fn check_strength(password: &Secret) -> ApiResult<()> {
    let count = password.reveal().chars().count();
    if (PASSWORD_MIN_CHARACTERS..=PASSWORD_MAX_CHARACTERS).contains(&count) {
        return Ok(());
    }
    Err(Failure::unprocessable(
        "password_invalid",
        "The password is not allowed.",
        format!(
            "A password must have {PASSWORD_MIN_CHARACTERS} to {PASSWORD_MAX_CHARACTERS} characters; \
             four unrelated words are a good choice."
        ),
    ))
}

fn refused(reason: impl Into<String>) -> Failure {
    Failure::new(StatusCode::UNAUTHORIZED, "login_refused", "The login was refused.", reason)
}

async fn log_out(api: Arc<Api>, call: Call) -> ApiResult<()> {
    let Some(user) = call.caller.user().filter(|user| user.holder.is_login) else {
        return Err(Failure::conflict(
            "no_session",
            "This token is not a login.",
            "This token is not a login; revoke it with `pm user token revoke`.",
        ));
    };

    if let Some(session) = user.holder.token {
        api.propose(Command::LogOut(LogOut { session })).await?;
    }
    Ok(())
}

/// The browser gets the token of this request.
async fn open_console(
    State(api): State<Arc<Api>>,
    caller: Caller,
    address: Option<Extension<ConnectInfo<SocketAddr>>>,
    headers: HeaderMap,
) -> ApiResult<Response> {
    let token = if caller.user().is_some() { headers.get(AUTHORIZATION) } else { None };
    let Some(token) = token else {
        return Err(Failure::unauthenticated("Use a user's token."));
    };

    let path = address
        .and_then(|Extension(ConnectInfo(address))| api.logins.tickets.issue(token, address))
        .ok_or_else(|| {
            Failure::conflict(
                "not_on_this_machine",
                "This only works on the pacemaker's own machine.",
                "This only works on the pacemaker's own machine. Elsewhere, open the console in the browser, and \
                 sign in there.",
            )
        })?;
    Ok((StatusCode::CREATED, Json(ConsoleOpened { path })).into_response())
}

async fn whoami(api: Arc<Api>, call: Call) -> ApiResult<WhoamiView> {
    let Some(user) = call.caller.user() else {
        let node = call.caller.author().map(|author| author.name);
        return Ok(WhoamiView { name: node.unwrap_or_else(|| "a node".to_owned()), ..WhoamiView::default() });
    };

    let holder = &user.holder;
    Ok(WhoamiView {
        name: holder.name.clone(),
        is_person: holder.is_login,
        roles: api.read(|state| roles(state, &holder.rights.grants)),
        expires: holder.expires,
    })
}
