//! `pm cluster`: creates a cluster, lets machines join it, and shows its state.

pub mod backup;
pub(crate) mod bucket;
pub(crate) mod check;
mod disk;
mod encrypt;
mod firewall;
pub(crate) mod hostname;
mod isolate;
pub(crate) mod rebalance;
mod status;

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueHint};
use common::api::cluster::REMOVE_MEMBER;
use common::api::{JoinTokenCreated, ProblemCode};
use common::id::NodeId;
use common::node::Role;
use common::time::Timestamp;
use serde::Serialize;

use crate::connection::{Connection, idempotency_key};
use crate::error::CommandResult;
use crate::program::ServerArguments;
use crate::terminal::output::{in_future, variant_name};
use crate::terminal::value::{self, NodeArgument, Time};

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterVerb {
    /// Create a cluster with this machine as its first node, and log in to it.
    Init(ServerArguments),
    /// Show the state of the pacemakers, and any problems.
    Status,
    /// Start a trial instance on each node, and check its sandbox, its network and the way to it.
    Check(check::CheckArguments),
    /// Show or change who may reach the ports of instances and databases.
    Firewall {
        #[command(subcommand)]
        change: Option<firewall::FirewallVerb>,
    },
    /// Encrypt the traffic of applications between the machines, without losing a request.
    Encrypt(encrypt::EncryptArguments),
    /// Separate the networks of applications and filter their system calls, without losing a request.
    Isolate(isolate::IsolateArguments),
    /// Show what takes disk space, by machine and application.
    Disk,
    /// Spread the instances evenly over the machines, one at a time and without losing a request.
    Rebalance(rebalance::RebalanceArguments),
    /// Print a join token, and the command to run on the new machine.
    Token(TokenArguments),
    /// Take a pacemaker out of the Raft group for good.
    ///
    /// The node keeps its other roles until `pm node remove`.
    Remove {
        /// The pacemaker's node number or name.
        #[arg(value_parser = value::node)]
        node: NodeArgument,
    },
    /// Show or change the domain that generated hostnames end with.
    Hostname(hostname::HostnameArguments),
    /// Upgrade every machine to the version of this `pm`, over SSH and without losing a request.
    Upgrade(UpgradeArguments),
    /// Reboot the machines that need it, one at a time, over SSH.
    Reboot(RebootArguments),
    /// Back up the running cluster to a file or to the bucket, for `pm up --restore`.
    Backup(backup::BackupArguments),
    /// Choose where backups are kept: on the pacemakers, or in an S3 bucket.
    ///
    /// The bucket's secret key is asked for. With a passphrase, everything is backed up into it now and every day, and
    /// the lines for `pm up --restore` are printed.
    Bucket(super::service::store::StoreArguments),
    /// Let this machine's pacemaker continue alone, after the majority is lost for good.
    Recover(ServerArguments),
    /// Undo `pm up` on servers, over SSH. Their data stays, unless you name the cluster.
    Uninstall(UninstallArguments),
}

/// Arguments of `pm cluster uninstall`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm cluster uninstall root@one root@two root@three    the whole cluster; `pm up` brings it back with its data
  pm node drain 3; pm cluster uninstall root@three     one machine of a cluster that continues
  pm cluster uninstall root@one --delete-data NAME     also deletes the data of the cluster with this name")]
pub(crate) struct UninstallArguments {
    /// The servers, as `ssh` takes them [default: this machine].
    #[arg(value_name = "USER@HOST")]
    pub(crate) machines: Vec<String>,
    /// Also delete all data on the servers. The name is in the first line of `pm cluster status`.
    #[arg(long, value_name = "CLUSTER", conflicts_with = "yes")]
    pub(crate) delete_data: Option<String>,
    /// Skip the confirmation prompt, and keep the data.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Do not ask the cluster whether it still needs the servers, because it is broken.
    #[arg(long)]
    pub(crate) force: bool,
    /// A configuration file for `ssh`, instead of ~/.ssh/config.
    #[arg(
        long,
        env = "PM_SSH_CONFIG",
        value_name = "FILE",
        value_parser = value::path(),
        value_hint = ValueHint::FilePath
    )]
    pub(crate) ssh_config: Option<PathBuf>,
}

/// Arguments of `pm cluster upgrade`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Machines are upgraded one at a time, the leader last. After each, everything that was healthy must be healthy again;
otherwise, the upgrade stops and says how to go back. Running it again continues where it stopped.")]
pub(crate) struct UpgradeArguments {
    /// The `ssh` destinations of the machines. By default, as `pm up` did, or else root@ADDRESS.
    #[arg(value_name = "USER@HOST")]
    pub(crate) machines: Vec<String>,
    /// A configuration file for `ssh`, instead of ~/.ssh/config.
    #[arg(
        long,
        env = "PM_SSH_CONFIG",
        value_name = "FILE",
        value_parser = value::path(),
        value_hint = ValueHint::FilePath
    )]
    pub(crate) ssh_config: Option<PathBuf>,
    /// The longest wait for a healthy cluster after each machine.
    #[arg(long, value_name = "TIME", default_value = "2m")]
    pub(crate) timeout: Time,
}

