//! `pm up`: turns servers into a cluster.
//!
//! ```text
//! upload pm ─► software ─► first machine: create or restore ─► log in ─► others: join ─► names ─► trial ─► report
//! ```
//! Each step looks at what exists, and changes only what differs. So the same command repairs an interrupted run.
//! `server` reaches a machine, on which `pm machine` carries out the steps.

mod addresses;
mod health;
mod login;
mod names;
mod ports;
mod programs;
mod quota;
pub(crate) mod reboot;
mod report;
mod restore;
mod rolling;
mod server;
mod software;
pub(crate) mod uninstall;
pub(crate) mod upgrade;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueHint};
use common::api::MemberPart;
use common::id::HostPattern;
use common::node::{NodeState, Role};
use common::secret::Secret;
use common::time::Span;
use tokio::time::Instant;
use version::VERSION;

use self::login::{FirstPacemaker, revoke_restore_tokens};
use self::restore::Restore;
use self::server::{Server, Uploader, with_attempts};
use super::cluster::check::CheckArguments;
use super::machine::Step;
use crate::connection::access::{self, GlobalArguments};
use crate::connection::credentials::Logins;
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::output::Output;
use crate::terminal::progress::Progress;
use crate::terminal::value;

/// Arguments of `pm up`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm up root@server1                         one machine is a complete cluster
  pm up root@one root@two root@three         three pacemakers, so that any machine may fail
  pm up --add root@four                      one more machine for the cluster that you are logged in to
  pm up root@new --restore FILE              a lost cluster, from a backup or the lines of `pm cluster bucket`
Servers need systemd, and a user who is root or may use `sudo` without a password. Running it again changes only what
differs. By using Let's Encrypt, you agree to its terms of service.")]
pub(crate) struct UpArguments {
    /// The servers, as `ssh` takes them [default: this machine].
    #[arg(value_name = "USER@HOST")]
    machines: Vec<String>,
    /// Add the servers to the cluster that you are logged in to.
    #[arg(long, conflicts_with = "restore")]
    add: bool,
    /// Install no packages.
    #[arg(long)]
    minimal: bool,
    /// The addresses at which visitors reach the server, one of each family [default: the one that `ssh` uses, and the
    /// server's own public ones].
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    public_address: Vec<std::net::IpAddr>,
    #[command(flatten)]
    check: CheckArguments,
    /// The domain that generated hostnames end with; point its wildcard DNS record to the servers first.
    #[arg(long, value_name = "HOSTNAME", value_parser = value::hostname)]
    domain: Option<HostPattern>,
    /// Without --domain, the public service that resolves names such as 203-0-113-7.SERVICE to that address.
    #[arg(
        long,
        env = "PM_WILDCARD_DNS",
        value_name = "SERVICE",
        default_value = quota::DEFAULT_SERVICE,
        value_parser = value::hostname
    )]
    wildcard_dns: HostPattern,
    /// The authority of the certificates [default: letsencrypt, or for a private address, cluster].
    #[arg(long, value_enum, value_name = "AUTHORITY")]
    certificates: Option<names::AuthorityName>,
    /// The email address for messages from Let's Encrypt.
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// Recreate the cluster from this backup, or with these lines from its bucket, after all its machines were lost.
    #[arg(long, value_name = "FILE", value_parser = value::path(), value_hint = ValueHint::FilePath)]
    restore: Option<PathBuf>,
    /// Skip the confirmation prompts of --restore, and let workers start with a queue that is older than the database.
    #[arg(long)]
    yes: bool,
    /// A configuration file for `ssh`, instead of ~/.ssh/config.
    #[arg(
        long,
        env = "PM_SSH_CONFIG",
        value_name = "FILE",
        value_parser = value::path(),
        value_hint = ValueHint::FilePath
    )]
    ssh_config: Option<PathBuf>,
}

