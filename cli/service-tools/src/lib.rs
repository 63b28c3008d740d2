//! The client of a service. It runs inside an application, and finds the service like the application does.
//!
//! Databases and directories each have a file of their own.

mod database;
mod directory;
mod dump;
mod error;
mod failure;
mod input;
pub mod kept_paths;
mod report;
mod source_search;

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use common::api::backups::TestDepth;
use common::id::ServiceName;
use common::manifest::service::KINDS;
use common::schema::SchemaDepth;
use serde_json::{Map, Value};

use self::database::Database;

pub use crate::error::ToolError;

/// Arguments of `pm service client`.
#[derive(Debug, Args)]
pub struct ClientArguments {
    /// What to do with the service.
    #[arg(value_enum)]
    task: ClientTask,
    /// The service.
    service: Option<ServiceName>,
    /// Import the live database whose URL is on standard input.
    #[arg(long)]
    from: bool,
    #[command(flatten)]
    beside: DataSelector,
}

/// A task for the client of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClientTask {
    /// Open an interactive shell.
    Shell,
    /// Write all data.
    Export,
    /// Add the data from standard input.
    Import,
    /// Print a line, and then import into a PostgreSQL. Overwritten rows are kept if they are newer than the line.
    ImportAfterBackup,
    /// Write all data, compressed.
    Backup,
    /// Replace all data with that from standard input.
    Restore,
    /// Keep the files from standard input next to the live ones.
    Load,
    /// Restore the data from standard input into an empty place, and print what it contains.
    Test,
    /// Put kept data in place, and keep what it replaces.
    Swap,
    /// Delete kept data.
    Discard,
    /// Replace all directories of the application with the archive from standard input.
    Unpack,
    /// Write all directories while the application runs, and their last changes when standard input ends.
    Send,
    /// Replace all directories with what `send` writes, or keep it next to them.
    Receive,
    /// Write the changes of all directories up to one moment, for a standby.
    SendRound,
    /// Update a standby's copy with what `send-round` writes.
    ReceiveRound,
    /// Replace all directories with a standby's copy.
    TakeOver,
    /// Print a fingerprint of each file in all directories, for `compare` on a former primary.
    Fingerprint,
    /// Note the files that `send --keep` can leave out by the fingerprints on standard input, and print the last write.
    Compare,
    /// Print the files that only a copy has.
    ListLost,
    /// Like `list-lost`, and add the files from the lost interval to the live directory.
    RestoreLost,
    /// List the folder of a directory that standard input names.
    List,
    /// Write the file of a directory that standard input names.
    Read,
    /// Print the tables and columns of the SQLite databases in all directories.
    Inspect,
    /// Delete all files but those that standard input names, and rewrite the SQLite databases among them.
    Prune,
    /// Print where the application's source names the tables and columns from standard input.
    Search,
    /// Print the service's URL.
    Url,
    /// Connect standard input and output to the server.
    Connect,
}

impl ClientTask {
    /// True for a task on all directories of the application.
    const fn is_on_all_directories(self) -> bool {
        matches!(
            self,
            Self::Unpack | Self::Send | Self::Receive | Self::SendRound | Self::ReceiveRound | Self::TakeOver
        )
    }
}

/// Selects data next to the live data, for the client of a service. `pm service` never shows these numbers.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct DataSelector {
    /// Use this database of the same server instead of the service's own. `restore` expects it to be empty.
    #[arg(long, value_name = "NAME")]
    database: Option<String>,
    /// The number under which the replaced data is kept.
    #[arg(long, value_name = "NUMBER")]
    keep: Option<u64>,
    /// The number of the kept data to open, to put in place, or to delete; or that of a standby.
    #[arg(long, value_name = "NUMBER")]
    with: Option<u64>,
    /// The numbers of kept data that goes along with the live data.
    #[arg(long, value_name = "NUMBER")]
    also: Vec<u64>,
    /// The beginning of the lost interval, in milliseconds since 1970.
    #[arg(long, value_name = "TIME")]
    since: Option<u64>,
    /// Export only this table.
    #[arg(long = "table", value_name = "NAME")]
    tables: Vec<String>,
    /// Take the tables from the backup on standard input.
    #[arg(long, requires = "tables")]
    from_input: bool,
    /// Leave out the rows in a test or an inspection.
    #[arg(long)]
    schema: bool,
    /// Complete a backup despite such files, and report them.
    #[arg(long, value_enum, value_name = "FILES")]
    tolerate: Option<directory::FileFault>,
}

/// A service that has data.
enum Service {
    Database(Database),
    Directory(PathBuf),
    Bucket,
}

