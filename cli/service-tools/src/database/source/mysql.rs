//! Copies a live MySQL or MariaDB. Its export, which reads all rows in one transaction, is piped into an import.

use std::io::{self, BufWriter, PipeWriter, Write as _};
use std::sync::OnceLock;
use std::thread;

use super::url::{SourceUrl, unknown_parameter};
use super::{TableState, TableStates, changed_tables, report, source_error, system_authorities};
use crate::database::export::MysqlReader;
use crate::database::mysql_options::{OptionsFile, TlsMode};
use crate::database::{Database, import, print_notice, tls};
use crate::error::ToolError;

/// The parameters of a URL. `reconnect` is in the URLs of Heroku's add-ons, and has no effect.
const PARAMETERS: [&str; 3] = ["ssl-mode", "ssl-ca", "reconnect"];
/// The most that is collected before it is passed to the import.
const CHUNK_BYTES: usize = 256 * 1024;

pub(super) fn import(target: &Database, url: &SourceUrl) -> Result<(), ToolError> {
    let source = connect(target, url)?;
    let copied = copy(&source, target)?;

    let loaded = MysqlReader::open(target)?.count_rows()?;
    for (name, table) in &copied {
        let rows = loaded.get(name).copied().unwrap_or_default();
        if rows != table.rows {
            let reason = format!("the table {name} has {} rows in the source, but {rows} in the copy", table.rows);
            return Err(ToolError::new("import the source", reason));
        }
    }

    let later = MysqlReader::open(&source).and_then(|mut reader| read_tables(&mut reader, |_| Ok(())));
    report(&copied, later.map(|later| changed_tables(&copied, &later)));
    Ok(())
}

/// The source, with the TLS that its URL asks for.
fn connect(target: &Database, url: &SourceUrl) -> Result<Database, ToolError> {
    let mut mode = TlsMode::Preferred;
    let mut authority = system_authorities();
    let mut names_authority = false;
    for (name, value) in &url.parameters {
        match name.replace(['-', '_'], "").as_str() {
            "sslmode" => {
                mode = TlsMode::parse(value).ok_or_else(|| {
                    source_error("its ssl-mode is not DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY")
                })?;
            }
            "sslca" => {
                authority = Some(value.as_str());
                names_authority = true;
            }
            "reconnect" => {}
            _ => return Err(unknown_parameter(&PARAMETERS)),
        }
    }
    // As in MySQL's own programs, naming an authority asks for a verification.
    if names_authority && mode == TlsMode::Preferred {
        mode = TlsMode::VerifyAuthority;
    }

    let mut source = target.source(url.credentials.clone(), Vec::new());
    let options = OptionsFile::new(&source.text("password"), None)
        .and_then(|options| options.with_mode(mode, authority, &source.search_path()))
        .map_err(|error| source_error(format!("could not prepare its programs: {error}")))?;
    source.options = Some(options);

    if !matches!(mode, TlsMode::Disabled | TlsMode::Preferred) && !tls::is_mysql_encrypted(&source)? {
        return Err(source_error("it does not offer TLS, which its URL requires"));
    }
    Ok(source)
}

/// Loads a snapshot of the source, and returns the tables in that snapshot.
fn copy(source: &Database, target: &Database) -> Result<TableStates, ToolError> {
    let pipe_error = |error: io::Error| source_error(format!("could not create a pipe: {error}"));
    let (dump, writer) = io::pipe().map_err(pipe_error)?;
    let outcome = OnceLock::new();

    let (imported, export_ended_first) = thread::scope(|scope| {
        let outcome = &outcome;
        scope.spawn(move || {
            // The import sees the end of the dump only once the outcome is known.
            outcome.get_or_init(|| export(source, &writer));
        });

        let imported = import::import_mysql(target, &dump);
        let export_ended_first = outcome.get().is_some();
        drop(dump);
        (imported, export_ended_first)
    });

    // When one side fails, so does the other. The first failure is the cause.
    let exported = outcome.into_inner().ok_or_else(|| source_error("its export has no result"))?;
    match exported {
        Err(error) if export_ended_first => Err(error),
        _ => imported.and(exported),
    }
}

fn export(source: &Database, pipe: &PipeWriter) -> Result<TableStates, ToolError> {
    read_tables(&mut MysqlReader::open(source)?, |reader| {
        let mut output = BufWriter::with_capacity(CHUNK_BYTES, pipe);
        for warning in reader.write_dump(&mut output)? {
            print_notice(&warning.message);
        }
        output.flush().map_err(|error| source_error(format!("could not pass on its rows: {error}")))
    })
}

/// Reads the tables' times of change before `work`, and then counts their rows in any snapshot that it has begun.
fn read_tables(
    reader: &mut MysqlReader<'_>,
    work: impl FnOnce(&mut MysqlReader<'_>) -> Result<(), ToolError>,
) -> Result<TableStates, ToolError> {
    let mut times = reader.update_times()?;
    work(reader)?;

    let states = reader.count_rows()?.into_iter().map(|(name, rows)| {
        let version = times.remove(&name).unwrap_or_default();
        (name, TableState { rows, version })
    });
    Ok(states.collect())
}
