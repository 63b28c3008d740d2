//! `pm agent`: runs this machine as a node, in the foreground.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use agent::{LockedDirectory, NodeDirectory, NodeSettings, RunningNode, applications, process};
use clap::{Args, ValueHint};
use client::connection::Connection;
use client::connection::access::GlobalArguments;
use client::error::{CommandError, CommandResult};
use client::terminal::output::{Output, variant_name};
use client::terminal::progress::write_stderr;
use client::terminal::value;

use crate::configuration;
use crate::configuration::flags::{ConfigurationArguments, NodeArguments};
use crate::error::{NodeError, explain};

/// Arguments of `pm agent`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
The first machine creates the cluster with `pm cluster init`. Every other machine joins once, with `--join`. After
that, `pm agent` alone is enough: the flags of that first start are kept in the data directory.
The order of precedence is: the flag, the variable, paasmaker.yml, what was kept, the default.
SIGTERM and Ctrl-C stop the agent. The applications keep running, and the next start takes them over.
If systemd is shutting the machine down, the agent first drains the node and stops the applications.")]
pub(crate) struct AgentArguments {
    #[command(flatten)]
    configuration: ConfigurationArguments,
    #[command(flatten)]
    settings: NodeArguments,
    /// A file with the join token, which keeps the token out of the list of processes.
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with = "join",
        value_parser = value::path(),
        value_hint = ValueHint::FilePath
    )]
    join_file: Option<PathBuf>,
    /// Print log entries of level info too.
    ///
    /// By default, only warnings are printed; the file pm.log in the data directory has everything.
    #[arg(long)]
    verbose: bool,
    /// Stop the applications that an earlier agent left running, and exit.
    #[arg(long, conflicts_with_all = ["join", "join_file"])]
    stop: bool,
}

/// The largest token file that is read.
const TOKEN_FILE_MAX_BYTES: u64 = 16 * 1024;

/// Runs the node until a signal arrives.
pub(crate) fn run(arguments: AgentArguments, output: Output) -> CommandResult {
    let AgentArguments { configuration, settings: flags, join_file, verbose, stop } = arguments;
    let mut overrides = NodeSettings::from(flags);
    if let Some(path) = join_file {
        overrides.join = Some(read_token(&path)?);
    }

    let settings = configuration::settings(&configuration, overrides.clone())?;
    let directory = configuration::data_directory(&settings);
    if stop {
        let directory = NodeDirectory::lock_existing(&directory).map_err(explain)?;
        return stop_applications(&directory, output);
    }

    let directory = NodeDirectory::lock(&directory).map_err(explain)?;
    let log = directory.log();
    let announce = |node: &RunningNode| announce(node, output).map_err(NodeError);
    let options = agent::NodeOptions { settings, manual: crate::embedded_manual::MANUAL };
    process::run(&log, verbose, agent::run(directory, options, overrides, announce)).map_err(|NodeError(error)| error)
}

/// A connection to the agent of this machine, authenticated as its node.
pub(crate) fn connect(data_dir: &Path, global: &GlobalArguments) -> CommandResult<Connection> {
    let (identity, addresses) = agent::running_node(data_dir).map_err(explain)?;
    Connection::for_node(identity, addresses.api, global)
}

/// Reads the join token from a file, which keeps the token out of the list of processes.
fn read_token(path: &Path) -> CommandResult<String> {
    let mut text = String::new();
    File::open(path)
        .and_then(|file| file.take(TOKEN_FILE_MAX_BYTES).read_to_string(&mut text))
        .map_err(|error| CommandError::file(format!("read the join token in {}", path.display()), &error))?;
    Ok(text.trim().to_owned())
}

/// Stops the applications that an earlier process left running.
pub(crate) fn stop_applications(directory: &LockedDirectory, output: Output) -> CommandResult {
    let stopped = applications::stop_all(&directory.role("heart")).map_err(explain)?;
    output.result(&serde_json::json!({ "stopped": stopped }), |_| format!("Stopped {stopped} application processes."))
}

fn announce(node: &RunningNode, output: Output) -> CommandResult {
    if output.is_json() {
        return output.result(&node.addresses, |_| String::new());
    }

    let roles: Vec<String> = node.roles.iter().map(variant_name).collect();
    write_stderr(&format!(
        "Node {} of cluster {} runs: {}\nAPI     {}",
        node.addresses.node,
        node.cluster,
        roles.join(" "),
        node.addresses.api,
    ));
    if let Some(router) = &node.addresses.router {
        write_stderr(&format!("Router  {router}"));
    }
    write_stderr(&format!("Data    {}", node.data.display()));
    Ok(())
}
