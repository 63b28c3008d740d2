//! `pm ssh-session`: runs the command of an SSH session, in a sandbox on a heart.
//!
//! The API checks the user's rights. This file refuses what needs the user's own machine, and adapts the verbs that
//! would read or write files, because a session has only its standard input and output.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;
use std::path::Path;

use common::api::sessions::WHOAMI;
use common::api::ssh_keys::SESSION_COMMAND;
use common::rights::UserRole;
use nix::poll::{PollFd, PollFlags, poll};

use crate::command_line::{self, Arguments, Verb, with_connection};
use crate::commands::cluster::ClusterVerb;
use crate::commands::deploy::DeployArguments;
use crate::commands::git::GitVerb;
use crate::commands::node::NodeVerb;
use crate::commands::service::{self, ServiceVerb};
use crate::commands::{init, new, validate};
use crate::error::{CommandError, CommandResult};
use crate::projects::source::is_repository;
use crate::terminal::output::Output;
use crate::terminal::session::application_name;
use crate::terminal::value::STANDARD_STREAM;

const ACTION: &str = "run the command over SSH";
/// The longest wait for a dying agent to close the rest of its pipes after the first.
const PIPE_CLOSE_WAIT_MS: u16 = 100;

/// The command line of the session. No shell sees it.
pub(crate) fn read_command_line() -> CommandResult<Vec<OsString>> {
    // `pm` has this path only in a sandbox.
    if std::env::args_os().next().is_none_or(|program| program != common::api::runs::SANDBOX_PM) {
        let reason = "the node does not isolate applications, so the session would see its files";
        return Err(CommandError::failed(ACTION, reason).next("`pm node show` says what a node lacks"));
    }

    let line = std::env::var(SESSION_COMMAND).unwrap_or_default();
    let words = common::launch::words(&line).map_err(|error| CommandError::usage(ACTION, error.to_string()))?;
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let arguments = match words[..] {
        ["git-receive-pack", path] => push(path),
        ["pm", ref rest @ ..] => rest.to_vec(),
        _ => words,
    };
    Ok(["pm"].into_iter().chain(arguments).map(OsString::from).collect())
}

/// The verb that receives `git push` to `APP` or `WORKSPACE/APP`.
fn push(path: &str) -> Vec<&str> {
    let path = path.trim_matches('/');
    let path = path.strip_suffix(".git").unwrap_or(path);
    let application_arguments = match path.split_once('/') {
        Some((workspace, name)) => vec!["--workspace", workspace, "--", name],
        None => vec!["--", path],
    };
    [vec!["git", "answer", "--stateful"], application_arguments].concat()
}

