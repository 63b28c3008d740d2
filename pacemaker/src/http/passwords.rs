//! Checks a user's password, for a login or for a change of the second factor.

use std::net::IpAddr;

use common::secret::Secret;
use common::user::UserName;

use crate::http::Api;
use crate::http::error::{ApiResult, Failure};

/// Returns the hash of the user's password if this is the right one, and counts a wrong one as a guess.
pub(super) async fn check_password(
    api: &Api,
    user: &UserName,
    password: &Secret,
    address: Option<IpAddr>,
) -> ApiResult<Option<Secret>> {
    api.logins.guesses.take(user, address)?;

    let stored_hash = api.read(|state| state.users().persons.get(user)?.password.clone());
    let is_valid = api
        .logins
        .passwords
        .verify(password, stored_hash.as_ref())
        .await
        .map_err(|error| Failure::internal("comparing a password", &error))?;
    if !is_valid {
        return Ok(None);
    }

    api.logins.guesses.refund(user, address);
    Ok(stored_hash)
}
