//! `pm login` and `pm logout`: tries a token, then stores the login.

mod browser;
mod secrets;
mod user;

use std::io::IsTerminal as _;

use clap::{Args, ValueHint};
use common::api::sessions::LOG_OUT;
use common::api::{ClusterView, ProblemCode};
use common::digest::Digest;
use common::user::UserName;
use node::tls::{TlsError, fetch_authority};

pub use self::secrets::Secrets;
use crate::connection::Connection;
use crate::connection::access::{Access, GlobalArguments, read_authority, resolve_url, token_variable};
use crate::connection::credentials::{Login, Logins};
use crate::error::{CommandError, CommandResult, cause_of, code};
use crate::system::now;
use crate::terminal::output::Output;
use user::LoginMethod;

/// Arguments of `pm login`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Without a flag, `pm login` uses PM_TOKEN or the token that is known for this URL. If there is none, it opens the
browser if the cluster has a provider, and otherwise asks for a name and a password.
With two-factor authentication, it then asks for a code. Passwords, codes and invitations are not shown as you type.
If standard input is not a terminal, each is read from a line of it.")]
pub(crate) struct LoginArguments {
    /// The URL of the cluster's API, such as http://127.0.0.1:4250.
    #[arg(value_hint = ValueHint::Url)]
    cluster: String,
    /// Read the token from standard input.
    #[arg(long)]
    token_stdin: bool,
    /// Log in with this name and a password.
    #[arg(long, value_name = "NAME", conflicts_with = "token_stdin")]
    user: Option<UserName>,
    /// Choose a new password, and log out everywhere else.
    #[arg(long, requires = "user")]
    new_password: bool,
    /// Log in with an invitation, and choose a password.
    #[arg(long, conflicts_with_all = ["token_stdin", "user"])]
    invitation: bool,
    /// Log in at the provider with the browser of another device, if this machine has none.
    #[arg(long, conflicts_with_all = ["token_stdin", "user", "invitation"])]
    device: bool,
    /// The SHA-256 of the certificate of the cluster's authority, which is the middle part of a join token.
    ///
    /// The certificate is then fetched from the URL, checked and kept. This works only with https.
    #[arg(long, value_name = "HEX")]
    fingerprint: Option<Digest>,
}

/// The cluster to log in to.
pub(crate) struct LoginTarget<'a> {
    /// The URL as the user knows it.
    url: &'a str,
    /// The certificate of the cluster's authority (PEM), for https.
    authority: Option<String>,
    global: &'a GlobalArguments,
    /// Completes "could not …".
    action: String,
}

impl LoginTarget<'_> {
    /// A connection with this token.
    fn connect(&self, token: &str) -> CommandResult<Connection> {
        let access = Access { authority: self.authority.clone(), ..Access::plain(self.url, token) };
        let output = Output::new(self.global.format);
        Connection::to(access, self.global.workspace.clone(), output)
    }

    fn failed(&self) -> impl FnOnce(pacemaker_client::Error) -> CommandError {
        let url = self.url.to_owned();
        let action = self.action.clone();
        move |error| CommandError::api(action, &url, &error)
    }
}

/// Finds a valid token and stores the login.
pub(crate) async fn run(arguments: &LoginArguments, global: &GlobalArguments) -> CommandResult {
    let mut logins = Logins::load()?;
    let url = &resolve_url(&arguments.cluster, &logins)?;
    let target = LoginTarget {
        url,
        authority: load_authority_certificate(arguments, global, &logins, url).await?,
        global,
        action: format!("log in to {url}"),
    };
    let (token, cluster) = authenticate(&target, arguments, &logins).await?;

    let mut login = Login::new(token, target.authority.clone());
    if login.authority.is_some() {
        // With the endpoints, the first command already knows all pacemakers.
        let client = target.connect(&login.token)?.client;
        if let Ok(endpoints) = client.pacemakers().await {
            login.endpoints = endpoints;
            login.refreshed = now();
        }
    }

    logins.choose(url, Some(login));
    let path = logins.save()?;
    Output::new(global.format).result(&serde_json::json!({ "url": url, "cluster": cluster.id, "file": path }), |_| {
        format!("Logged in to {url} (cluster {}).", cluster.id)
    })
}

/// Returns a valid token: a saved or given token, or a new token for a person who logs in.
async fn authenticate(
    target: &LoginTarget<'_>,
    arguments: &LoginArguments,
    logins: &Logins,
) -> CommandResult<(String, ClusterView)> {
    let mut secrets = Secrets::new(&target.action);
    let method = match arguments {
        LoginArguments { user: Some(name), .. } => {
            Some(LoginMethod::Password { name: name.clone(), sets_new_password: arguments.new_password })
        }
        LoginArguments { invitation: true, .. } => Some(LoginMethod::Invitation),
        LoginArguments { device: true, .. } => Some(LoginMethod::Device),
        _ => None,
    };
    if let Some(method) = method {
        return user::log_in(target, method, &mut secrets).await;
    }

    let token = if arguments.token_stdin {
        Some(secrets.read_token()?)
    } else {
        let saved_token = logins.get(target.url).map(|login| login.token.clone());
        token_variable().or(saved_token)
    };

    if let Some(token) = token {
        let response = target.connect(&token)?.client.cluster().await;
        let is_refused = |error: &pacemaker_client::Error| error.problem().is_some_and(|problem| problem.status == 401);
        let may_prompt = !arguments.token_stdin && std::io::stdin().is_terminal();
        match response {
            // The login has expired, so the person has to log in again.
            Err(error) if may_prompt && is_refused(&error) => {}
            response => return Ok((token, response.map_err(target.failed())?)),
        }
    }

    let method = user::default_method(target, logins).await?;
    user::log_in(target, method, &mut secrets).await
}

/// Logs out, in the cluster and on this machine.
pub(crate) async fn log_out(connection: &Connection) -> CommandResult {
    let url = &connection.url;
    let response = connection.client.change(&LOG_OUT, (), &(), None).await;
    let is_logged_out = |error: &pacemaker_client::Error| {
        // Tokens for programs remain valid; only this machine forgets them.
        error.problem().is_some_and(|problem| problem.status == 401 || problem.code == ProblemCode::NoSession)
    };

    if let Err(error) = response
        && !is_logged_out(&error)
    {
        return Err(connection.failed(format!("log out of {url}"))(error));
    }

    let mut logins = Logins::load()?;
    logins.forget(url);
    logins.save()?;
    let result = serde_json::json!({ "url": url });
    connection.output.result(&result, |_| format!("Logged out of {url}."))
}

/// The authority's certificate (PEM): from a file, fetched and checked, or from an earlier login.
async fn load_authority_certificate(
    arguments: &LoginArguments,
    global: &GlobalArguments,
    logins: &Logins,
    url: &str,
) -> CommandResult<Option<String>> {
    if !url.starts_with("https://") {
        return Ok(None);
    }
    if let Some(path) = &global.ca {
        return read_authority(path).map(Some);
    }
    let Some(fingerprint) = &arguments.fingerprint else {
        return Ok(logins.get(url).and_then(|login| login.authority.clone()));
    };

    fetch_authority(url, fingerprint).await.map(Some).map_err(|error| {
        let action = format!("fetch the authority's certificate from {url}");
        match error {
            TlsError::OtherAuthority { .. } => CommandError::new(
                code::OTHER_CLUSTER,
                action,
                "its fingerprint is different, so the token was not sent",
            ),
            error => CommandError::new(code::UNREACHABLE, action, cause_of(&error)),
        }
    })
}
