//! `pm cluster init`: creates the identity of the first node, before anything runs.
//!
//! ```text
//! authority ─► certificate of node 1 ─► what the cluster begins with (founding.json) ─► login
//! ```
//! The cluster itself begins when the node's pacemaker first runs: what is decided here becomes its first command. The
//! node's identity is written last. If the command is interrupted, an agent finds nothing to start with, and the
//! command can be run again.

use std::collections::BTreeSet;

use agent::{InitialSettings, NodeDirectory, NodePlan, NodeSettings, now, random_text};
use clap::{Args, FromArgMatches as _};
use client::commands::cluster::JoinCommand;
use client::connection::credentials::log_in;
use client::error::{CommandError, CommandResult, code};
use client::terminal::output::{Output, in_future};
use client::terminal::value::{self, Time};
use common::digest::Digest;
use common::id::{HostPattern, NodeId};
use common::join_token::JoinToken;
use common::node::Role;
use common::time::Span;
use node::tls::Subject;
use pacemaker::{Authority, AuthorityError, ClusterSettings, JoinTokenRecord};
use serde::Serialize;

use crate::configuration;
use crate::configuration::flags::{ConfigurationArguments, NodeArguments};
use crate::error::explain;

/// Arguments of `pm cluster init`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
This writes the data directory and starts nothing: start `pm agent` afterwards, as a service. With --format json,
stdout has the cluster's ID, the tokens and the join command.")]
pub(crate) struct InitArguments {
    #[command(flatten)]
    configuration: ConfigurationArguments,
    #[command(flatten)]
    settings: NodeArguments,
    /// The domain that generated hostnames end with.
    ///
    /// It needs a wildcard DNS record that leads to the routers.
    #[arg(long, value_name = "HOSTNAME", default_value = "localhost")]
    hostname: String,
    /// The roles that the printed join token grants.
    #[arg(
        long,
        value_name = "ROLES",
        value_delimiter = ',',
        value_parser = value::role,
        default_value = "pacemaker,heart,router"
    )]
    token_roles: Vec<Role>,
    /// How long that token is valid.
    #[arg(long, value_name = "TIME", default_value = "1h")]
    token_ttl: Time,
    /// How long a node may be silent before its instances are replaced; cannot be changed later.
    #[arg(long, value_name = "TIME", default_value = "3s")]
    node_ttl: Time,
    /// How long a node's certificate is valid; cannot be changed later.
    ///
    /// It is renewed after half of that time.
    #[arg(long, value_name = "TIME", default_value = "24h")]
    certificate_ttl: Time,
    /// The time limit for automatic rollbacks, and for keeping a previous release warm; cannot be changed later.
    #[arg(long, value_name = "TIME", default_value = "5m")]
    watch_window: Time,
    /// Do not log in to the new cluster.
    #[arg(long)]
    no_login: bool,
}

const ACTION: &str = "create a cluster";
/// The number of the first node.
const FIRST_NODE: NodeId = NodeId(1);
/// The length of a cluster's ID: 128 bits in hexadecimal.
const CLUSTER_ID_CHARACTERS: usize = 32;

/// The result that is printed.
#[derive(Serialize)]
struct InitOutput {
    /// The cluster's id.
    cluster: String,
    /// The first node's number.
    node: NodeId,
    /// The URL of its API.
    api: String,
    /// The SHA-256 of the authority's certificate.
    fingerprint: Digest,
    /// The token of an administrator with all rights.
    administrator_token: String,
    /// The command with which the next machine joins.
    #[serde(flatten)]
    join: JoinCommand,
}

pub(crate) fn run(arguments: &InitArguments, output: Output) -> CommandResult {
    let (created, directory) = create(arguments, NodeSettings::from(arguments.settings.clone()))?;
    output.result(&created, |created| describe(created, &directory, arguments.no_login))
}

/// Creates a cluster with the default flags, and neither logs in nor prints anything.
pub(crate) fn create_with_defaults(hostname: &str, overrides: NodeSettings) -> CommandResult {
    let arguments = InitArguments::augment_args(clap::Command::new("init"))
        .try_get_matches_from(["init", "--no-login", "--hostname", hostname])
        .and_then(|matches| InitArguments::from_arg_matches(&matches))
        .map_err(|error| CommandError::usage(ACTION, error.to_string()))?;
    create(&arguments, overrides).map(drop)
}