const ACTION: &str = "set up the cluster";
/// Machines become pacemakers until there are this many: enough for one to fail.
const TARGET_PACEMAKER_COUNT: usize = 3;
/// How long a join token is valid. It is used at once, and again if the join was interrupted.
const JOIN_TOKEN_TTL: Span = Span::seconds(3600);
/// How long a new pacemaker may take to catch up with the state.
const GROUP_TIMEOUT: Duration = Duration::from_secs(60);
/// The time between two questions to the cluster while waiting for it.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) async fn run(arguments: &UpArguments, global: &GlobalArguments) -> CommandResult {
    let progress = &Progress::new(Output::new(global.format));
    let mut restore = match &arguments.restore {
        Some(path) => Some(Restore::open(path).await?),
        None => None,
    };

    let uploader = Uploader::new(arguments.ssh_config.clone())?;
    let mut servers = uploader.connect_all(&arguments.machines, progress).await?;
    if let Some(restore) = &mut restore {
        restore.resume(&servers).await?;
        restore.check(&servers, arguments, progress).await?;
    }

    let first_attempt = Box::pin(set_up(&mut servers, restore.as_ref(), arguments, global)).await;
    with_attempts(first_attempt, progress, async || {
        // An interrupted step may have moved the program.
        servers = uploader.connect_all(&arguments.machines, progress).await?;
        Box::pin(set_up(&mut servers, restore.as_ref(), arguments, global)).await
    })
    .await
}

