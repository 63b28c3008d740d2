//! `pm service`: manages the databases and directories of applications from outside.
//!
//! ```text
//! pm service export ─► pm run ─► pm service client, in a new instance ─► pg_dump ─► standard output
//! ```
//! The commands run inside the application. So everyone who may run commands there can use its services, from any
//! machine and without a database account of their own, and exported data is not stored on the way.

mod backup;
mod change;
mod clone;
mod copy;
mod credentials;
mod empty;
mod end_session;
mod files;
mod list;
mod losses;
mod moving;
pub(crate) mod orders;
mod read_only;
mod recover;
mod replace;
mod reset;
mod restart;
mod restore;
pub(crate) mod resume;
mod set;
mod sets;
mod standby;
pub(crate) mod store;
mod tables;
mod takeover;
mod transfer;
mod tunnel;
mod upgrade;
mod upload;

use std::io::{self, IsTerminal as _};

use clap::{Args, Subcommand, ValueEnum};
use common::api::ApplicationView;
use common::api::runs::RunRequest;
use common::id::{ApplicationName, ServiceName};
use common::manifest::service::PARAMETERS;

use self::orders::ApplicationService;
use super::run::{run_attached, terminal};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::program::ServerArguments;

pub(crate) use self::change::has_final_backup;
pub(crate) use self::orders::follow as follow_order;
pub(crate) use self::orders::{describe_restore, run_restore as order_restore};
pub(crate) use self::sets::make_set;
pub(crate) use self::transfer::write_out;
pub(crate) use self::tunnel::{FORWARDED_PORT, Tunnel, explain_forwarding, output_of};

#[derive(Debug, Subcommand)]
pub(crate) enum ServiceVerb {
    /// List the services of an application, or of the whole workspace.
    List {
        /// Only this application.
        application: Option<ApplicationName>,
    },
    /// Show one or all services of an application: provider, version, size, standby, sessions, queries and backups.
    Show(credentials::ShowArguments),
    /// Open the shell of a database (psql, mysql, redis-cli, mongosh) with the application's credentials, or a shell
    /// in a directory.
    ///
    /// The name of a copy that `pm service restore --into` has made opens that copy.
    Shell(read_only::AccessArguments),
    /// End a session of a PostgreSQL or MySQL database, such as one that holds a lock.
    ///
    /// Its open transaction is rolled back. `pm status` names the session that others wait for.
    EndSession(end_session::EndSessionArguments),
    /// Forward a port on this machine to a database, until Ctrl-C.
    Tunnel(tunnel::TunnelArguments),
    /// Write a service's data, or some of its tables, to standard output, for `pm service import`.
    Export(tables::ExportArguments),
    /// Import data into a service, from standard input or from a live database.
    ///
    /// For a database, this is SQL or the output of pg_dump, also compressed by gzip; for Redis, an export of another
    /// one; for a directory, a tar.gz. A backup is made first, and kept for a week.
    Import(transfer::ImportArguments),
    /// Make a backup, or schedule, download and delete backups.
    Backup(backup::BackupArguments),
    /// Replace a service's data with a backup, or restore a copy next to it.
    Restore(restore::RestoreArguments),
    /// Empty a database. Its present data is kept for a week.
    Reset(reset::ResetArguments),
    /// Replace a service's data with the current data of another application, also in another workspace.
    Clone(clone::CloneArguments),
    /// Add a database such as PostgreSQL, or another service, even before the first deployment.
    Create(change::CreateArguments),
    /// Let an application use a service of another application.
    Attach(change::AttachArguments),
    /// Remove a service that `create` or `attach` added; its data is kept.
    Detach(change::DetachArguments),
    /// Delete the data of a service that the application no longer uses; a final backup is kept for a week.
    Delete(change::DeleteArguments),
    /// Change a service's password with a new release.
    ///
    /// The old password works until no process uses it any more.
    Rotate(ServiceTarget),
    /// Change or list the settings of a managed PostgreSQL, MariaDB or Redis, such as its connections and memory.
    ///
    /// A few settings of PostgreSQL restart it. If it does not start with them, it goes back to the previous settings.
    Set(set::ServiceSetArguments),
    /// Revoke the password of a database's read-only account, and end its sessions.
    ///
    /// Applications that are attached with `--read-only` get the new password with a release.
    Revoke(ServiceTarget),
    /// Move a directory, or a database server that the cluster runs, to another node.
    ///
    /// It is copied while it runs, and then stops for the last changes. A database with a standby only pauses for a
    /// second.
    Move(moving::MoveArguments),
    /// Keep a copy of a managed database, or of an application's files, on another node.
    ///
    /// That of a PostgreSQL has every write, and takes over by itself. Others are up to a minute old, and wait for
    /// `pm service takeover` unless you pass `--automatic`.
    Standby(standby::StandbyArguments),
    /// Continue with the standby of a service whose machine is down; its last writes will be missing.
    ///
    /// Without a service, this concerns all of the application that wait for it.
    Takeover(takeover::TakeoverArguments),
    /// Show the writes that takeovers have lost, and the gaps in archives; bring back lost files.
    ///
    /// A loss stays in the status, and the copy with its writes is kept, until you accept it.
    Losses(losses::LossesArguments),
    /// Let a database or files on this machine serve although the standby and the pacemakers are gone.
    ForcePrimary(ServerArguments),
    /// Restart a managed server, which closes its connections and keeps its data.
    ///
    /// A PostgreSQL with a standby switches over, and only pauses for a second.
    Restart(ServiceTarget),
    /// Update a managed PostgreSQL to its newest minor release, or upgrade it to another major version.
    ///
    /// A new major version is tried on a copy, while the service is down. The old data is kept for a week.
    Upgrade(upgrade::UpgradeArguments),
    /// Choose where backups are kept: on the pacemakers, or in an S3 bucket.
    ///
    /// The bucket's secret key is asked for.
    #[command(hide = true)]
    Store(store::StoreArguments),
    /// Connect standard input and output to a database; started for a port that SSH forwards.
    #[command(hide = true)]
    Connect(read_only::AccessArguments),
    /// Run the client of a service inside an application; started by `pm service`.
    #[command(hide = true)]
    Client(ServerArguments),
}

