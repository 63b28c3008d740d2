//! The parts that the program around the client supplies: the manual, and on Linux, everything that needs a role.
//!
//! The parts are the same for the whole process, and clap asks for them without a context. So they are registered once.

use std::fs::File;
use std::path::Path;
use std::sync::OnceLock;

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, ValueEnum};
use common::api::buckets::Bucket;
use common::digest::Digest;
use common::manual::Manual;
use common::node::Node;
use common::secret::Secret;
use common::time::Timestamp;
use futures_util::future::LocalBoxFuture;

use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::output::Output;

static PROGRAM: OnceLock<Program> = OnceLock::new();

/// The advice for most verbs of a server.
pub(crate) const RUN_ON_SERVER: &str = "run this command on the server; `pm up USER@HOST` sets up a server from here";

/// The program that the client is a part of.
#[derive(Clone, Copy, Debug, Default)]
pub struct Program {
    /// The manual for `pm mcp`.
    pub manual: Manual,
    /// None if the program is only the client.
    pub server: Option<&'static ServerParts>,
}

impl Program {
    /// Makes this the program of the process. Only the first call counts.
    pub fn register(self) {
        PROGRAM.get_or_init(|| self);
    }

    pub(crate) fn current() -> Self {
        PROGRAM.get().copied().unwrap_or_default()
    }
}

/// The functions that need a role.
#[derive(Debug)]
pub struct ServerParts {
    /// Adds the arguments of a verb to its definition.
    pub add_arguments: fn(ServerVerb, Command) -> Command,
    /// Runs a server verb with its parsed arguments.
    pub run: fn(ServerVerb, &ArgMatches, &GlobalArguments) -> CommandResult,
    /// Connects to the agent that runs from a data directory, as its node.
    pub connect_to_node: fn(&Path, &GlobalArguments) -> CommandResult<Connection>,
    /// Checks a downloaded backup of the cluster for an action, and counts its missing packages.
    pub verify_backup: fn(&Path, &str) -> CommandResult<usize>,
    /// Runs `pm cluster backup --check`, with the value of `--save`.
    pub rehearse_restore: fn(&Path, Option<&Path>, Output) -> CommandResult,
    /// Reads the file of `pm up --restore`.
    pub backup_source: fn(&Path) -> CommandResult<BackupOpener>,
    /// Describes the rules in the `.htaccess` files below a directory that cannot be evaluated.
    pub unsupported_rules: fn(&Path) -> Vec<String>,
}

/// The parts of a server, or an error that says what to do `instead`.
pub(crate) fn require_server_parts(action: &str, instead: &str) -> CommandResult<&'static ServerParts> {
    let reason = "that needs the complete pm for Linux, and this pm is only the client";
    let refusal = || CommandError::new(code::NEEDS_LINUX, action, reason).next(instead);
    Program::current().server.ok_or_else(refusal)
}

/// Opens and checks the backup from a given time, or else the newest.
pub type BackupOpener = Box<dyn Fn(Option<Timestamp>) -> LocalBoxFuture<'static, CommandResult<RestorableBackup>>>;

/// A checked backup of a cluster, as `pm up --restore` needs it.
#[derive(Debug)]
pub struct RestorableBackup {
    /// The backup with all its packages.
    pub file: File,
    /// The ID of the cluster.
    pub cluster: String,
    /// The time of the backup.
    pub created_at: Timestamp,
    /// The nodes at that time.
    pub nodes: Vec<Node>,
    /// The SHA-256 of the authority's certificate.
    pub fingerprint: Digest,
    /// The number of packages that it lacks.
    pub missing_packages: usize,
    /// The passphrase, if it is locked.
    pub passphrase: Option<Secret>,
    /// The bucket that it came from, with the key that the user has now.
    pub bucket: Option<Bucket>,
    /// The newer backups in the bucket that are damaged, with the reasons.
    pub skipped: Vec<String>,
}

/// A verb that works on a server itself. Each variant is named after the last word of its verb.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ServerVerb {
    /// `pm dev`
    Dev,
    /// `pm agent`
    Agent,
    /// `pm machine`
    Machine,
    /// `pm cluster init`
    Init,
    /// `pm cluster recover`
    Recover,
    /// `pm service force-primary`
    ForcePrimary,
    /// `pm node room`
    Room,
    /// `pm service client`
    Client,
}

/// The arguments of a [`ServerVerb`], which only the server's parts understand.
pub(crate) struct ServerArguments(ArgMatches);

// Omits the values, which may include a join token.
common::debug_fields!(ServerArguments);

impl ServerArguments {
    pub(crate) fn run(&self, verb: ServerVerb, global: &GlobalArguments) -> CommandResult {
        let instead = if verb == ServerVerb::Dev {
            "run it in a Linux virtual machine, or set up a server with `pm up USER@HOST`"
        } else {
            RUN_ON_SERVER
        };
        (require_server_parts("run a command of a server", instead)?.run)(verb, &self.0, global)
    }
}

impl Args for ServerArguments {
    fn augment_args(command: Command) -> Command {
        let verb = ServerVerb::from_str(command.get_name(), false).expect("only a server's verbs have these arguments");
        if let Some(server) = Program::current().server {
            return (server.add_arguments)(verb, command);
        }
        // Any flag is accepted, so that the user reads the real reason instead of "unexpected argument".
        let ignored = Arg::new("ignored").num_args(1..).allow_hyphen_values(true).hide(true);
        command.arg(ignored).after_help("This command needs the complete pm for Linux.")
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ServerArguments {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.clone_from(matches);
        Ok(())
    }
}