fn create(arguments: &InitArguments, overrides: NodeSettings) -> CommandResult<(InitOutput, NodeDirectory)> {
    let hostname = checked_hostname(&arguments.hostname)?;
    check_ttl(arguments.node_ttl.0)?;
    let settings = configuration::settings(&arguments.configuration, overrides.clone())?;

    let directory = NodeDirectory::lock(&configuration::data_directory(&settings)).map_err(explain)?;
    check_not_a_node(&directory)?;
    let plan = first_plan(settings)?;

    let cluster: String = random_text().map_err(explain)?.chars().take(CLUSTER_ID_CHARACTERS).collect();
    let authority = Authority::create(&cluster, now()).map_err(authority_error)?;
    let token = JoinToken {
        endpoints: vec![plan.advertise().to_string()],
        fingerprint: authority.fingerprint().map_err(authority_error)?,
        secret: random_text().map_err(explain)?,
    };
    let initial = initial_settings(arguments, hostname, &token)?;

    // The certificate grants every role; the machine's settings choose among them.
    let subject = Subject {
        cluster: cluster.clone(),
        node: FIRST_NODE,
        roles: BTreeSet::from([Role::Pacemaker, Role::Heart, Role::Router]),
    };
    let identity = authority.issue(&subject, now(), arguments.certificate_ttl.0).map_err(authority_error)?;

    let mut record = directory.record().map_err(explain)?;
    record.node = Some(FIRST_NODE);
    record.remember(overrides, &plan);
    directory.save_record(&record).map_err(explain)?;
    directory.save_pacemakers(&[plan.api()]).map_err(explain)?;
    directory.save_initial_settings(&initial).map_err(explain)?;

    let administrator_token = initial.administrator_token;
    if !arguments.no_login {
        log_in(&plan.api(), &administrator_token, Some(&identity.authority))?;
    }
    directory.save_identity(&identity, Some(&authority.key_pem())).map_err(explain)?;

    let expires = now().after(arguments.token_ttl.0);
    let created = InitOutput {
        cluster,
        node: FIRST_NODE,
        api: plan.api(),
        fingerprint: token.fingerprint.clone(),
        administrator_token,
        join: JoinCommand::new(token.to_string(), expires, &arguments.token_roles),
    };
    Ok((created, directory))
}

/// The plan of the first machine, which is a pacemaker.
fn first_plan(settings: NodeSettings) -> CommandResult<NodePlan> {
    let plan = NodePlan::new(settings, &[]).map_err(explain)?;
    if plan.roles.contains(&Role::Pacemaker) {
        return Ok(plan);
    }
    Err(CommandError::new(
        code::CONFIGURATION_INVALID,
        ACTION,
        "its first node must be a pacemaker, which `roles` leaves out",
    )
    .next("add the role, or create the cluster on another machine"))
}

/// The state that the cluster begins with.
fn initial_settings(arguments: &InitArguments, hostname: String, token: &JoinToken) -> CommandResult<InitialSettings> {
    Ok(InitialSettings {
        hostname,
        administrator_token: random_text().map_err(explain)?,
        settings: ClusterSettings {
            node_ttl: arguments.node_ttl.0,
            certificate_ttl: arguments.certificate_ttl.0,
            watch_window: arguments.watch_window.0,
            ..ClusterSettings::default()
        },
        join_tokens: vec![JoinTokenRecord {
            hash: Digest::of(token.secret.as_bytes()).to_string(),
            roles: arguments.token_roles.iter().copied().collect(),
            expires: now().after(arguments.token_ttl.0),
        }],
    })
}

fn describe(created: &InitOutput, directory: &NodeDirectory, no_login: bool) -> String {
    let mut text = format!(
        "Created cluster {}, with this machine as node 1 ({}).\n\n\
         Start it, as a service or like this:\n\n    pm agent --data-dir {}\n\n\
         Then run this on the next machine. The token works once, and {}:\n\n    {}\n\n\
         `pm cluster token` creates more tokens. ",
        created.cluster,
        created.api,
        directory.path().display(),
        in_future(created.join.expires),
        created.join.join_command,
    );

    if no_login {
        text.push_str(
            "You are not logged in, and the administrator's token was not shown: only `--format json` prints it.\n",
        );
    } else {
        text.push_str("You are logged in.\n");
    }
    text
}

#[expect(clippy::needless_pass_by_value, reason = "used with map_err")]
fn authority_error(error: AuthorityError) -> CommandError {
    CommandError::failed(ACTION, host::error_chain(&error))
}

fn check_not_a_node(directory: &NodeDirectory) -> CommandResult {
    if directory.identity().map_err(explain)?.is_none() {
        return Ok(());
    }
    Err(CommandError::new(
        code::IN_USE,
        ACTION,
        format!("the data directory {} already belongs to a node", directory.path().display()),
    )
    .next("start that node with `pm agent`, or choose another --data-dir"))
}

/// Hearts stop exclusive instances after a limit of their own. That limit must have passed before the cluster starts
/// the instances elsewhere.
fn check_ttl(ttl: Span) -> CommandResult {
    let shortest = heart::config::DEFAULT_NODE_TTL;
    if ttl >= shortest {
        return Ok(());
    }
    Err(CommandError::new(
        code::CONFIGURATION_INVALID,
        ACTION,
        format!(
            "--node-ttl must be at least {shortest}, not {ttl}: that is when a silent node stops its \
             exclusive instances"
        ),
    ))
}

fn checked_hostname(hostname: &str) -> CommandResult<String> {
    let hostname = hostname.to_ascii_lowercase();
    if HostPattern::parse(&hostname).is_ok_and(|pattern| !pattern.is_wildcard()) {
        return Ok(hostname);
    }
    Err(CommandError::new(code::CONFIGURATION_INVALID, ACTION, format!("`{hostname}` is not a hostname"))
        .next("--hostname is the domain that generated hostnames end with, such as apps.example.com"))
}