/// A service of an application.
#[derive(Debug, Args)]
pub(crate) struct ServiceTarget {
    /// The application.
    application: ApplicationName,
    /// The service; may be omitted if the application has only one.
    service: Option<ServiceName>,
}

/// The tasks of `pm service client` that these verbs start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ClientTask {
    Shell,
    Export,
    Import,
    ImportAfterBackup,
    Url,
    Connect,
    ListLost,
    RestoreLost,
}

pub(crate) async fn run(connection: &Connection, verb: &ServiceVerb) -> CommandResult {
    match verb {
        ServiceVerb::List { application } => list::run(connection, application.as_ref()).await,
        ServiceVerb::Show(arguments) if arguments.credentials => credentials::show(connection, &arguments.target).await,
        ServiceVerb::Show(arguments) => list::show(connection, &arguments.target).await,
        ServiceVerb::Shell(access) if access.read_only => {
            read_only::run_client(connection, &access.target, ClientTask::Shell).await
        }
        ServiceVerb::Shell(access) => {
            copy::run_on_service_or_copy(connection, &access.target, ClientTask::Shell, &[]).await
        }
        ServiceVerb::EndSession(arguments) => end_session::run(connection, arguments).await,
        ServiceVerb::Tunnel(arguments) => tunnel::run(connection, arguments).await,
        ServiceVerb::Connect(access) if access.read_only => {
            read_only::run_client(connection, &access.target, ClientTask::Connect).await
        }
        ServiceVerb::Connect(access) => run_client(connection, &access.target, ClientTask::Connect).await,
        ServiceVerb::Export(arguments) => {
            let target = &arguments.target;
            if io::stdout().is_terminal() {
                let reason = "the data would fill the terminal: redirect it to a file with `>`";
                let action = format!("export a service of `{}`", target.application);
                return Err(CommandError::usage(action, reason));
            }
            if arguments.tables.is_empty() {
                transfer::export(connection, target).await
            } else {
                tables::export(connection, arguments).await
            }
        }
        ServiceVerb::Import(arguments) => transfer::run_import(connection, arguments).await,
        ServiceVerb::Backup(arguments) => backup::run(connection, arguments).await,
        ServiceVerb::Restore(arguments) if arguments.empty => empty::run(connection, arguments).await,
        ServiceVerb::Restore(arguments) => restore::run(connection, arguments).await,
        ServiceVerb::Reset(arguments) => reset::run(connection, arguments).await,
        ServiceVerb::Clone(arguments) => clone::run(connection, arguments).await,
        ServiceVerb::Create(arguments) => change::create(connection, arguments).await,
        ServiceVerb::Attach(arguments) => change::attach(connection, arguments).await,
        ServiceVerb::Detach(arguments) => change::detach(connection, arguments).await,
        ServiceVerb::Delete(arguments) => change::delete(connection, arguments).await,
        ServiceVerb::Move(arguments) => moving::run(connection, arguments).await,
        ServiceVerb::Restart(target) => restart::run(connection, target).await,
        ServiceVerb::Upgrade(arguments) => upgrade::run(connection, arguments).await,
        ServiceVerb::Store(_) => unreachable!("it runs as `pm cluster bucket`"),
        ServiceVerb::Rotate(target) => change::rotate(connection, target).await,
        ServiceVerb::Set(arguments) => set::run(connection, arguments).await,
        ServiceVerb::Revoke(target) => read_only::revoke(connection, target).await,
        ServiceVerb::Standby(arguments) => standby::run(connection, arguments).await,
        ServiceVerb::Takeover(arguments) => takeover::run(connection, arguments).await,
        ServiceVerb::Losses(arguments) => losses::run(connection, arguments).await,
        ServiceVerb::Client(_) | ServiceVerb::ForcePrimary(_) => {
            unreachable!("it needs no connection")
        }
    }
}

