//! How `pm` reaches a cluster: its URL, the token, and the authority that its certificate must be from.

mod url;

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueHint};
use common::id::WorkspaceStub;
use common::time::{Span, Timestamp};
use pacemaker_client::Client;

use super::credentials::{Login, Logins};
use crate::error::{CommandError, CommandResult, code};
use crate::system::now;
use crate::terminal::output::Format;
use crate::terminal::value;

pub(crate) use url::resolve_url;

/// The flags that every verb takes.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalArguments {
    /// The output format.
    #[arg(long, global = true, value_enum, default_value_t = Format::Human)]
    pub format: Format,
    /// The URL of the cluster's API, such as https://10.0.0.1:4250, or several with commas between them.
    ///
    /// By default, this is the cluster that `pm login` or `pm dev` chose. The token comes from PM_TOKEN or from that
    /// login.
    #[arg(long, global = true, env = "PM_URL", value_name = "URL", value_hint = ValueHint::Url)]
    pub(crate) url: Option<String>,
    /// A PEM file with the certificate of the cluster's authority.
    ///
    /// By default, `pm` trusts the one from the login, or else the authorities that this machine trusts.
    #[arg(
        long,
        global = true,
        env = "PM_CA",
        value_name = "FILE",
        value_parser = value::path(),
        value_hint = ValueHint::FilePath
    )]
    pub(crate) ca: Option<PathBuf>,
    /// The workspace that the applications are in. If you have only one, that is the default.
    #[arg(long, global = true, env = "PM_WORKSPACE", value_name = "STUB", default_value = "default")]
    pub workspace: WorkspaceStub,
    /// Show the internal steps of jobs, and the digests of code.
    #[arg(long, global = true)]
    pub(crate) verbose: bool,
    /// True if neither the flag nor the variable names the workspace.
    #[arg(skip)]
    pub(crate) is_workspace_unnamed: bool,
    /// The flags of the verbs that show a comparison.
    #[arg(skip)]
    pub(crate) review: super::review::Review,
}

/// The largest certificate file that is read; ours have one kilobyte.
const AUTHORITY_MAX_BYTES: u64 = 64 * 1024;
/// How a certificate begins.
const PEM_PREFIX: &str = "-----BEGIN";
/// How old the list of pacemakers of a login may get before it is asked for again.
const ENDPOINTS_AGE: Span = Span::seconds(10);
/// The limit for that request: the command has finished already, and only the next command benefits.
const REFRESH_LIMIT: Duration = Duration::from_secs(1);

/// Everything that a client needs to connect to a cluster.
#[derive(Clone)]
pub struct Access {
    /// The URL as the user knows it, for messages.
    pub(crate) url: String,
    /// All known pacemakers, the most promising one first.
    pub(crate) endpoints: Vec<String>,
    /// The bearer token.
    pub(crate) token: String,
    /// The authority's certificate (PEM), for https. Without one, this machine's authorities are trusted.
    pub(crate) authority: Option<String>,
}

common::debug_fields!(Access, url);

impl Access {
    /// Takes the URL from `--url`, `PM_URL` or the login, and the token from `PM_TOKEN` or the login.
    pub(crate) fn choose(global: &GlobalArguments) -> CommandResult<Self> {
        const ACTION: &str = "reach a cluster";
        let token = token_variable();
        let logins = match (&global.url, &token) {
            // Unreadable logins are no obstacle here: a login could only add the other pacemakers.
            (Some(_), Some(_)) => Logins::load().unwrap_or_default(),
            (Some(_) | None, _) => Logins::load()?,
        };

        let named_url = global.url.as_deref().map(|url| resolve_url(url, &logins)).transpose()?;
        let Some(url) = named_url.or_else(|| logins.current.clone()) else {
            return Err(CommandError::new(
                code::NOT_LOGGED_IN,
                ACTION,
                "no URL was given, and you are not logged in to a cluster",
            )
            .next("start a cluster on this machine with `pm dev`, or log in to one with `pm login URL`"));
        };

        let login = logins.get(&url);
        let Some(token) = token.or_else(|| login.map(|login| login.token.clone())) else {
            return Err(CommandError::new(code::NOT_LOGGED_IN, ACTION, format!("there is no token for {url}"))
                .next(logins.advice(&url)));
        };
        let authority = match &global.ca {
            Some(path) => Some(read_authority(path)?),
            None => login.and_then(|login| login.authority.clone()),
        };

        let mut endpoints = endpoints(&url, login);
        // Without `--url`, begin with the pacemaker that answered last.
        let preferred = if global.url.is_none() { login.and_then(|login| login.answered.as_ref()) } else { None };
        endpoints.sort_by_key(|endpoint| Some(endpoint) != preferred);
        Ok(Self { endpoints, url, token, authority })
    }

