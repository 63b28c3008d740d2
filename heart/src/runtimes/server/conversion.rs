//! Copies the data of a stopped PostgreSQL into another major version with `pg_upgrade`, and tries the copy.
//!
//! Both versions run for a while, but only accept connections on a socket in the sandbox's temporary directory.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use common::manifest::extensions::package;
use common::manifest::service::ADMINISTRATOR;
use host::remove_if_present;

use super::dump::ServerAccess;
use super::postgres::{initdb, major_of_data, program_for};
use super::side_server::{PORT, WORKING_DIRECTORY};
use super::{PASSWORD_VARIABLE, ServerSettings, run};

/// Options of a server that is tried. `pg_ctl` passes them to a shell, which expands the variable.
const PRIVATE_SERVER_OPTIONS: &str =
    "-c listen_addresses= -c autovacuum=off -c unix_socket_permissions=0700 -k \"$PGHOST\"";
/// The time limit for a server to start or stop, in seconds. After a crash, it reads its log again.
const TIMEOUT_SECONDS: &str = "86400";

/// Removes databases whose `DROP` was interrupted, which PostgreSQL marks with this limit. `pg_upgrade` refuses them.
const FINISH_DROPS: &str =
    r"SELECT format('DROP DATABASE %I', datname) FROM pg_database WHERE datconnlimit = -2 \gexec";
/// Prints one line per row of each table and of large objects. Unlike a query, `COPY` calls no function of the
/// application, which would run as a superuser.
const ROWS_SCRIPT: &str = r"
SELECT DISTINCT ON (c.oid) format('COPY %s (%I) TO STDOUT', c.oid::regclass, attname)
FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
WHERE relkind = 'r' AND relpersistence <> 't' AND (c.oid >= 16384 OR relname = 'pg_largeobject')
ORDER BY c.oid, attnum \gexec
";
/// Rebuilds indexes whose order may have changed with the libraries of the new programs: those with a collation other
/// than `C` (950) and `POSIX` (951). PostgreSQL knows whether the database's collation (100) has changed.
pub(super) const REINDEX_SCRIPT: &str = r"
SELECT datcollversion IS DISTINCT FROM pg_database_collation_actual_version(oid) AS changed
FROM pg_database WHERE datname = current_database() \gset
SELECT format('REINDEX INDEX %s', c.oid::regclass) FROM pg_index JOIN pg_class c ON c.oid = indexrelid
WHERE c.oid >= 16384 AND relkind = 'i' AND relpersistence <> 't' AND indisvalid AND EXISTS (
    SELECT FROM unnest(indcollation::oid[]) AS id WHERE id NOT IN (0, 950, 951) AND (id <> 100 OR :'changed')) \gexec
SELECT format('ALTER DATABASE %I REFRESH COLLATION VERSION', current_database()) WHERE :'changed' \gexec
";
/// The first major version that records the version of a database's collation.
pub(super) const COLLATION_VERSIONS: u32 = 15;
/// Gathers the statistics that `pg_upgrade` does not copy. If this fails for a table, the data is still intact, and
/// autovacuum tries again.
const ANALYZE_SCRIPT: &str = r"
\set ON_ERROR_STOP off
SELECT format('ANALYZE %s', oid::regclass) FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'm', 'p') \gexec
";
/// The number of lines to quote from the output of `pg_upgrade`, and from each file that it refers to.
const QUOTED_LINES: usize = 6;

/// A data directory, and the programs of its version.
struct Installation<'a> {
    settings: &'a ServerSettings,
    /// The program `postgres`.
    program: PathBuf,
    major: u32,
    data: &'a Path,
}

/// Creates `copy` from the `original` data, which is not changed.
pub(super) fn convert(settings: &ServerSettings, original: &Path, copy: &Path, new_major: u32) -> io::Result<()> {
    let old = Installation::new(settings, original, major_of_data(original)?)?;
    let new = Installation::new(settings, copy, new_major)?;

    // We hold the lock, so no server uses the data: this file was left by a kill.
    remove_if_present(&original.join("postmaster.pid"))?;
    let rows_before = old.while_running(|| {
        old.query("postgres", FINISH_DROPS)?;
        old.check_extensions(&new)?;
        old.count_rows()
    })?;

    // `pg_upgrade` copies the locale, or needs the same locale: data before version 15 has the default.
    run(&mut initdb(&new.program, copy, settings)?).map_err(|error| match errors_in(&error.to_string()) {
        Some(reason) => io::Error::other(format!("initdb failed: {reason}")),
        None => error,
    })?;
    new.upgrade_from(&old)?;

    new.while_running(|| {
        let rows_after = new.count_rows()?;
        if rows_after != rows_before {
            return Err(io::Error::other(format!(
                "the upgraded copy has different row counts: {rows_after:?} instead of {rows_before:?}"
            )));
        }

        for database in rows_after.keys() {
            if new_major >= COLLATION_VERSIONS {
                new.query(database, REINDEX_SCRIPT)?;
            }
            new.query(database, ANALYZE_SCRIPT)?;
        }
        Ok(())
    })
}