async fn run_client(connection: &Connection, target: &ServiceTarget, task: ClientTask) -> CommandResult {
    run_client_with(connection, target, task, &[]).await
}

/// Runs the client with further options.
async fn run_client_with(
    connection: &Connection,
    target: &ServiceTarget,
    task: ClientTask,
    options: &[&str],
) -> CommandResult {
    let name = &target.application;
    let application = connection.application(name).await?;
    let verb = match task {
        ClientTask::Export => "export",
        ClientTask::Connect => "connect to",
        _ => "open the shell of",
    };

    let mut request = RunRequest {
        keeps_output: matches!(task, ClientTask::Export | ClientTask::Connect),
        terminal: if task == ClientTask::Shell { terminal() } else { None },
        ..request(target, task)
    };
    request.command.extend(options.iter().copied().map(str::to_owned));
    run_attached(connection, application.id, request, format!("{verb} a service of `{name}`")).await
}

/// The request that runs a task of a service's client.
fn request(target: &ServiceTarget, task: ClientTask) -> RunRequest {
    let task_name = task.to_possible_value().unwrap_or_default();
    let mut command = vec![common::api::runs::SANDBOX_PM.to_owned()];
    command.extend(["service", "client", task_name.get_name()].map(str::to_owned));
    command.extend(target.service.iter().map(ToString::to_string));
    RunRequest {
        command,
        keeps_output: true,
        // Startup commands may need the data that is to be imported, or create it themselves.
        skips_startup: true,
        ..RunRequest::default()
    }
}

/// The service with the given name, or the only service with data.
async fn find(connection: &Connection, target: &ServiceTarget, action: &str) -> CommandResult<ApplicationService> {
    let application = connection.application(&target.application).await?;
    choose(application, target.service.as_ref(), action)
}

/// The service with the given name, or the only service with data, of an application that was already looked up.
fn choose(application: ApplicationView, name: Option<&ServiceName>, action: &str) -> CommandResult<ApplicationService> {
    let services = application.services.iter();
    let mut candidates = services.clone().filter(|service| match name {
        Some(name) => service.name == *name,
        None => service.plugin.as_str() != PARAMETERS,
    });
    let reason = match (candidates.next().cloned(), candidates.next()) {
        (Some(service), None) => return Ok(ApplicationService { application, service }),
        (Some(_), Some(_)) => "it has several services",
        (None, _) if application.services.is_empty() => {
            let reason = "the application has no services: add one to its manifest under `services`";
            return Err(CommandError::failed(action, reason));
        }
        (None, _) => "it has no service with that name",
    };

    let names: Vec<&str> = services.map(|service| service.name.as_str()).collect();
    let reason = format!("{reason}: choose one of {}", names.join(", "));
    Err(CommandError::failed(action, reason))
}
