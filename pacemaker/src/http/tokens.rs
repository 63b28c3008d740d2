//! Join tokens, each of which lets one machine become a node.

use std::sync::Arc;

use common::api::cluster::CREATE_JOIN_TOKEN;
use common::api::{CreateJoinToken, JOIN_TOKEN_TTL_MAX, JoinTokenCreated, NoQuery};
use common::digest::Digest;
use common::join_token::JoinToken;
use common::time::Timestamp;
use node::tls::wall_clock;
use pacemaker_core::command::{self, Command};

use crate::auth::authority::Authority;
use crate::config::token_hash;
use crate::http::Api;
use crate::http::certificates::{authority, pacemakers};
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::IdempotencyKey;

/// The length of a secret: 128 bits in hexadecimal.
const SECRET_CHARACTERS: usize = 32;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&CREATE_JOIN_TOKEN, create)]
}

async fn create(api: Arc<Api>, call: Call<(), NoQuery, CreateJoinToken>) -> ApiResult<JoinTokenCreated> {
    let key = call.key;
    let request = call.body;
    let authority = authority(&api)?;
    if request.roles.is_empty() || request.ttl.0 == 0 || request.ttl > JOIN_TOKEN_TTL_MAX {
        return Err(Failure::unprocessable(
            "invalid",
            "A value is not allowed.",
            format!("A join token needs at least one role, and a ttl of at most {JOIN_TOKEN_TTL_MAX}."),
        ));
    }

    let secret = generate_secret(authority, &key)?;
    let hash = token_hash(&secret);
    let expires = grant(&api, &hash, &request, key).await?;

    let endpoints = pacemakers(&api).iter().filter_map(|url| Some(url.split_once("://")?.1.to_owned())).collect();
    let token = JoinToken {
        endpoints,
        fingerprint: authority.fingerprint().map_err(|error| Failure::internal("reading the authority", &error))?,
        secret,
    };
    Ok(JoinTokenCreated { token: token.to_string(), expires })
}

/// Makes the token valid, unless it already is: its secret is derived from the `Idempotency-Key`.
///
/// Returns when the token expires by the wall clock. What matters is the log's time, which may be ahead.
async fn grant(api: &Api, hash: &str, request: &CreateJoinToken, key: IdempotencyKey) -> ApiResult<Timestamp> {
    let stored_expiry = || {
        api.read(|state| {
            let grant = state.join_tokens()?.get(hash)?;
            let expires = grant.shown_expires.unwrap_or(grant.expires);
            (grant.roles == request.roles).then_some(expires)
        })
    };
    if let Some(expires) = stored_expiry() {
        return Ok(expires);
    }

    let expires = wall_clock().after(request.ttl);
    let command = Command::CreateJoinToken(command::CreateJoinToken {
        hash: hash.to_owned(),
        roles: request.roles.clone(),
        expires,
        ttl: Some(request.ttl),
    });

    match api.propose(key.without_key().attach_to(command)).await {
        Ok(_) => Ok(stored_expiry().unwrap_or(expires)),
        // The same request was made at the same time, or had already succeeded through another pacemaker.
        Err(failure) => stored_expiry().ok_or(failure),
    }
}

/// The secret is random, but the same for one `Idempotency-Key` at every pacemaker, so a lost answer can be requested
/// again. It can only be computed with the authority's key.
fn generate_secret(authority: &Authority, key: &IdempotencyKey) -> ApiResult<String> {
    let mut seed = authority.key_pem();
    match key.text() {
        Some(key) => {
            seed.push_str("join token for ");
            seed.push_str(key);
        }
        None => {
            let mut random = [0; 32];
            getrandom::fill(&mut random).map_err(|error| Failure::internal("making a secret", &error))?;
            seed.push_str(Digest::of(&random).as_str());
        }
    }

    let digest = Digest::of(seed.as_bytes());
    Ok(digest.as_str().chars().take(SECRET_CHARACTERS).collect())
}
