//! The command line: the list of all verbs, and what each of them runs.
//!
//! The arguments of a verb are in its own file. Secrets are never arguments, because every user of the machine can read
//! a process's arguments.

pub mod help;
mod inference;
pub(crate) mod other_platforms;
mod review;
#[cfg(test)]
mod tests;
mod variable;

use std::ffi::OsString;
use std::path::Path;

use clap::parser::ValueSource;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::commands::{
    audit, cert, cluster, completions, console, cron, definitions, delete, deploy, domain, env, git, init, install,
    job, keep, log_drain, login, logs, man_pages, new, node, notify, offer, open, promote, protect, publish, recovery,
    registry, release, repository, restart, rollback, route, rules, run, runtime, scale, service, set, status, token,
    top, up, usage, user, validate, what_if, why, workspace,
};
use crate::connection::access::GlobalArguments;
use crate::connection::{Connection, access};
use crate::error::{CommandError, CommandResult};
use crate::mcp;
use crate::program::{RUN_ON_SERVER, ServerArguments, ServerVerb, require_server_parts};
use crate::terminal::output::Output;

pub(crate) use inference::IncompleteLine;

/// Output and exit codes, explained once in `pm --help`.
const AFTER_HELP: &str = "\
In a project's directory, you can leave out the name of its application. `pm COMMAND --help` explains a command,
and `pm completions SHELL` prints a completion script.

Results go to stdout, progress to stderr. With --format json, stdout has one JSON value (`pm dev` and `pm logs`
print several, see their help), no progress is shown, and an error is one JSON object on stderr.
Exit codes: 0 done, 1 failed, 2 wrong usage, 3 `pm cluster status` or `check` found problems, 130 interrupted while
following work that continues in the cluster.";

/// Paasmaker: deploy and run applications on your own machines.
#[derive(Debug, Parser)]
#[command(name = "pm", version = version::VERSION, after_help = AFTER_HELP, propagate_version = false)]
pub struct Arguments {
    #[command(flatten)]
    pub(crate) global: GlobalArguments,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

impl Arguments {
    /// The verbs as the help shows them.
    pub fn definition() -> clap::Command {
        help::arrange(review::add_flags(Self::command()))
    }

    /// Parses the command line and the environment variables.
    pub fn read(words: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        let words: Vec<OsString> = words.into_iter().collect();
        let error = match Self::parse_exactly(&words) {
            Err(error) if error.use_stderr() => error,
            result => return result,
        };

        // A line that is not valid Unicode gets no advice and no other interpretation.
        let texts: Vec<&str> = words.iter().map(|word| word.to_str()).collect::<Option<_>>().unwrap_or_default();
        if let Some(advice) = other_platforms::advice(&texts) {
            return Err(clap::Error::raw(error.kind(), format!("pm has no such command, but {advice}\n")));
        }

        // If the verb is our own, its error says best what is missing.
        let is_foreign = error.kind() == clap::error::ErrorKind::InvalidSubcommand;
        let mut result = Err(error);
        for candidate in other_platforms::interpretations(&texts) {
            match Self::parse_exactly(&candidate.into_iter().map(OsString::from).collect::<Vec<_>>()) {
                Ok(arguments) => return Ok(arguments),
                Err(error) if is_foreign => result = Err(error),
                Err(_) => {}
            }
        }
        result.map_err(other_platforms::explain_tail)
    }

