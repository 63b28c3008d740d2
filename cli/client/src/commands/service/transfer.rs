//! `pm service export` and `import`: use the service's own client inside the application, except for data that the
//! client may not read or write. All of a Redis, and the procedures of a MySQL, go through a pacemaker.
//!
//! A dump for a MySQL is loaded next to the live database first (`common::api::imports`). Other SQL, such as a few
//! statements that a person typed, runs in the live database.

use std::io::{self, BufRead as _, Cursor, IsTerminal as _, Read as _};
use std::pin::pin;

use bytes::Bytes;
use clap::Args;
use common::api::applications::{ApplicationView, ServiceView};
use common::api::backups::BackupReason;
use common::api::imports;
use common::api::runs::RunRequest;
use common::api::services::{EXPORT, IMPORT};
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{ExportedData, database, exported_data, kind};
use common::secret::Secret;
use common::text::decode_lossy;
use flate2::bufread::MultiGzDecoder;
use futures_util::{Stream, StreamExt as _, stream};
use pacemaker_client::Input;
use tokio::sync::mpsc;

use super::orders::{make_temporary, warn_about_backup, warn_before_restore};
use super::{ClientTask, ServiceTarget, request, run_client};
use crate::commands::login::Secrets;
use crate::commands::run::{AttachedRun, run_with_input, run_with_step};
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult};
use crate::terminal::data;
use crate::terminal::suggestion::application_argument;
use crate::terminal::value::STANDARD_STREAM;

/// The first bytes of gzip files.
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
/// The most that is read from standard input at once.
const CHUNK_BYTES: usize = 256 * 1024;
/// Pieces of input that wait to be sent.
const QUEUED_CHUNKS: usize = 4;

/// The first lines of dumps that begin with a table, as written by `mysqldump` (with or without comments), phpMyAdmin
/// and `pm`.
const DUMP_FIRST_LINES: [&str; 7] = [
    "-- MariaDB dump ",
    "-- MySQL dump ",
    "-- phpMyAdmin SQL Dump",
    "/*!999999\\- enable the sandbox mode */",
    "/*M!999999\\- enable the sandbox mode */",
    "/*!40",
    "SET @paasmaker_mode = ",
];
/// The beginnings of the lines with which other scripts start from an empty database.
const NEW_DATABASE_LINES: [&str; 4] = ["DROP DATABASE ", "DROP SCHEMA ", "CREATE DATABASE ", "CREATE SCHEMA "];

/// Arguments of `pm service import`.
#[derive(Debug, Args)]
pub(crate) struct ImportArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// Copy a live PostgreSQL or MySQL. Its URL is asked for, or read from standard input.
    #[arg(long, value_name = "-", num_args = 0..=1, default_missing_value = STANDARD_STREAM)]
    from: Option<String>,
    /// Do not make a backup first.
    #[arg(long)]
    no_backup: bool,
}

/// The origin of imported data.
enum ImportSource {
    StandardInput,
    /// The URL of a live database.
    Database(Secret),
}

/// Runs `pm service import`.
pub(super) async fn run_import(connection: &Connection, arguments: &ImportArguments) -> CommandResult {
    let target = &arguments.target;
    let source = choose_source(arguments.from.as_deref(), &import_action(target))?;
    let application = connection.application(&target.application).await?;
    let backup = back_up_first(connection, &application, target);

    if arguments.no_backup {
        import(connection, &application, target, source).await?;
    } else if select_service(&application, target).is_some_and(|(_, plugin)| is_postgres(plugin)) {
        // The import starts first, so that it can tell which rows are too new for the backup.
        let run = client_run(target, ClientTask::ImportAfterBackup, source);
        run_with_step(connection, (application.id, run), import_action(target), backup).await?;
    } else {
        backup.await?;
        import(connection, &application, target, source).await?;
    }

    connection.inform(&format!("Imported into `{}`.", application.name));
    Ok(())
}

fn is_postgres(plugin: &str) -> bool {
    kind(plugin).is_some_and(|kind| kind.protocol == "pgsql")
}

fn import_action(target: &ServiceTarget) -> String {
    format!("import into a service of `{}`", target.application)
}

/// Interprets the value of `--from`, and asks for the URL.
fn choose_source(from: Option<&str>, action: &str) -> CommandResult<ImportSource> {
    match from {
        None if io::stdin().is_terminal() => {
            let reason = "the data is read from standard input: redirect a file to it with `<`";
            Err(CommandError::usage(action, reason))
        }
        None => Ok(ImportSource::StandardInput),
        Some(STANDARD_STREAM) => Secrets::new(action).ask("URL of the source").map(ImportSource::Database),
        Some(_) => {
            let reason = "the URL of a database is a secret, and other users can see arguments: \
                end the command with `--from`, and paste the URL when asked, or pipe it in";
            Err(CommandError::usage(action, reason))
        }
    }
}

