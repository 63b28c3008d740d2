//! Signing in with the company's identity provider (OpenID Connect).
//!
//! The state of a login is kept in a short-lived cookie that scripts cannot read, so the browser may return to any
//! pacemaker.

use std::sync::Arc;

use axum::Router;
use axum::extract::Query;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common::api::NoQuery;
use common::api::sessions::{LOG_IN, LogInRequest};
use common::api::users::PROVIDER;
use common::digest::Digest;
use common::secret::Secret;
use http::{HeaderMap, StatusCode};
use pacemaker_client::openid::{Http, Login, ProviderError};
use serde::{Deserialize, Serialize};

use super::entry::{ReturnQuery, no_randomness, unsafe_way};
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::{Console, session};

/// The redirect URI, which an administrator registers with the provider.
const BACK: &str = "/sign-in/provider/done";

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/sign-in/provider", get(begin))
        .route(BACK, get(finish))
}

/// The state of a login that is in progress.
#[derive(Serialize, Deserialize)]
struct PendingLogin {
    state: String,
    verifier: Secret,
    /// The token of the session that will start.
    token: Secret,
    next: String,
}

/// The provider's answer.
#[derive(Debug, Default, Deserialize)]
struct CallbackQuery {
    #[serde(default)]
    code: Option<String>,
    #[serde(default)]
    state: String,
    #[serde(default)]
    error: Option<String>,
    #[serde(default)]
    error_description: Option<String>,
}

async fn begin(
    visitor: Visitor,
    headers: HeaderMap,
    Query(wanted): Query<ReturnQuery>,
) -> Response {
    if let Some(page) = unsafe_way(&headers) {
        return page.into_response();
    }
    match ask(&visitor, wanted.page()).await {
        Ok((url, kept)) => session::lend(&headers, &kept, &url),
        Err(refusal) => refusal.into_response(),
    }
}

/// The provider's URL for this login, and the state to keep in the cookie.
async fn ask(visitor: &Visitor, next: &str) -> PageResult<(String, String)> {
    let token = session::new_secret().map_err(|error| no_randomness(&error))?;
    let (_, login) = provider(visitor).await?;
    let begun = login.begin(&Digest::of(token.reveal().as_bytes()));
    let begun = begun.map_err(|error| refused(&error))?;
    let kept = PendingLogin {
        state: begun.state,
        verifier: begun.verifier,
        token,
        next: next.to_owned(),
    };
    let kept = serde_urlencoded::to_string(kept).map_err(|error| refused(&error))?;
    Ok((begun.url, kept))
}

async fn provider(visitor: &Visitor) -> PageResult<(Http, Login)> {
    // This needs no login, so limit how often the provider is called.
    let turn = visitor.console.logins.try_acquire();
    let _turn = turn.map_err(|_| {
        refused(&ProviderError(
            "too many users are signing in: try again in a moment".to_owned(),
        ))
    })?;
    let provider = visitor.get(&PROVIDER, (), &NoQuery {}).await?;
    let issuer = provider.issuer.ok_or_else(|| {
        refused(&ProviderError(
            "this cluster has no provider: sign in with a password".to_owned(),
        ))
    })?;
    let http = Http::new(&issuer).map_err(|error| refused(&error))?;
    let metadata = http.discover(&issuer).await;
    let login = Login {
        metadata: metadata.map_err(|error| refused(&error))?,
        client: provider.client,
        back: format!("{}{BACK}", visitor.origin()),
    };
    Ok((http, login))
}

async fn finish(
    visitor: Visitor,
    headers: HeaderMap,
    Query(said): Query<CallbackQuery>,
) -> Response {
    let kept = session::login_state(&headers);
    let kept = kept.and_then(|kept| serde_urlencoded::from_str::<PendingLogin>(&kept).ok());
    let Some(kept) = kept.filter(|kept| kept.state == said.state) else {
        let why = "this sign-in was started in another browser, or has expired: sign in again";
        return refused(&ProviderError(why.to_owned())).into_response();
    };
    match log_in(&visitor, said, &kept).await {
        Ok(()) => {
            let wanted = ReturnQuery::to(kept.next);
            session::begin(&headers, &kept.token, wanted.page())
        }
        Err(refusal) => refusal.into_response(),
    }
}

async fn log_in(visitor: &Visitor, said: CallbackQuery, kept: &PendingLogin) -> PageResult<()> {
    let Some(code) = said.code else {
        let why = said.error_description.or(said.error);
        return Err(refused(&ProviderError(why.unwrap_or_default())));
    };
    let (http, login) = provider(visitor).await?;
    let proof = login.finish(&http, code, &kept.verifier).await;
    let request = LogInRequest {
        hash: Digest::of(kept.token.reveal().as_bytes()),
        proof: proof.map_err(|error| refused(&error))?,
    };
    visitor.change(&LOG_IN, (), &request).await.map(drop)
}

fn refused(error: &dyn std::error::Error) -> Refusal {
    Refusal::new(
        StatusCode::BAD_GATEWAY,
        "Could not sign in with the provider.",
        error.to_string(),
    )
}