    fn parse_exactly(words: &[OsString]) -> Result<Self, clap::Error> {
        let mut command = variable::without_empty(Self::definition());
        command
            .try_get_matches_from_mut(words)
            .and_then(|matches| {
                // A group has the global options too, so it can be parsed in place of the whole line.
                let group = matches
                    .subcommand()
                    .filter(|(group, inner)| help::is_grouped(group, inner.subcommand_name().unwrap_or_default()));
                let mut arguments = Self::from_arg_matches(group.map_or(&matches, |(_, inner)| inner))?;

                arguments.global.review = review::read_flags(&matches);
                let is_about_machines = matches!(arguments.verb, Verb::Cluster(_) | Verb::Node(_) | Verb::Logout);
                arguments.global.is_workspace_unnamed =
                    !is_about_machines && matches.value_source("workspace") == Some(ValueSource::DefaultValue);
                Ok(arguments)
            })
            .map_err(|error| variable::name_source(error, &command, words).format(&mut command))
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Run a development cluster on this machine, in the foreground.
    Dev(ServerArguments),
    /// Install a cluster on servers over SSH, or on this one, and log in to it.
    Up(up::UpArguments),
    /// Run this machine as a node of a cluster, in the foreground.
    ///
    /// Let a supervisor such as systemd keep it running.
    Agent(ServerArguments),
    /// Log in to a cluster, and use it from now on.
    Login(login::LoginArguments),
    /// Log out of the cluster, and forget it.
    Logout,
    /// Create a project from a template.
    New(new::NewArguments),
    /// Write a manifest.yml for a project, based on its files.
    Init(init::InitArguments),
    /// Check a manifest without contacting a cluster.
    Validate(validate::ValidateArguments),
    /// Deploy a directory, archive, repository or image as a new release.
    Deploy(Box<deploy::DeployArguments>),
    /// Install a ready application from the catalog, or update it.
    Install(install::InstallArguments),
    /// Show one application, or all applications of the workspace.
    Status(status::StatusArguments),
    /// Show how busy applications or nodes are, until you press `q` or Ctrl-C.
    Top(top::TopArguments),
    /// Show the CPU time, memory and disk space that applications have used in a month.
    Usage(usage::UsageArguments),
    /// Report when applications last started from their backups, or schedule these proofs.
    Recovery(recovery::RecoveryArguments),
    /// Run a one-off command in a new instance of the current release.
    Run(run::RunArguments),
    /// Run a command inside a running instance.
    Exec(run::ExecArguments),
    /// Manage an application's environment variables and secrets.
    #[command(subcommand)]
    Env(env::EnvVerb),
    /// List an application's releases, and start, stop or promote them.
    #[command(subcommand, alias = "version")]
    Release(release::ReleaseVerb),
    /// Open an application in the browser.
    Open(open::OpenArguments),
    /// Go back to an earlier release: its code and its settings.
    Rollback(rollback::RollbackArguments),
    /// Replace the processes of the current release, without losing a request.
    Restart(restart::RestartArguments),
    /// Change the command, port, health check, limits, scaling, sleep or HTTPS, without a manifest.
    Set(set::SetArguments),
    /// Stop an application's instances and crons, and keep its files.
    Stop(restart::RestartArguments),
    /// Start a stopped application.
    Start(restart::RestartArguments),
    /// Bring back an application that was deleted within the last week, with its settings and data.
    Undelete(delete::UndeleteArguments),
    /// Print the definition of an application, or of all in the workspace, as YAML.
    Export(definitions::ExportArguments),
    /// Make applications match the definitions in a file.
    Apply(definitions::ApplyArguments),
    /// Make uploads and other files persist across releases.
    ///
    /// Files that the running instance has written there are carried over.
    Keep(keep::KeepArguments),
    /// Make whatever a token does to an application undoable for a week.
    Protect(protect::ProtectArguments),
    /// Serve the Model Context Protocol on standard input and output, for coding agents.
    Mcp {
        /// Print a short SKILL.md instead, for agents that run `pm` themselves.
        #[arg(long)]
        skill: bool,
    },
    /// Set up deployment with `git push`.
    #[command(subcommand, hide = true)]
    Git(git::GitVerb),
    /// Databases and directories: create, back up, restore, open a shell.
    #[command(subcommand)]
    Service(service::ServiceVerb),
    /// Manage the services that manifests can ask for.
    #[command(subcommand)]
    Offer(offer::OfferVerb),
    /// Manage an application's domains, and certificates for https.
    #[command(subcommand)]
    Domain(domain::DomainVerb),
    /// Put a password, a login or a list of addresses in front of an application.
    #[command(subcommand)]
    Access(rules::access::AccessVerb),
    /// Show visitors a maintenance page, or hold their requests.
    #[command(subcommand)]
    Maintenance(rules::maintenance::MaintenanceVerb),
    /// Manage the pages that visitors get for errors of the router.
    #[command(subcommand)]
    ErrorPage(rules::error_page::ErrorPageVerb),
    /// Manage the certificates for https.
    #[command(subcommand)]
    Cert(cert::CertVerb),
    /// Deploy with `git push`, or from a repository on every push.
    #[command(subcommand)]
    Repository(repository::RepositoryVerb),
    /// Manage the logins for private images.
    #[command(subcommand)]
    Registry(registry::RegistryVerb),
    /// Deploy what runs in this workspace to another one, without its settings and data.
    #[command(hide = true)]
    Promote(promote::PromoteArguments),
    /// Take an application to another workspace, with its settings, and on request with its data and domains.
    Publish(publish::PublishArguments),
    /// Delete an application with all its releases.
    ///
    /// Requests in progress are answered first.
    Delete(delete::DeleteArguments),
    /// Change the number of an application's instances.
    Scale(scale::ScaleArguments),
    /// Show an application's logs.
    Logs(logs::LogsArguments),
    /// Send an application's logs to a syslog server or an HTTP endpoint.
    #[command(subcommand)]
    LogDrain(log_drain::LogDrainVerb),
    /// List, follow and abort deployments and other jobs.
    #[command(subcommand)]
    Job(job::JobVerb),
    /// Run commands and requests on a schedule.
    #[command(subcommand)]
    Cron(cron::CronVerb),
    /// Passwords for sites, maintenance and error pages; the routing table.
    #[command(subcommand)]
    Route(route::RouteVerb),
    /// List and install the languages and database servers of the nodes.
    #[command(subcommand)]
    Runtime(runtime::RuntimeVerb),
    /// Print the URL of the web console, and open it in the browser.
    Console,
    /// Explain the state of an application, instance or job.
    Why(why::WhyArguments),
    /// Get a message when something goes wrong: by email, or in a chat.
    #[command(subcommand)]
    Notify(notify::NotifyVerb),
    /// Manage users, roles and tokens; the audit log, `logout`, and `mcp` for coding agents.
    #[command(subcommand)]
    User(user::UserVerb),
    /// Manage tokens for programs.
    #[command(subcommand)]
    Token(token::TokenVerb),
    /// Show who changed what, newest first.
    Audit(audit::AuditArguments),
    /// Manage workspaces, with their variables, limits, usage and registry logins.
    #[command(subcommand)]
    Workspace(workspace::WorkspaceVerb),
    /// Show, extend, upgrade and back up the cluster; its backup bucket and runtimes.
    #[command(subcommand)]
    Cluster(cluster::ClusterVerb),
    /// Show the consequences of an event, such as losing a machine, without changing anything.
    #[command(subcommand)]
    WhatIf(what_if::WhatIfVerb),
    /// List, show, drain and remove the nodes of the cluster.
    #[command(subcommand)]
    Node(node::NodeVerb),
    /// Print a completion script for a shell.
    #[command(hide = true)]
    Completions(completions::CompletionsArguments),
    /// Write a manual page for each verb, for packages.
    #[command(hide = true)]
    ManPages(man_pages::ManPagesArguments),
    /// Carry out a step of `pm up` or `pm cluster upgrade` on this machine.
    #[command(hide = true)]
    Machine(ServerArguments),
}

/// Runs a verb.
#[expect(clippy::too_many_lines, reason = "a table with one entry per verb")]
pub(crate) fn run(Arguments { global, verb }: Arguments) -> CommandResult {
    let global = &global;
    let output = Output::new(global.format);
    match verb {
        Verb::Dev(verb) => verb.run(ServerVerb::Dev, global),
        Verb::Up(verb) => wait(up::run(&verb, global)),
        Verb::Machine(verb) => verb.run(ServerVerb::Machine, global),
        Verb::Agent(verb) => verb.run(ServerVerb::Agent, global),
        Verb::Login(verb) => wait(login::run(&verb, global)),
        Verb::Logout => with_connection(global, &(), async |cluster, ()| login::log_out(cluster).await),
        Verb::Init(verb) => init::run(&verb, output),
        Verb::New(verb) => new::run(&verb, output),
        Verb::Validate(verb) => validate::run(&verb, output),
        Verb::Install(verb) => wait(install::run(&verb, global)),
        Verb::Deploy(verb) => wait(deploy::run(&verb, global)),
        Verb::Status(verb) => with_connection(global, &verb, status::run),
        Verb::Top(verb) => with_connection(global, &verb, top::run),
        Verb::Run(verb) => with_connection(global, &verb, run::run),
        Verb::Exec(verb) => with_connection(global, &verb, run::exec),
        Verb::Env(verb) => with_connection(global, &verb, env::run),
        Verb::Release(verb) => with_connection(global, &verb, release::run),
        Verb::Open(verb) => with_connection(global, &verb, open::run),
        Verb::Rollback(verb) => with_connection(global, &verb, rollback::run),
        Verb::Restart(verb) => with_connection(global, &verb, restart::run),
        Verb::Set(verb) => with_connection(global, &verb, set::run),
        Verb::Stop(verb) => with_connection(global, &verb, restart::stop),
        Verb::Start(verb) => with_connection(global, &verb, restart::start),
        Verb::Undelete(verb) => with_connection(global, &verb, delete::undo),
        Verb::Export(verb) => with_connection(global, &verb, definitions::export),
        Verb::Apply(verb) => with_connection(global, &verb, definitions::apply),
        Verb::Keep(verb) => with_connection(global, &verb, keep::run),
        Verb::Protect(verb) => match &verb.data_dir {
            Some(path) => wait(async { protect::run(&connect_to_node(path, global)?, &verb).await }),
            None => with_connection(global, &verb, protect::run),
        },
        Verb::Mcp { skill: true } => output.bytes(mcp::SKILL.as_bytes()),
        Verb::Mcp { skill: false } => wait(mcp::serve(global, Arguments::definition())),
        Verb::Git(verb) => wait(git::run(&verb, global)),
        Verb::Service(service::ServiceVerb::Client(verb)) => verb.run(ServerVerb::Client, global),
        Verb::Service(service::ServiceVerb::ForcePrimary(verb)) => verb.run(ServerVerb::ForcePrimary, global),
        Verb::Service(service::ServiceVerb::Store(verb)) => with_connection(global, &verb, cluster::bucket::run),
        Verb::Service(verb) => with_connection(global, &verb, service::run),
        Verb::Offer(verb) => with_connection(global, &verb, offer::run),
        Verb::Domain(verb) => with_connection(global, &verb, domain::run),
        Verb::Access(verb) => with_connection(global, &verb, rules::access::run),
        Verb::Maintenance(verb) => with_connection(global, &verb, rules::maintenance::run),
        Verb::ErrorPage(verb) => with_connection(global, &verb, rules::error_page::run),
        Verb::Cert(verb) => with_connection(global, &verb, cert::run),
        Verb::Repository(repository::RepositoryVerb::Remote(verb)) => {
            wait(git::run(&git::GitVerb::Remote(verb), global))
        }
        Verb::Repository(verb) => with_connection(global, &verb, repository::run),
        Verb::Registry(verb) => with_connection(global, &verb, registry::run),
        Verb::Promote(verb) => wait(promote::run(&verb, global)),
        Verb::Publish(verb) => wait(publish::run(&verb, global)),
        Verb::Usage(verb) => with_connection(global, &verb, usage::run),
        Verb::Recovery(verb) => with_connection(global, &verb, recovery::run),
        Verb::Delete(verb) => with_connection(global, &verb, delete::run),
        Verb::Scale(verb) => with_connection(global, &verb, scale::run),
        Verb::Logs(verb) => with_connection(global, &verb, logs::run),
        Verb::LogDrain(verb) => with_connection(global, &verb, log_drain::run),
        Verb::Job(verb) => with_connection(global, &verb, job::run),
        Verb::Cron(verb) => with_connection(global, &verb, cron::run),
        Verb::Route(verb) => with_connection(global, &verb, route::run),
        Verb::Runtime(verb) => with_connection(global, &verb, runtime::run),
        Verb::Console => with_connection(global, &(), async |cluster, ()| console::run(cluster).await),
        Verb::Why(verb) => with_connection(global, &verb, why::run),
        Verb::Notify(verb) => with_connection(global, &verb, notify::run),
        Verb::User(verb) => with_connection(global, &verb, user::run),
        Verb::Token(verb) => match verb.data_dir() {
            Some(path) => wait(async { token::run(&connect_to_node(path, global)?, &verb).await }),
            None => with_connection(global, &verb, token::run),
        },
        Verb::Audit(verb) => with_connection(global, &verb, audit::run),
        Verb::Workspace(verb) => with_connection(global, &verb, workspace::run),
        Verb::Cluster(cluster::ClusterVerb::Init(verb)) => verb.run(ServerVerb::Init, global),
        Verb::Cluster(cluster::ClusterVerb::Recover(verb)) => verb.run(ServerVerb::Recover, global),
        Verb::Cluster(cluster::ClusterVerb::Upgrade(verb)) => with_connection(global, &verb, up::upgrade::run),
        Verb::Cluster(cluster::ClusterVerb::Reboot(verb)) => with_connection(global, &verb, up::reboot::run),
        Verb::Cluster(cluster::ClusterVerb::Uninstall(verb)) => wait(up::uninstall::run(&verb, global)),
        Verb::Cluster(cluster::ClusterVerb::Backup(ref verb)) if let Some(source) = &verb.check => {
            let server = require_server_parts("check the backup of the cluster", RUN_ON_SERVER)?;
            (server.rehearse_restore)(source, verb.save.as_deref(), output)
        }
        Verb::Cluster(verb) => with_connection(global, &verb, cluster::run),
        Verb::WhatIf(verb) => with_connection(global, &verb, what_if::run),
        Verb::Node(node::NodeVerb::Room(verb)) => verb.run(ServerVerb::Room, global),
        Verb::Node(verb) => with_connection(global, &verb, node::run),
        Verb::Completions(verb) => completions::run(&verb, Arguments::definition(), output),
        Verb::ManPages(verb) => man_pages::run(&verb, Arguments::definition()),
    }
}

/// Runs a verb that talks to the cluster. After a success, the login learns the URLs of all pacemakers.
pub(crate) fn with_connection<T>(
    global: &GlobalArguments,
    arguments: &T,
    verb: impl AsyncFnOnce(&Connection, &T) -> CommandResult,
) -> CommandResult {
    wait(async {
        let connection = Connection::to_workspace(global).await?;
        let result = verb(&connection, arguments).await;
        let is_success_or_reported = result.as_ref().err().is_none_or(|error| error.is_reported);
        if is_success_or_reported {
            access::refresh_endpoints(&connection.client, &connection.url).await;
        }
        result
    })
}

fn connect_to_node(data_dir: &Path, global: &GlobalArguments) -> CommandResult<Connection> {
    (require_server_parts("use the data directory of a node", RUN_ON_SERVER)?.connect_to_node)(data_dir, global)
}

/// Runs a verb on one thread, which is enough to wait for the cluster.
pub fn wait<T>(verb: impl Future<Output = CommandResult<T>>) -> CommandResult<T> {
    host::single_threaded_runtime().map_err(|error| CommandError::file("start the runtime", &error))?.block_on(verb)
}