/// Backs up the service that an import is about to change. Without that backup, the import must not begin.
async fn back_up_first(
    connection: &Connection,
    application: &ApplicationView,
    target: &ServiceTarget,
) -> CommandResult {
    let Some((service, _)) = select_service(application, target) else {
        return Ok(());
    };

    let name = &service.name;
    let backup = make_temporary(connection, application.id, name, BackupReason::Import).await;
    connection.progress.clear();
    let backup = backup.map_err(|error| error.next("nothing was imported; to import anyway, add `--no-backup`"))?;

    connection.inform(&format!(
        "Made a backup first, which is kept for a week: `pm service restore {} {name} --backup {}` undoes this import.",
        application_argument(application),
        backup.number
    ));
    warn_about_backup(connection, &backup);
    Ok(())
}

/// Writes a service's data to standard output.
pub(super) async fn export(connection: &Connection, target: &ServiceTarget) -> CommandResult {
    let application = connection.application(&target.application).await?;
    if let Some((service, kind)) = select_service(&application, target)
        && exported_data(kind) != ExportedData::Nothing
    {
        let action = format!("export `{}` of `{}`", service.name, application.name);
        let names = (application.id, service.name.clone());
        let content = connection.client.stream(&EXPORT, names, None).await.map_err(connection.failed(&action))?;
        write_out(connection, content, &action).await?;
        if exported_data(kind) == ExportedData::All {
            return Ok(());
        }
    }

    data::mark_if_incomplete(run_client(connection, target, ClientTask::Export).await)
}

/// Writes a pacemaker's response to standard output.
pub(crate) async fn write_out(
    connection: &Connection,
    content: impl Stream<Item = Result<Bytes, pacemaker_client::Error>>,
    action: &str,
) -> CommandResult {
    let mut content = pin!(content);
    while let Some(chunk) = content.next().await {
        let written = chunk.map_err(connection.failed(action)).and_then(|chunk| {
            data::write(&chunk)
                .map_err(|error| CommandError::failed(action, format!("could not write the data: {error}")))
        });
        data::mark_if_incomplete(written)?;
    }
    Ok(())
}

/// Imports data into a service.
async fn import(
    connection: &Connection,
    application: &ApplicationView,
    target: &ServiceTarget,
    source: ImportSource,
) -> CommandResult {
    let is_live_source = matches!(source, ImportSource::Database(_));
    let is_staged = |kind: &str| {
        database(kind).is_some_and(|kind| kind.stages_imports) && (is_live_source || is_dump(&peek_input()))
    };

    let service = match select_service(application, target) {
        Some((service, kind)) if exported_data(kind) == ExportedData::All && !is_live_source => service,
        Some((service, kind)) if is_staged(kind) => {
            warn_before_restore(connection, service, None, None);
            return import_staged(connection, target, (application.id, service.name.clone()), source).await;
        }
        _ => {
            let run = client_run(target, ClientTask::Import, source);
            return run_with_input(connection, application.id, run, import_action(target)).await;
        }
    };

    let action = format!("import into `{}` of `{}`", service.name, application.name);
    // `back_up_first` has made the backup, unless the user has declined it.
    let path = format!("{}?no_backup=true", IMPORT.path_to(&(application.id, service.name.clone())));
    let input = Some(stream_of(io::stdin()));
    // An import has no output, so the response is not read.
    let _response = connection.client.stream_at(&IMPORT, path, input).await.map_err(connection.failed(action))?;
    Ok(())
}

/// The client that imports. A URL is its input, because the arguments of commands are visible on their node.
fn client_run(target: &ServiceTarget, task: ClientTask, source: ImportSource) -> AttachedRun {
    let mut request = RunRequest { keeps_output: false, ..request(target, task) };
    match source {
        ImportSource::StandardInput => AttachedRun { request, input: Box::new(io::stdin()) },
        ImportSource::Database(url) => {
            request.command.push("--from".to_owned());
            AttachedRun { request, input: Box::new(Cursor::new(url.reveal().to_owned())) }
        }
    }
}

/// Loads a dump into a new database, then moves the tables into the live database.
async fn import_staged(
    connection: &Connection,
    target: &ServiceTarget,
    (application, service): (ApplicationId, ServiceName),
    source: ImportSource,
) -> CommandResult {
    let client = &connection.client;
    let action = format!("import into `{service}` of `{}`", target.application);

    let key = idempotency_key()?;
    let names = (application, service.clone());
    let started = client.change(&imports::BEGIN, names, &(), Some(&key)).await.map_err(connection.failed(&action))?;

    let mut run = client_run(target, ClientTask::Import, source);
    run.request.command.extend(["--database".to_owned(), started.database]);
    let loaded = run_with_input(connection, application, run, import_action(target)).await;
    let import = (application, service, started.number);
    let key = idempotency_key()?;

    if let Err(error) = loaded {
        // If this fails as well, an import or a restore deletes the new database after ten days.
        client.change(&imports::ABANDON, import, &(), Some(&key)).await.ok();
        return Err(error);
    }

    connection.change(&imports::FINISH, import, &(), &action).await
}