/// Runs a task on a service, or on other data next to its live data.
///
/// # Errors
/// If the application has no such service, or the task fails.
pub fn run(arguments: &ClientArguments) -> Result<(), ToolError> {
    let ClientArguments { task, service, from, beside: selector } = arguments;
    let task = *task;
    if task.is_on_all_directories() {
        return directory::transfer::run(task, &directories()?, selector);
    }
    if task == ClientTask::Fingerprint {
        return directory::unchanged::print_fingerprints(&directories()?);
    }
    if task == ClientTask::Compare {
        return directory::unchanged::compare(&directories()?);
    }
    if task == ClientTask::Inspect {
        let depth = if selector.schema { SchemaDepth::Columns } else { SchemaDepth::Rows };
        return directory::schemas::print(&named_directories()?, depth);
    }
    if task == ClientTask::Prune {
        return directory::prune::run(&named_directories()?);
    }
    if task == ClientTask::Search {
        return source_search::run();
    }

    if task == ClientTask::Export && !selector.tables.is_empty() {
        return export_tables(find(task, service.as_ref())?, selector);
    }

    match (find(task, service.as_ref())?, selector.database.clone()) {
        (Service::Database(target), None) if task == ClientTask::ImportAfterBackup && target.supports(task) => {
            let target = target.before_backup()?;
            if *from { database::source::import(&target) } else { target.run(task) }
        }
        (Service::Database(target), None) if *from && task == ClientTask::Import => database::source::import(&target),
        (Service::Database(target), Some(name)) if *from && task == ClientTask::Import => {
            database::source::import(&target.with_name(name))
        }
        _ if *from => Err(failed("`--from` is only for an import into a PostgreSQL or a MySQL")),
        (Service::Database(database), None) => match selector.with {
            Some(order) => database.staging_copy(order).run(task),
            None => database.run(task),
        },
        (Service::Database(database), Some(name)) if selector.schema => {
            database::test_restore::restore(&database.with_name(name), TestDepth::Schema)
        }
        (Service::Database(database), Some(name)) => database.with_name(name).run(task),
        (Service::Directory(_) | Service::Bucket, Some(_)) => Err(failed("`--database` is for databases only")),
        (Service::Directory(path), None) => directory::run(task, &path, selector),
        (Service::Bucket, None) => {
            Err(failed("the service is a bucket: use an S3 client with the key in the application's variables"))
        }
    }
}

fn export_tables(service: Service, selector: &DataSelector) -> Result<(), ToolError> {
    let database = match service {
        Service::Database(database) if database.supports(ClientTask::Export) => database,
        Service::Database(_) | Service::Directory(_) | Service::Bucket => {
            return Err(failed("`--table` is for PostgreSQL and MySQL only"));
        }
    };
    if selector.from_input {
        return database::export::tables::from_backup(&database, &selector.tables);
    }

    let database = match (selector.database.clone(), selector.with) {
        (Some(name), _) => database.with_name(name),
        (None, Some(order)) => database.staging_copy(order),
        (None, None) => database,
    };
    database::export::tables::from_database(&database, &selector.tables)
}

fn failed(reason: impl Into<String>) -> ToolError {
    ToolError::new("use the service", reason)
}

/// The services that the application has.
fn services() -> Result<Map<String, Value>, ToolError> {
    // A missing variable gives an empty text, which fails like any other invalid JSON.
    let services = std::env::var("PM_SERVICES").unwrap_or_default();
    serde_json::from_str(&services).map_err(|_| failed("this command only works inside an application"))
}

/// The paths of all directory services on this node.
fn directories() -> Result<Vec<PathBuf>, ToolError> {
    let services = services()?;
    let paths = services.values().filter_map(|credentials| {
        let is_directory = credentials.get("protocol")?.as_str()? == "directory";
        let path = credentials.get("directory")?.as_str()?;
        (is_directory && credentials.get("shared").is_none()).then(|| path.into())
    });
    Ok(paths.collect())
}

/// The paths of all directory services, by their names.
fn named_directories() -> Result<Vec<(String, PathBuf)>, ToolError> {
    let directories = services()?.into_iter().filter_map(|(name, credentials)| match service_of(credentials)? {
        Service::Directory(path) => Some((name, path)),
        Service::Database(_) | Service::Bucket => None,
    });
    Ok(directories.collect())
}

/// The service with these credentials. None if it has no data that these tools can use.
fn service_of(credentials: Value) -> Option<Service> {
    let Value::Object(credentials) = credentials else {
        return None;
    };

    let protocol = credentials.get("protocol")?.as_str()?;
    if protocol == "directory" {
        let path = credentials.get("directory")?.as_str()?;
        return Some(Service::Directory(path.into()));
    }
    if protocol == "s3" {
        return Some(Service::Bucket);
    }

    let kind = KINDS.iter().find(|kind| kind.protocol == protocol)?;
    Some(Service::Database(Database::new(kind.protocol, kind.database.as_ref()?, credentials)))
}

/// The service with this name, or the only database that supports the task.
fn find(task: ClientTask, wanted: Option<&ServiceName>) -> Result<Service, ToolError> {
    let mut services: Vec<(String, Service)> =
        services()?.into_iter().filter_map(|(name, credentials)| Some((name, service_of(credentials)?))).collect();
    let names = services.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");

    services.retain(|(name, service)| match wanted {
        Some(wanted) => name == wanted.as_str(),
        None => match service {
            Service::Database(database) => database.supports(task),
            Service::Directory(_) | Service::Bucket => false,
        },
    });

    match services.pop() {
        Some((_, Service::Database(database))) if services.is_empty() => {
            let database = database.with_options_file()?;
            database::tls::check_mysql(&database, task)?;
            Ok(Service::Database(database))
        }
        Some((_, service)) if services.is_empty() => Ok(service),
        Some(_) => Err(failed(format!("the application has several services: choose one of {names}"))),
        None if names.is_empty() => {
            Err(failed("the application has no service with data: add one to its manifest under `services`"))
        }
        None if wanted.is_none() => Err(failed(format!("no database supports this: choose one of {names}"))),
        None => {
            let error = failed(format!("there is no service with that name: choose one of {names}"));
            if wanted.is_some_and(|wanted| wanted.as_str().contains('.')) {
                return Err(error.next("to use a file, redirect it with `<` or `>`"));
            }
            Err(error)
        }
    }
}