/// Arguments of `pm cluster reboot`.
#[derive(Debug, Args)]
pub(crate) struct RebootArguments {
    /// The numbers or names of the nodes [default: the nodes whose reboot is due].
    #[arg(value_name = "NODE", value_parser = value::node)]
    pub(crate) nodes: Vec<NodeArgument>,
    /// Reboot every machine.
    #[arg(long, conflicts_with = "nodes")]
    pub(crate) all: bool,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub(crate) yes: bool,
    /// The `ssh` destination of a machine, if it is not the destination of `pm up` or root@ADDRESS. Can be repeated.
    #[arg(long, value_name = "USER@HOST")]
    pub(crate) ssh: Vec<String>,
    /// A configuration file for `ssh`, instead of ~/.ssh/config.
    #[arg(
        long,
        env = "PM_SSH_CONFIG",
        value_name = "FILE",
        value_parser = value::path(),
        value_hint = ValueHint::FilePath
    )]
    pub(crate) ssh_config: Option<PathBuf>,
    /// The longest wait for each machine to boot, and for the cluster to be healthy again.
    #[arg(long, value_name = "TIME", default_value = "15m")]
    pub(crate) timeout: Time,
}

/// Arguments of `pm cluster token`.
#[derive(Debug, Args)]
pub(crate) struct TokenArguments {
    /// The roles that the token grants.
    #[arg(
        long,
        value_name = "ROLES",
        value_delimiter = ',',
        value_parser = value::role,
        default_value = "heart,router"
    )]
    roles: Vec<Role>,
    /// How long the token is valid, at most 7d.
    #[arg(long, value_name = "TIME", default_value = "1h")]
    ttl: Time,
}

/// A join token and how to use it.
#[derive(Clone, Serialize)]
pub struct JoinCommand {
    /// For `pm agent --join`.
    pub(crate) token: String,
    /// When the token expires.
    pub expires: Timestamp,
    /// The command for the new machine.
    pub join_command: String,
}

common::debug_fields!(JoinCommand, expires);

impl JoinCommand {
    /// The command for a token that grants these roles.
    pub fn new(token: String, expires: Timestamp, roles: &[Role]) -> Self {
        let roles: Vec<String> = roles.iter().map(variant_name).collect();
        Self { join_command: format!("pm agent --roles {} --join {token}", roles.join(",")), token, expires }
    }
}

/// Runs the verbs that need a running cluster.
pub(crate) async fn run(connection: &Connection, verb: &ClusterVerb) -> CommandResult {
    match verb {
        ClusterVerb::Init(_)
        | ClusterVerb::Recover(_)
        | ClusterVerb::Upgrade(_)
        | ClusterVerb::Reboot(_)
        | ClusterVerb::Uninstall(_) => {
            unreachable!("it is dispatched with the other verbs that work on machines")
        }
        ClusterVerb::Hostname(arguments) => hostname::run(connection, arguments).await,
        ClusterVerb::Backup(arguments) => backup::run(connection, arguments).await,
        ClusterVerb::Bucket(arguments) => bucket::run(connection, arguments).await,
        ClusterVerb::Status => status::run(connection).await,
        ClusterVerb::Check(arguments) => check::run(connection, arguments).await,
        ClusterVerb::Encrypt(arguments) => encrypt::run(connection, arguments).await,
        ClusterVerb::Firewall { change } => firewall::run(connection, change.as_ref()).await,
        ClusterVerb::Isolate(arguments) => isolate::run(connection, arguments).await,
        ClusterVerb::Disk => disk::run(connection).await,
        ClusterVerb::Rebalance(arguments) => rebalance::run(connection, arguments).await,
        ClusterVerb::Token(arguments) => print_new_join_token(connection, arguments).await,
        ClusterVerb::Remove { node } => remove(connection, connection.node(node).await?).await,
    }
}

async fn print_new_join_token(connection: &Connection, arguments: &TokenArguments) -> CommandResult {
    let JoinTokenCreated { token, expires } = connection
        .client
        .create_join_token(arguments.roles.iter().copied(), arguments.ttl.0, &idempotency_key()?)
        .await
        .map_err(connection.failed("create a join token"))?;
    let command = JoinCommand::new(token, expires, &arguments.roles);
    connection.print(&command, |command| {
        connection
            .inform(&format!("Run this on the new machine. The token works once, and {}:", in_future(command.expires)));
        format!("{}\n", command.join_command)
    })
}

async fn remove(connection: &Connection, node: NodeId) -> CommandResult {
    let action = format!("take pacemaker {node} out of the group");
    connection.change(&REMOVE_MEMBER, node, &(), &action).await.map_err(|error| {
        if error.code == ProblemCode::MemberNotFound {
            error.next("`pm cluster status` shows the pacemakers of the group")
        } else {
            error
        }
    })?;

    connection.print(&serde_json::json!({ "removed": node }), |_| {
        format!(
            "Node {node} has left the group of pacemakers. Once the machine is drained or down, \
             `pm node remove {node}` removes it from the cluster."
        )
    })
}
