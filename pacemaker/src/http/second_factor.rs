//! The second factor: setting it up, removing it, requiring it, and checking the code of a login.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::account::{
    Authenticator, CODE_REFUSED, CODE_REQUIRED, PASSWORD_REFUSED, SET_SECOND_FACTOR, SecondFactorRequest,
};
use common::api::users::{LOGIN_POLICY, LoginPolicy, SET_LOGIN_POLICY};
use common::digest::Digest;
use common::secret::Secret;
use common::user::UserName;
use http::StatusCode;
use node::tls::wall_clock;
use pacemaker_core::command::{Command, RequireSecondFactor, SetSecondFactor};
use pacemaker_core::records::users::SecondFactor;

use crate::auth::totp::TotpKey;
use crate::http::Api;
use crate::http::account::session_of;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::passwords::check_password;

/// The name under which keys are sealed.
const KEY_SEAL_NAME: &str = "PM_SECOND_FACTOR";
/// The fewest digits of a recovery code. They have 66 bits, so they need no slow hash.
const RECOVERY_DIGITS_MIN: usize = 20;
/// The most recovery codes that a user has.
const RECOVERY_CODES_MAX: usize = 20;
const WRONG_CODE: &str =
    "The code is wrong. Enter the current one from your authenticator app, and check the clock of its device.";

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&SET_SECOND_FACTOR, set),
        typed_route(&LOGIN_POLICY, policy),
        typed_route(&SET_LOGIN_POLICY, set_policy),
    ]
}

async fn policy(api: Arc<Api>, _: Call) -> ApiResult<LoginPolicy> {
    Ok(LoginPolicy { requires_second_factor: api.read(|state| state.users().requires_second_factor) })
}

async fn set_policy(api: Arc<Api>, call: Call<(), NoQuery, LoginPolicy>) -> ApiResult<()> {
    let command = Command::RequireSecondFactor(RequireSecondFactor { is_required: call.body.requires_second_factor });
    api.submit(call.key.attach_to(command)).await
}

async fn set(api: Arc<Api>, call: Call<(), NoQuery, SecondFactorRequest>) -> ApiResult<()> {
    let (user, session) = session_of(&call.caller)?;
    let request = &call.body;
    let password = check_password(&api, user, &request.password, call.sender.0)
        .await?
        .ok_or_else(|| invalid(PASSWORD_REFUSED, "The password is wrong."))?;
    let factor = request.authenticator.as_ref().map(|authenticator| confirm(&api, authenticator)).transpose()?;

    let command = Command::SetSecondFactor(SetSecondFactor { person: user.clone(), password, factor, session });
    api.propose(call.key.attach_to(command)).await?;
    api.logins.guesses.reset_codes(user);
    Ok(())
}

/// Seals a new key, if the code shows that the app has it.
fn confirm(api: &Api, authenticator: &Authenticator) -> ApiResult<SecondFactor> {
    let Authenticator { key, code, recovery_codes } = authenticator;
    let recovery = recovery_codes
        .iter()
        .map(recovery_digest)
        .collect::<Option<Vec<Secret>>>()
        .filter(|digests| digests.len() <= RECOVERY_CODES_MAX)
        .ok_or_else(|| invalid("invalid", "There can be 20 recovery codes, each with at least 20 digits."))?;

    let totp_key = TotpKey::parse(key.reveal())
        .ok_or_else(|| invalid("invalid", "The key must have 16 to 64 bytes, in upper-case Base32 without padding."))?;
    let step = totp_key.step_of(code.reveal(), wall_clock()).ok_or_else(|| invalid(CODE_REFUSED, WRONG_CODE))?;

    Ok(SecondFactor { step, key: api.context.sealer.seal(KEY_SEAL_NAME, key.reveal()), recovery })
}

/// The digest of a recovery code, however it was grouped. None if it is too short to be a recovery code.
fn recovery_digest(code: &Secret) -> Option<Secret> {
    let digits: Vec<u8> = code.reveal().bytes().filter(u8::is_ascii_digit).collect();
    (digits.len() >= RECOVERY_DIGITS_MIN).then(|| Secret::new(Digest::of(&digits).to_string()))
}

/// Checks the code of a user whose password was right. Returns none if the user has no second factor.
pub(super) fn check_code(api: &Api, account: &UserName, code: Option<&Secret>) -> ApiResult<Option<SecondFactor>> {
    let Some(factor) = api.read(|state| state.users().persons.get(account)?.second_factor.clone()) else {
        return Ok(None);
    };
    let code = code.ok_or_else(|| {
        refused(
            CODE_REQUIRED,
            "This user has two-factor authentication, so a code is needed too. \
             If `pm login` does not ask for it, upgrade `pm`.",
        )
    })?;

    api.logins.guesses.take_code(account)?;
    if let Some(digest) = recovery_digest(code).filter(|digest| factor.recovery.contains(digest)) {
        api.logins.guesses.reset_codes(account);
        return Ok(Some(SecondFactor { recovery: vec![digest], ..factor }));
    }

    let key = api
        .context
        .sealer
        .open(KEY_SEAL_NAME, &factor.key.0)
        .map_err(|error| Failure::internal("decrypting a second factor", &error))?;
    match TotpKey::parse(&key).and_then(|key| key.step_of(code.reveal(), wall_clock())) {
        Some(step) if step > factor.step => {
            api.logins.guesses.reset_codes(account);
            Ok(Some(SecondFactor { step, recovery: Vec::new(), ..factor }))
        }
        Some(_) => Err(refused(CODE_REFUSED, "This code was already used. Wait for the next one.")),
        None => {
            tracing::warn!(user = %account, "refused a login with the right password and a wrong code");
            Err(refused(CODE_REFUSED, WRONG_CODE))
        }
    }
}

fn refused(code: &str, reason: &str) -> Failure {
    let status = StatusCode::UNAUTHORIZED;
    Failure::new(status, code, "The login was refused.", reason)
}

/// Not a 401, because the session is still valid.
fn invalid(code: &str, reason: &str) -> Failure {
    let status = StatusCode::UNPROCESSABLE_ENTITY;
    Failure::new(status, code, "Nothing was changed.", reason)
}