    /// A cluster without https.
    pub fn plain(url: &str, token: &str) -> Self {
        Self { url: url.to_owned(), endpoints: vec![url.to_owned()], token: token.to_owned(), authority: None }
    }

    pub(crate) fn client(&self) -> CommandResult<Client> {
        let Self { url, endpoints, token, authority } = self;
        let is_encrypted = endpoints.iter().all(|url| url.starts_with("https://"));
        let result = match authority {
            Some(authority) if is_encrypted => Client::with_authority(endpoints, token, authority),
            // For https, this trusts the authorities of this machine.
            Some(_) | None => Client::new(endpoints, token),
        };
        result.map(Client::refusing_old_pacemakers).map_err(|error| {
            CommandError::api("use the cluster's URL", url, &error).next("a URL looks like https://10.0.0.1:4250")
        })
    }
}

/// The token in `PM_TOKEN`.
pub(crate) fn token_variable() -> Option<String> {
    let token = std::env::var("PM_TOKEN").ok()?;
    // The token may come from a file, with any line ending.
    let token = token.trim();
    (!token.is_empty()).then(|| token.to_owned())
}

/// The URLs in the comma-separated `url`, followed by the URLs that are saved in `login`.
fn endpoints(url: &str, login: Option<&Login>) -> Vec<String> {
    let mut endpoints: Vec<String> =
        url.split(',').map(|url| url.trim().trim_end_matches('/').to_owned()).filter(|url| !url.is_empty()).collect();
    for endpoint in login.into_iter().flat_map(|login| &login.endpoints) {
        if !endpoints.contains(endpoint) {
            endpoints.push(endpoint.clone());
        }
    }
    endpoints
}

/// Reads the certificate of an authority.
pub(crate) fn read_authority(path: &Path) -> CommandResult<String> {
    // The value may be the certificate itself: where variables are configured, there is often no place for files.
    if let Some(text) = path.to_str().filter(|text| text.starts_with(PEM_PREFIX)) {
        return Ok(text.to_owned());
    }

    let mut text = String::new();
    std::fs::File::open(path).and_then(|file| file.take(AUTHORITY_MAX_BYTES).read_to_string(&mut text)).map_err(
        |error| CommandError::file(format!("read the authority's certificate in {}", path.display()), &error),
    )?;
    Ok(text)
}

/// Learns the URLs of the other pacemakers, so that the next command does not depend on one of them.
///
/// Runs after a successful command, at most every ten seconds, and never fails. While only one pacemaker is known, it
/// runs every time, because clusters grow in their first minutes.
pub(crate) async fn refresh_endpoints(client: &Client, url: &str) {
    let Ok(mut logins) = Logins::load() else {
        return;
    };

    let last_endpoint = client.last_endpoint();
    let answered = (last_endpoint != url).then_some(last_endpoint);
    let mut has_switched = false;
    if let Some(login) = logins.get_mut(url) {
        has_switched = login.answered != answered;
        login.answered = answered;
    }

    let is_fresh = logins.get(url).is_none_or(|login| {
        let is_recent = now().since(login.refreshed) < ENDPOINTS_AGE;
        // Through a router, the cluster names no pacemakers.
        let is_through_router = login.endpoints.is_empty() && login.refreshed > Timestamp::default();
        login.authority.is_none() || is_through_router || (is_recent && login.endpoints.len() > 1)
    });
    if is_fresh && !has_switched {
        return;
    }

    let Ok(Ok(endpoints)) = tokio::time::timeout(REFRESH_LIMIT, client.pacemakers()).await else {
        return;
    };
    if logins.update_endpoints(url, endpoints, now()) {
        // If this fails, the login stays as it was.
        logins.save().ok();
    }
}
