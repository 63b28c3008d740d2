//! `pm user token`: manages tokens for programs.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueHint};
use common::api::tokens::{CREATE, CreateToken, LIST, REVOKE, TokenView};
use common::digest::Digest;
use common::id::{ApplicationName, WorkspaceStub};
use common::rights::UserRole;
use common::time::Timestamp;
use serde::Serialize;

use crate::connection::{Connection, format_7};
use crate::error::{CommandError, CommandResult, code};
use crate::system::random_text;
use crate::terminal::output::{ago, table};
use crate::terminal::value::{self, Time};

#[derive(Debug, Subcommand)]
pub(crate) enum TokenVerb {
    /// List the tokens, with their roles and when they were last used.
    List,
    /// Create a token for a program, and print it.
    Create(CreateArguments),
    /// Revoke a token everywhere, with immediate effect.
    Revoke {
        /// The token's name, as in `pm user token list`.
        name: String,
    },
}

impl TokenVerb {
    /// The data directory of the node whose certificate replaces a token.
    pub(crate) fn data_dir(&self) -> Option<&Path> {
        match self {
            Self::Create(arguments) => arguments.data_dir.as_deref(),
            Self::List | Self::Revoke { .. } => None,
        }
    }
}

/// Arguments of `pm user token create`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
A token needs its scope: --app, --in or --whole-cluster. With --data-dir, the default is the whole cluster.
`pm user invite --help` explains the roles. The token is printed only once, because the cluster keeps only its hash.
People who have logged in can create tokens with their own rights at most; these end with their account.
To use a token, pass it to `pm login URL --token-stdin`, or set PM_TOKEN.")]
pub(crate) struct CreateArguments {
    /// The name of the program that the token is for.
    name: String,
    /// The token's role: `viewer`, `developer`, `operator` or `admin`.
    #[arg(long, default_value_t = UserRole::Developer)]
    role: UserRole,
    /// Only for this application, in the workspace that `--workspace` names.
    #[arg(long, value_name = "APP", conflicts_with = "within")]
    app: Option<ApplicationName>,
    /// Only for the domains of the application: to list, add, check and remove them.
    #[arg(long, requires = "app", conflicts_with = "role")]
    domains_only: bool,
    /// Only for this workspace, with all its present and future applications; repeat it for more.
    #[arg(long = "in", value_name = "WORKSPACE", value_delimiter = ',')]
    within: Vec<WorkspaceStub>,
    /// For the whole cluster, with all its present and future workspaces.
    #[arg(long, conflicts_with_all = ["app", "within"])]
    whole_cluster: bool,
    /// The data directory of this machine's pacemaker, if no token is left that may create others.
    #[arg(
        long,
        value_name = "DIR",
        value_parser = value::path(),
        value_hint = ValueHint::DirPath,
        conflicts_with = "app"
    )]
    data_dir: Option<PathBuf>,
    /// How long the token is valid, such as 90d [default: until it is revoked].
    #[arg(long, value_name = "TIME")]
    ttl: Option<Time>,
}

/// The prefix of all secrets, by which scanners recognize leaked tokens.
pub const PREFIX: &str = "pm_";

pub(crate) async fn run(connection: &Connection, verb: &TokenVerb) -> CommandResult {
    match verb {
        TokenVerb::List => {
            let tokens = list(connection).await?;
            connection.print(&tokens, |tokens| {
                let header = ["TOKEN", "ROLE", "FOR", "CREATED", "BY", "ENDS", "LAST USED"];
                table(&header, tokens.iter().map(row))
            })
        }
        TokenVerb::Create(arguments) => create(connection, arguments).await,
        TokenVerb::Revoke { name } => revoke(connection, name).await,
    }
}

async fn list(connection: &Connection) -> CommandResult<Vec<TokenView>> {
    connection.get(&LIST, (), LIST.action).await
}

/// A new token, as it is printed.
#[derive(Serialize)]
struct TokenOutput {
    token: String,
    #[serde(flatten)]
    view: TokenView,
}

async fn create(connection: &Connection, arguments: &CreateArguments) -> CommandResult {
    let action = format!("create token `{}`", arguments.name);
    let application = connection.application_id(arguments.app.as_ref()).await?;
    let cluster = connection.login_arguments().await?;
    let token = format!("{PREFIX}{}", random_text()?);
    // The cluster needs no scope from a pacemaker's certificate, with which `pm` cannot read the protocol version.
    let whole_cluster = arguments.whole_cluster
        && arguments.data_dir.is_none()
        && format_7::knows_whole_cluster(connection, &action).await?;
    let request = CreateToken {
        name: arguments.name.clone(),
        hash: Digest::of(token.as_bytes()),
        role: arguments.role,
        workspace: arguments.within.first().cloned(),
        other_workspaces: arguments.within.iter().skip(1).cloned().collect(),
        application,
        whole_cluster,
        domains_only: arguments.domains_only,
        ttl: arguments.ttl.map(|time| time.0),
    };
    let view = connection.change(&CREATE, (), &request, &action).await?;

    let created = TokenOutput { token, view };
    // Scripts capture the standard output, so it has only the token.
    connection.print(&created, |created| created.token.clone())?;
    let view = &created.view;
    connection.inform(&format!(
        "This is the token of `{}`, which is not shown again. It has the role `{}` for {}.\n\
         To use it: pm login {cluster} --token-stdin",
        view.name,
        view.role,
        scope(view),
    ));
    Ok(())
}

async fn revoke(connection: &Connection, name: &str) -> CommandResult {
    let action = format!("revoke token `{name}`");
    let tokens = list(connection).await?;
    let Some(token) = tokens.iter().find(|token| token.name == name) else {
        let reason = "there is no token with this name";
        return Err(CommandError::new(code::NOT_FOUND, action, reason).next("`pm user token list` lists the tokens"));
    };

    connection.change(&REVOKE, token.id, &(), &action).await?;
    connection.print(token, |token| format!("Revoked token `{}`.", token.name))
}

fn scope(token: &TokenView) -> String {
    match (&token.workspace, &token.application) {
        (Some(workspace), Some(application)) if token.domains_only => {
            format!("the domains of `{application}` in workspace `{workspace}`")
        }
        (Some(workspace), Some(application)) => {
            format!("`{application}` in workspace `{workspace}`")
        }
        (Some(workspace), None) if token.other_workspaces.is_empty() => format!("workspace `{workspace}`"),
        (Some(_), None) => format!("the workspaces `{}`", token.workspace_names().join("`, `")),
        (None, Some(deleted_application)) => deleted_application.clone(),
        (None, None) => "the whole cluster".to_owned(),
    }
}

fn row(token: &TokenView) -> Vec<String> {
    let ago = |time: Option<Timestamp>| time.map_or_else(|| "-".to_owned(), ago);
    let end = |time: Timestamp| time.to_string();
    vec![
        token.name.clone(),
        token.role.to_string(),
        match (&token.workspace, &token.application) {
            (Some(workspace), Some(application)) if token.domains_only => {
                format!("domains of {workspace}/{application}")
            }
            (Some(workspace), Some(application)) => format!("{workspace}/{application}"),
            (Some(_), None) => token.workspace_names().join(", "),
            (None, Some(deleted_application)) => deleted_application.clone(),
            (None, None) => "everything".to_owned(),
        },
        ago(token.created),
        token.created_by.clone().unwrap_or_else(|| "-".to_owned()),
        token.expires.map_or_else(|| "-".to_owned(), end),
        ago(token.last_used),
    ]
}