/// The beginning of standard input, without consuming it; decompressed if necessary.
/// If it cannot be read or decompressed, the result is empty, and so the input is not treated as a dump.
fn peek_input() -> Vec<u8> {
    let mut input = io::stdin().lock();
    let packed = input.fill_buf().unwrap_or_default();
    if !packed.starts_with(GZIP_MAGIC) {
        return packed.to_vec();
    }

    let mut unpacked = vec![0; packed.len()];
    let read = MultiGzDecoder::new(packed).read(&mut unpacked);
    unpacked.truncate(read.unwrap_or_default());
    unpacked
}

/// True for dumps that create their tables. A dump that only adds rows needs the live tables.
fn is_dump(head: &[u8]) -> bool {
    // The last character may be cut off, but the rest is still readable.
    let text = decode_lossy(head);
    let text = text.trim_start();
    let position = |needle: &str| text.find(needle).unwrap_or(usize::MAX);
    let has_header = DUMP_FIRST_LINES.iter().any(|prefix| text.starts_with(prefix));
    let has_new_database = text.to_ascii_uppercase().lines().any(|line| {
        NEW_DATABASE_LINES.iter().any(|prefix| line.starts_with(prefix)) && !line.contains("IF NOT EXISTS")
    });

    (has_header || has_new_database) && position("\nINSERT INTO ") >= position("\nCREATE TABLE ")
}

/// The content of a file or of standard input, as the body of a request.
pub(super) fn stream_of(mut input: impl io::Read + Send + 'static) -> Input {
    let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
    // Not a blocking task of the runtime, because the runtime would wait for more input when it shuts down.
    std::thread::spawn(move || {
        loop {
            let mut chunk = vec![0; CHUNK_BYTES];
            let chunk = match input.read(&mut chunk) {
                Ok(0) => return,
                Ok(count) => {
                    chunk.truncate(count);
                    Ok(Bytes::from(chunk))
                }
                Err(error) => Err(error),
            };
            let is_last = chunk.is_err();
            if sender.blocking_send(chunk).is_err() || is_last {
                return;
            }
        }
    });

    stream::unfold(chunks, async |mut chunks| Some((chunks.recv().await?, chunks))).boxed()
}

/// The named service and its plugin. Without a name, the only database that its own client exports; or, if there is no
/// such database, the only database that a pacemaker exports.
fn select_service<'a>(application: &'a ApplicationView, target: &ServiceTarget) -> Option<(&'a ServiceView, &'a str)> {
    let mut services =
        application.services.iter().filter_map(|service| Some((service, service.kind.as_ref()?.as_str())));
    if let Some(name) = &target.service {
        return services.find(|(service, _)| service.name == *name);
    }

    let (exported_by_pacemaker, exported_by_client): (Vec<_>, Vec<_>) = services
        .filter(|(service, kind)| service.is_used && database(kind).is_some())
        .partition(|(_, kind)| exported_data(kind) == ExportedData::All);
    let candidates = if exported_by_client.is_empty() { exported_by_pacemaker } else { exported_by_client };
    match candidates[..] {
        [only] => Some(only),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_of_a_source_is_never_an_argument() {
        let url = "postgres://app:sesame@db.example.com/shop";
        let target = ServiceTarget { application: "shop".parse().unwrap(), service: None };

        let refusal = choose_source(Some(url), "import").err().unwrap();
        let mut run = client_run(&target, ClientTask::Import, ImportSource::Database(Secret::new(url.to_owned())));

        assert!(!refusal.reason.contains("sesame"));
        assert_eq!(run.request.command[1..], ["service", "client", "import", "--from"]);
        assert_eq!(io::read_to_string(&mut run.input).unwrap(), url);
    }

    #[test]
    fn only_dumps_that_create_their_tables_are_loaded_next_to_the_live_database() {
        let dump = "-- MariaDB dump 10.19  Distrib 10.11.6-MariaDB\n--\nDROP TABLE IF EXISTS `a`;\n\
                    CREATE TABLE `a` (\n  `b` int\n);\nINSERT INTO `a` VALUES (1);\n";
        let rows = "-- MySQL dump 10.13  Distrib 8.0.36\n--\nINSERT INTO `a` VALUES (1);\n";

        let windows: Vec<u8> = format!("\u{feff}{dump}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let plain = "/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;\n\
                     CREATE TABLE `a` (\n  `b` int\n);\n";

        let script = "-- The shop\nDROP SCHEMA IF EXISTS shop;\nCREATE SCHEMA shop;\nCREATE TABLE a (b int);\n";

        for dump in [dump.as_bytes(), &windows, plain.as_bytes(), script.as_bytes()] {
            assert!(is_dump(dump));
        }
        assert!(!is_dump(rows.as_bytes()));
        assert!(!is_dump(b"DELETE FROM notes;\n"));
        assert!(!is_dump(b"CREATE DATABASE IF NOT EXISTS shop;\nCREATE TABLE IF NOT EXISTS a (b int);\n"));
        assert!(!is_dump(b""));
    }
}