impl<'a> Installation<'a> {
    fn new(settings: &'a ServerSettings, data: &'a Path, major: u32) -> io::Result<Self> {
        Ok(Self { settings, program: program_for(major)?, major, data })
    }

    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(self.program.with_file_name(name));
        command
            .current_dir(env::temp_dir())
            .env_remove(PASSWORD_VARIABLE)
            .env("PGHOST", env::temp_dir())
            .env("PGUSER", ADMINISTRATOR)
            .env("PGPASSWORD", self.settings.password.reveal());
        command
    }

    fn while_running<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let log = env::temp_dir().join(format!("postgres-{}.log", self.major));
        let pg_ctl = |verb: &str| {
            let mut command = self.command("pg_ctl");
            command.args([verb, "--wait", "--timeout", TIMEOUT_SECONDS, "--options", PRIVATE_SERVER_OPTIONS]);
            command.arg("--pgdata").arg(self.data);
            run(command.arg("--log").arg(&log)).map_err(|error| {
                let reason = errors_in_log(&log).unwrap_or_else(|| error.to_string());
                io::Error::other(format!("PostgreSQL {} did not {verb}: {reason}", self.major))
            })
        };

        pg_ctl("start")?;
        let result = work();
        let stopped = pg_ctl("stop");
        let value = result?;
        stopped?;
        Ok(value)
    }

    fn with_access<T>(&self, work: impl FnOnce(&ServerAccess<'_>) -> io::Result<T>) -> io::Result<T> {
        let directory = env::temp_dir();
        let password = &self.settings.password;
        let access = ServerAccess {
            program: &self.program,
            directory: &directory,
            host: WORKING_DIRECTORY,
            port: PORT,
            password,
        };
        work(&access).map_err(|error| io::Error::other(format!("a check in PostgreSQL {} failed: {error}", self.major)))
    }

    fn query(&self, database: &str, script: &str) -> io::Result<Vec<String>> {
        self.with_access(|access| access.rows(database, script))
    }

    fn list_databases(&self) -> io::Result<Vec<String>> {
        self.query("postgres", "SELECT datname FROM pg_database WHERE datallowconn")
    }

    /// The number of rows in each database. Reading them also verifies the checksums of their pages.
    fn count_rows(&self) -> io::Result<BTreeMap<String, u64>> {
        let mut counts = BTreeMap::new();
        for database in self.list_databases()? {
            let count = self.with_access(|access| access.count_lines(&database, ROWS_SCRIPT))?;

            counts.insert(database, count);
        }
        Ok(counts)
    }

    /// Fails if another version lacks an extension that a database has.
    fn check_extensions(&self, new: &Self) -> io::Result<()> {
        let shared = new.command("pg_config").arg("--sharedir").output()?.stdout;
        let available = Path::new(String::from_utf8_lossy(&shared).trim()).join("extension");

        for database in self.list_databases()? {
            let extensions = self.query(&database, "SELECT extname FROM pg_extension")?;
            if let Some(name) = extensions.iter().find(|name| !available.join(format!("{name}.control")).exists()) {
                let help = match package(name, new.major) {
                    Some(package) => format!("run `apt-get install {package}` on its machine"),
                    None => "install it, or drop it from the database".to_owned(),
                };
                let major = new.major;
                let reason = format!("PostgreSQL {major} lacks the extension `{name}`: {help}");
                return Err(io::Error::other(reason));
            }
        }
        Ok(())
    }

    fn upgrade_from(&self, old: &Self) -> io::Result<()> {
        let mut command = self.command("pg_upgrade");
        for (age, installation) in [("old", old), ("new", self)] {
            command.arg(format!("--{age}-datadir")).arg(installation.data);
            command.arg(format!("--{age}-bindir"));
            command.args(installation.program.parent());
        }

        let ended = command.arg("--socketdir").arg(env::temp_dir()).output()?;
        if ended.status.success() {
            return Ok(());
        }

        let text = [ended.stdout, ended.stderr].concat();
        let reason = explain(&String::from_utf8_lossy(&text));
        Err(io::Error::other(format!("pg_upgrade failed: {reason}")))
    }
}

/// The reason in the output of `pg_upgrade`, with the details from the files that it names, because these files are
/// deleted with the copy.
fn explain(output: &str) -> String {
    let failed_step = output.rsplit(" ok\n").next().unwrap_or(output);
    let paths = failed_step.split_whitespace().map(|word| word.trim_matches('"'));
    let details = paths.filter_map(|path| match Path::new(path).extension()?.to_str()? {
        "log" => errors_in_log(Path::new(path)),
        "txt" => Some(quote(fs::read_to_string(path).ok()?.lines())),
        _ => None,
    });
    let reason = quote(failed_step.lines().filter(|line| !line.starts_with("--")));
    let parts: Vec<String> = [reason].into_iter().chain(details).collect();
    parts.join("\n")
}

fn errors_in_log(log: &Path) -> Option<String> {
    errors_in(&String::from_utf8_lossy(&fs::read(log).ok()?))
}

/// The errors in the output of a server, if it has any.
fn errors_in(text: &str) -> Option<String> {
    let is_error = |line: &&str| ["ERROR", "FATAL", "PANIC"].iter().any(|word| line.contains(word));
    let errors = quote(text.lines().filter(is_error));
    if errors.is_empty() { None } else { Some(errors) }
}

/// The first lines, joined into one line.
fn quote<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    let parts: Vec<&str> =
        lines.filter(|line| !line.is_empty()).take(QUOTED_LINES).flat_map(str::split_whitespace).collect();
    parts.join(" ")
}