/// Carries out every step that the servers still need.
async fn set_up(
    servers: &mut [Server<'_>],
    restore: Option<&Restore>,
    arguments: &UpArguments,
    global: &GlobalArguments,
) -> CommandResult {
    let progress = &Progress::new(Output::new(global.format));
    addresses::find(servers, arguments).await?;
    let existing = arguments.add.then(|| Connection::open(global)).transpose()?;
    check_cluster(servers, existing.as_ref()).await?;
    if !arguments.minimal {
        software::install(servers, existing.as_ref(), restore, progress).await?;
    }

    let (login, restore_connection) = if let Some(login) = existing {
        (login, None)
    } else {
        start_first(servers, arguments, restore, progress)?;
        let first = FirstPacemaker::find(servers, global).await?;
        let login = first.log_in().await?;
        let restore_connection = if restore.is_some() { Some(first.connect_for_restore()?) } else { None };
        (login, restore_connection)
    };
    // A restore works with a token of its own, which needs no approvals.
    let connection = restore_connection.as_ref().unwrap_or(&login);

    let lost_nodes = restore.map(Restore::former_node_numbers).unwrap_or_default();
    for server in &mut *servers {
        if server.facts.node.is_none() {
            join(connection, server, &lost_nodes).await?;
        }
        start(server, progress)?;
        remember_server(&connection.url, server)?;
    }
    ports::check_between(connection, servers, &lost_nodes).await?;
    wait_for_pacemakers(connection, servers).await?;
    addresses::record(connection, servers, arguments).await?;
    access::refresh_endpoints(&login.client, &login.url).await;

    let hostname = names::configure(connection, &servers[0], arguments).await?;
    let is_complete = match restore {
        Some(restore) => {
            let is_complete = restore.recover_data(connection, arguments).await?;
            revoke_restore_tokens(&login).await?;
            // Ending the restore comes last, because the command cannot be repeated after that.
            if is_complete {
                for server in &*servers {
                    server.run_step::<()>(&Step::EndRestore)?;
                }
            }
            is_complete
        }
        None => true,
    };

    advise_on_versions(servers, progress);
    ports::print_advice(servers, &hostname, progress).await;
    Box::pin(report::print(&login, &servers[0], &hostname, arguments)).await?;
    if is_complete { Ok(()) } else { Err(CommandError::problems_found()) }
}

/// Starts the machines that are nodes. If there are none, the first server creates or restores the cluster.
fn start_first(
    servers: &mut [Server<'_>],
    arguments: &UpArguments,
    restore: Option<&Restore>,
    progress: &Progress,
) -> CommandResult {
    if servers.iter().all(|server| server.facts.node.is_none()) {
        let first = &mut servers[0];
        first.install()?;
        if let Some(restore) = restore {
            progress.line(&format!("{first}: restoring the cluster"));
            restore.send_to(first)?;
        } else {
            progress.line(&format!("{first}: creating the cluster"));
            let hostname = names::choose_hostname(first, arguments)?.to_string();
            first.run_step::<()>(&Step::Create { hostname })?;
        }
        first.inspect()?;
    }

    servers.iter_mut().filter(|server| server.facts.node.is_some()).try_for_each(|server| start(server, progress))
}

/// Refuses machines of other clusters.
async fn check_cluster(servers: &[Server<'_>], existing: Option<&Connection>) -> CommandResult {
    let cluster = match existing {
        Some(connection) => Some(connection.cluster(ACTION).await?.id),
        None => servers.iter().find_map(|server| Some(server.facts.node.as_ref()?.cluster.clone())),
    };
    let cluster = cluster.unwrap_or_default();

    for server in servers {
        if let Some(node) = server.facts.node.as_ref().filter(|node| node.cluster != cluster) {
            let reason = format!("{server} belongs to cluster {}, not to {cluster}", node.cluster);
            return Err(CommandError::new(code::OTHER_CLUSTER, ACTION, reason)
                .next("leave it out; to use it again, move its data directory away"));
        }
    }
    Ok(())
}

/// Starts the agent of a node, unless it is running.
fn start(server: &mut Server<'_>, progress: &Progress) -> CommandResult {
    if server.facts.program.version.is_none() {
        progress.line(&format!("{server}: starting the agent"));
        server.install()?;
        server.run_step::<()>(&Step::Start)?;
        server.inspect()?;
    }
    Ok(())
}

/// Makes a machine a node. The `lost` nodes of a restored cluster do not count.
async fn join(connection: &Connection, server: &mut Server<'_>, lost: &BTreeSet<u64>) -> CommandResult {
    let client = &connection.client;
    let mut pacemakers = client.nodes().await.map_err(connection.failed(ACTION))?;
    pacemakers.retain(|node| node.description.roles.contains(&Role::Pacemaker) && !lost.contains(&node.id.0));
    if pacemakers.len() == TARGET_PACEMAKER_COUNT
        && let Some(down) = pacemakers.iter().find(|node| node.state == NodeState::Down)
    {
        let reason = format!("node {} is down, but keeps the place of a pacemaker that {server} could take", down.id);
        let next = format!("start that machine, or if it is gone, run `pm node remove {}`", down.id);
        return Err(CommandError::new(code::PROBLEMS, ACTION, reason).next(next));
    }

    let mut roles = vec![Role::Heart, Role::Router];
    if pacemakers.len() < TARGET_PACEMAKER_COUNT {
        roles.push(Role::Pacemaker);
    }

    connection.inform(&format!("{server}: joining the cluster"));
    server.install()?;
    let created = client
        .create_join_token(roles, JOIN_TOKEN_TTL, &idempotency_key()?)
        .await
        .map_err(connection.failed(ACTION))?;
    let token = Secret::new(created.token);

    pacemakers.retain(|node| node.state != NodeState::Down);
    ports::check_pacemakers(server, &pacemakers)?;
    server.run_step::<()>(&Step::Join { token })?;
    server.inspect()
}

/// Records how a node was reached, for `pm cluster upgrade`.
fn remember_server(url: &str, server: &Server<'_>) -> CommandResult {
    let mut logins = Logins::load()?;
    if let Some(login) = logins.get_mut(url)
        && let Some(node) = &server.facts.node
    {
        login.machines.insert(node.id.0, server.destination().cloned());
        logins.save()?;
    }
    Ok(())
}

/// Waits until the pacemakers among the servers are in the group, and vote if their number allows it.
async fn wait_for_pacemakers(connection: &Connection, servers: &[Server<'_>]) -> CommandResult {
    let pacemakers: Vec<_> = servers
        .iter()
        .filter_map(|server| server.facts.node.as_ref())
        .filter(|node| node.is_pacemaker())
        .map(|node| node.id)
        .collect();
    let deadline = Instant::now() + GROUP_TIMEOUT;

    loop {
        let mut status = connection.cluster_status(ACTION).await?;
        status.members.retain(|member| member.part != MemberPart::Joining || pacemakers.contains(&member.node));
        let non_voters = status.members.iter().filter(|member| member.part != MemberPart::Voter).count();
        let have_joined = status
            .members
            .iter()
            .filter(|member| pacemakers.contains(&member.node))
            .all(|member| member.is_reachable && member.part != MemberPart::Joining);
        // With an even number of pacemakers, one of them does not vote.
        let non_voters_max = 1 - status.members.len() % 2;
        if have_joined && non_voters <= non_voters_max {
            break;
        }

        if Instant::now() >= deadline {
            let reason = format!("the pacemakers did not form a group in time.\n{}", status.problems.join("\n"));
            return Err(CommandError::new(code::PROBLEMS, ACTION, reason).next("`pm cluster status` shows their state"));
        }
        host::delay(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Names the servers that keep a `pm` other than this program.
fn advise_on_versions(servers: &[Server<'_>], progress: &Progress) {
    for server in servers.iter().filter(|server| !server.is_up_to_date()) {
        let version = server.facts.program.version.as_deref().unwrap_or("unknown");
        progress.line(&format!(
            "notice: {server} keeps its pm ({version}); `pm cluster upgrade` installs this one ({VERSION})"
        ));
    }
}
