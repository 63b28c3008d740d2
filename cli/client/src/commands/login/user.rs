//! Logs in a person: with a password, an invitation, or at the provider.

use std::io::IsTerminal as _;

use common::api::account::CODE_REQUIRED;
use common::api::sessions::{LOG_IN, LogInProof, LogInRequest};
use common::api::users::PROVIDER;
use common::api::{ClusterView, NoQuery};
use common::digest::Digest;
use common::user::UserName;

use super::browser::{self, BrowserLocation};
use super::secrets::Secrets;
use super::{LoginTarget, Logins};
use crate::commands::token::PREFIX;
use crate::error::{CommandError, CommandResult, code};
use crate::system::random_text;

/// How a person proves who they are.
#[derive(Clone, Debug)]
pub(super) enum LoginMethod {
    /// With a password. The user may choose a new password at the same time.
    Password { name: UserName, sets_new_password: bool },
    /// With a password, after asking for the name.
    Ask,
    /// With an invitation.
    Invitation,
    /// At the provider, with the browser of this machine.
    Browser,
    /// At the provider, with the browser of another machine.
    Device,
}

/// The default way to log in to this cluster.
pub(super) async fn default_method(target: &LoginTarget<'_>, logins: &Logins) -> CommandResult<LoginMethod> {
    let provider = target.connect("")?.client.get(&PROVIDER, (), &NoQuery {}).await.map_err(target.failed())?;

    if provider.issuer.is_some() {
        let has_browser = crate::terminal::browser::is_available();
        return Ok(if has_browser { LoginMethod::Browser } else { LoginMethod::Device });
    }
    if std::io::stdin().is_terminal() {
        return Ok(LoginMethod::Ask);
    }
    let reason = "there is no token for this cluster";
    Err(CommandError::new(code::NOT_LOGGED_IN, &target.action, reason).next(logins.advice(target.url)))
}

/// Logs in, and returns the new token.
pub(super) async fn log_in(
    target: &LoginTarget<'_>,
    method: LoginMethod,
    secrets: &mut Secrets,
) -> CommandResult<(String, ClusterView)> {
    let token = format!("{PREFIX}{}", random_text()?);
    let hash = Digest::of(token.as_bytes());
    let connection = target.connect(&token)?;

    let proof = match method {
        LoginMethod::Password { name, sets_new_password } => LogInProof::Password {
            password: secrets.ask("Password")?,
            code: None,
            new_password: if sets_new_password { Some(secrets.ask_new("New password")?) } else { None },
            name,
        },
        LoginMethod::Ask => {
            let name = secrets
                .name("Name")?
                .parse::<UserName>()
                .map_err(|error| CommandError::new(code::NOT_LOGGED_IN, &target.action, error.to_string()))?;
            LogInProof::Password { name, password: secrets.ask("Password")?, code: None, new_password: None }
        }
        LoginMethod::Invitation => LogInProof::Invitation {
            invitation: secrets.ask("Invitation")?,
            new_password: secrets.ask_new("New password")?,
        },
        LoginMethod::Browser | LoginMethod::Device => {
            let provider = connection.client.get(&PROVIDER, (), &NoQuery {}).await.map_err(target.failed())?;
            let location = match method {
                LoginMethod::Device => BrowserLocation::Elsewhere,
                _ => BrowserLocation::Here,
            };
            browser::log_in(&provider, location, &hash).await.map_err(|error| {
                CommandError::new(code::NOT_LOGGED_IN, &target.action, error.0)
                    .next("try again, or use the browser of another machine with --device")
            })?
        }
    };

    let mut request = LogInRequest { hash, proof };
    let mut session = connection.client.change(&LOG_IN, (), &request, None).await;
    let problem = session.as_ref().err().and_then(|error| error.problem());
    if problem.is_some_and(|problem| problem.code == CODE_REQUIRED)
        && let LogInProof::Password { code, .. } = &mut request.proof
    {
        *code = Some(secrets.ask("Code from your authenticator app")?);
        session = connection.client.change(&LOG_IN, (), &request, None).await;
    }
    session.map_err(target.failed())?;

    let cluster = connection.client.cluster().await.map_err(target.failed())?;
    Ok((token, cluster))
}