/// Runs the verb, if it can work in a session.
pub(crate) fn run(mut arguments: Arguments) -> CommandResult {
    let refuse = |reason: &str| CommandError::usage(ACTION, reason);
    let global = &arguments.global;
    if global.url != std::env::var("PM_URL").ok() {
        return Err(refuse("--url cannot name another cluster here"));
    }
    guard_input().map_err(|error| CommandError::file(ACTION, &error))?;

    let output = Output::new(global.format);
    let require_developer = || with_connection(global, &(), async |cluster, ()| check_developer(cluster).await);
    match &mut arguments.verb {
        Verb::New(verb) => return require_developer().and_then(|()| new::print_archive(verb)),
        Verb::Init(verb) => return require_developer().and_then(|()| init::print(verb, output)),
        Verb::Validate(verb) if !verb.schema => {
            return require_developer().and_then(|()| validate::check_stdin(output));
        }
        Verb::Deploy(deploy) => {
            read_from_input(deploy)?;
            require_developer()?;
        }
        Verb::Status(status) if status.catalog.is_given() => require_developer()?,
        Verb::Install(_) | Verb::Git(GitVerb::Answer(_) | GitVerb::Plan { .. }) => {
            require_developer()?;
        }
        Verb::Service(ServiceVerb::Tunnel(tunnel)) => {
            return with_connection(global, tunnel, service::explain_forwarding);
        }
        Verb::Cluster(ClusterVerb::Backup(backup)) if backup.check.is_some() => {
            return Err(local_only_error());
        }
        Verb::Cluster(ClusterVerb::Backup(backup)) if backup.writes_a_file() => {
            let error = refuse("the file would be deleted at the end of the session");
            return Err(error.next("redirect it: `cluster backup - > cluster.tar`"));
        }
        Verb::Token(token) if token.data_dir().is_some() => return Err(local_only_error()),
        Verb::Protect(protect) if protect.data_dir.is_some() => return Err(local_only_error()),
        Verb::Dev(_)
        | Verb::Mcp { skill: false }
        | Verb::Up(_)
        | Verb::Agent(_)
        | Verb::Login(_)
        | Verb::Logout
        | Verb::Git(_)
        | Verb::Repository(crate::commands::repository::RepositoryVerb::Remote(_))
        | Verb::ManPages(_)
        | Verb::Machine(_)
        | Verb::Node(NodeVerb::Room(_))
        | Verb::Service(ServiceVerb::Client(_) | ServiceVerb::ForcePrimary(_))
        | Verb::Cluster(
            ClusterVerb::Init(_)
            | ClusterVerb::Recover(_)
            | ClusterVerb::Upgrade(_)
            | ClusterVerb::Reboot(_)
            | ClusterVerb::Uninstall(_),
        ) => {
            return Err(local_only_error());
        }
        _ => {}
    }

    command_line::run(arguments)
}

/// Passes standard input through a pipe of this process, which ends only if the user's input does.
///
/// The heart's agent holds the other ends of all three streams. If the agent dies, half of a dump looks like a complete
/// dump. The only difference is that nobody reads standard error any longer.
#[expect(clippy::exit, reason = "the verb must not see the end of its input")]
fn guard_input() -> io::Result<()> {
    if io::stdin().is_terminal() {
        return Ok(());
    }

    let mut input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let (reader, mut writer) = io::pipe()?;
    rustix::stdio::dup2_stdin(reader)?;
    std::thread::spawn(move || {
        let copied = io::copy(&mut input, &mut writer);
        let errors = io::stderr();
        let mut watched = [PollFd::new(errors.as_fd(), PollFlags::empty())];
        if copied.is_err() || poll(&mut watched, PIPE_CLOSE_WAIT_MS) != Ok(0) {
            std::process::exit(1);
        }
    });
    Ok(())
}

fn local_only_error() -> CommandError {
    let reason = "this verb works with the files of the machine that it runs on, which a session does not have";
    CommandError::usage(ACTION, reason).next("run it with a `pm` on that machine")
}

/// Makes `deploy APP` read an archive from standard input. The address of a repository or an image stays as it is.
fn read_from_input(deploy: &mut DeployArguments) -> CommandResult {
    let argument = deploy.directory.to_string_lossy().into_owned();
    if is_repository(&argument) || crate::commands::deploy::is_image(&argument) {
        return Ok(());
    }

    let Some(name) = deploy.name.clone().or_else(|| application_name(&argument)) else {
        let error = CommandError::usage(ACTION, "`deploy` needs the name of the application");
        return Err(error.next("git archive HEAD | ssh … deploy APP"));
    };
    deploy.name = Some(name);
    deploy.directory = Path::new(STANDARD_STREAM).to_owned();
    Ok(())
}

/// Refuses viewers before a command fetches or unpacks anything for them.
async fn check_developer(cluster: &crate::connection::Connection) -> CommandResult {
    let identity = cluster.get(&WHOAMI, (), ACTION).await?;
    if identity.roles.iter().any(|grant| grant.role >= UserRole::Developer) {
        return Ok(());
    }
    let reason = format!("this command needs the role `developer`, which `{}` does not have", identity.name);
    Err(CommandError::new("forbidden", ACTION, reason).next("ask an administrator for a role (`pm user role`)"))
}
