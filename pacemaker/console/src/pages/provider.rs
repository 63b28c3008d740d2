//! Signing in with the company's identity provider (OpenID Connect).
//!
//! The state of a login is kept in a short-lived cookie that scripts cannot read, so the browser may return to any
//! pacemaker.

use std::sync::Arc;

use axum::Router;
use axum::extract::Query;
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use common::api::NoQuery;
use common::api::protection::APPROVE;
use common::api::sessions::{LOG_IN, LogInRequest};
use common::api::users::PROVIDER;
use common::digest::Digest;
use common::secret::Secret;
use http::{HeaderMap, StatusCode};
use node::openid::{Login, ProviderClient, ProviderError};
use serde::{Deserialize, Serialize};

use super::approvals;
use super::entry::{ReturnQuery, insecure_page, random_error};
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::page::referer_path;
use crate::{Console, session};

/// The redirect URI, which an administrator registers with the provider.
const CALLBACK_PATH: &str = "/sign-in/provider/done";

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/sign-in/provider", get(begin)).route(CALLBACK_PATH, get(finish))
}

/// The state of a login that is in progress.
#[derive(Serialize, Deserialize)]
struct PendingLogin {
    state: String,
    verifier: Secret,
    /// The token of the session that will start.
    token: Secret,
    next: String,
    /// The request that this login approves.
    approves: Option<u64>,
}

/// What the browser needs to continue a login at the provider.
struct StartedLogin {
    /// The provider's URL for this login.
    url: String,
    /// The encoded [`PendingLogin`], to keep in the cookie.
    cookie_value: String,
}

#[derive(Deserialize)]
struct ApprovalQuery {
    approves: Option<u64>,
}

/// The provider's answer.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct CallbackQuery {
    code: Option<String>,
    state: String,
    error: Option<String>,
    error_description: Option<String>,
}

async fn begin(
    visitor: Visitor,
    headers: HeaderMap,
    Query(query): Query<ReturnQuery>,
    Query(ApprovalQuery { approves }): Query<ApprovalQuery>,
) -> Response {
    if let Some(page) = insecure_page(&headers) {
        return page.into_response();
    }

    let next = approves.map_or_else(|| query.page().to_owned(), approvals::path);
    // A provider may ask the user nothing, so only a link on the request's own page may approve the request.
    if approves.is_some() && referer_path(&headers) != next {
        return Redirect::to(&next).into_response();
    }

    match start_login(&visitor, next, approves).await {
        Ok(started) => session::begin_sso(&headers, &started.cookie_value, &started.url),
        Err(refusal) => refusal.into_response(),
    }
}

async fn start_login(visitor: &Visitor, next: String, approves: Option<u64>) -> PageResult<StartedLogin> {
    let token = session::new_secret().map_err(|error| random_error(&error))?;
    let (_, login) = connect_to_provider(visitor).await?;
    let started = login.begin(&Digest::of(token.reveal().as_bytes())).map_err(|error| sign_in_refusal(&error))?;

    let pending = PendingLogin { state: started.state, verifier: started.verifier, token, next, approves };
    let cookie_value = serde_urlencoded::to_string(pending).map_err(|error| sign_in_refusal(&error))?;
    Ok(StartedLogin { url: started.url, cookie_value })
}

async fn connect_to_provider(visitor: &Visitor) -> PageResult<(ProviderClient, Login)> {
    // This needs no login, so limit how often the provider is called.
    let _permit = visitor.console.logins.try_acquire().map_err(|_| {
        sign_in_refusal(&ProviderError("too many users are signing in: try again in a moment".to_owned()))
    })?;

    let provider = visitor.get(&PROVIDER, (), &NoQuery {}).await?;
    let issuer = provider.issuer.ok_or_else(|| {
        sign_in_refusal(&ProviderError("this cluster has no provider: sign in with a password".to_owned()))
    })?;

    let http = ProviderClient::new(&issuer).map_err(|error| sign_in_refusal(&error))?;
    let login = Login {
        metadata: http.discover(&issuer).await.map_err(|error| sign_in_refusal(&error))?,
        client: provider.client,
        redirect_uri: format!("{}{CALLBACK_PATH}", visitor.origin()),
    };
    Ok((http, login))
}

async fn finish(visitor: Visitor, headers: HeaderMap, Query(callback): Query<CallbackQuery>) -> Response {
    // A cookie that cannot be read counts as missing.
    let pending = session::login_state(&headers)
        .and_then(|cookie| serde_urlencoded::from_str::<PendingLogin>(&cookie).ok())
        .filter(|pending| pending.state == callback.state);
    let Some(pending) = pending else {
        let reason = "this sign-in was started in another browser, or has expired: sign in again";
        return sign_in_refusal(&ProviderError(reason.to_owned())).into_response();
    };

    match log_in(&visitor, callback, &pending).await {
        Ok(()) => {
            let query = ReturnQuery::to(pending.next);
            if pending.approves.is_some() {
                // An approval begins no session.
                return Redirect::to(query.page()).into_response();
            }
            session::begin(&headers, &pending.token, query.page())
        }
        Err(refusal) => refusal.into_response(),
    }
}

async fn log_in(visitor: &Visitor, callback: CallbackQuery, pending: &PendingLogin) -> PageResult<()> {
    let Some(code) = callback.code else {
        let reason = callback.error_description.or(callback.error);
        return Err(sign_in_refusal(&ProviderError(reason.unwrap_or_default())));
    };

    let (http, login) = connect_to_provider(visitor).await?;
    let proof = login.finish(&http, code, &pending.verifier).await.map_err(|error| sign_in_refusal(&error))?;
    let request = LogInRequest { hash: Digest::of(pending.token.reveal().as_bytes()), proof };

    match pending.approves {
        Some(number) => visitor.change(&APPROVE, number, &request).await,
        None => visitor.change(&LOG_IN, (), &request).await.map(drop),
    }
}

fn sign_in_refusal(error: &dyn std::error::Error) -> Refusal {
    Refusal::new(StatusCode::BAD_GATEWAY, "Could not sign in with the provider.", error.to_string())
}
