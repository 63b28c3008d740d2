//! `pm server dump HOST PORT DATABASE`: writes a backup of a managed PostgreSQL to standard output.
//!
//! It reads as the administrator, whom no policy, privilege or connection limit stops. So nothing of the application
//! takes part: the dump runs in the server's sandbox, and its sessions ignore the settings of the database.

use std::env;
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use common::manifest::service::{ADMINISTRATOR, POSTGRES_SETTINGS};
use common::secret::Secret;
use common::toolchain::PROGRAMS_CREDENTIAL;
use serde_json::json;

use super::postgres::{LIVE_DIRECTORY, major_of_data, program_for};
use super::{ServerSettings, input};

/// The options of each session. Without them, the application's functions could take the place of built-ins.
const SESSION_OPTIONS: &str = "-c search_path=pg_catalog -c role=none";

/// The options of a script, which also overrides the other settings that an application may have given its database.
pub(super) const SCRIPT_OPTIONS: &str = "-c search_path=pg_catalog -c role=none -c statement_timeout=0 -c lock_timeout=0 \
    -c default_transaction_read_only=off -c standard_conforming_strings=on";

/// The administrator's access to a running server.
pub(super) struct ServerAccess<'a> {
    /// The server's program, next to which its clients are.
    pub(super) program: &'a Path,
    /// The working directory of the clients.
    pub(super) directory: &'a Path,
    pub(super) host: &'a str,
    pub(super) port: &'a str,
    pub(super) password: &'a Secret,
}

pub(super) fn run(arguments: &[String]) -> io::Result<()> {
    let [host, port, database] = arguments else {
        return Err(io::Error::other("`pm server dump` is started by the leader: HOST PORT DATABASE"));
    };

    let settings = ServerSettings::from_environment(PathBuf::new(), 0, true)?;
    let access = ServerAccess {
        program: &program_for(major_of_data(&settings.data.join(LIVE_DIRECTORY))?)?,
        directory: &settings.data,
        host,
        port,
        password: &settings.password,
    };
    access.dump(database)
}

impl ServerAccess<'_> {
    /// Runs a statement outside of the application's database, and returns its rows.
    pub(super) fn query(&self, statement: &str) -> io::Result<String> {
        let mut psql = self.psql("postgres");
        let output =
            psql.args(["--command", statement]).env("PGOPTIONS", SESSION_OPTIONS).stdin(Stdio::null()).output()?;

        if !output.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Makes a database usable, whatever its application has done to it. Fails if it does not exist.
    pub(super) fn reopen(&self, database: &str) -> io::Result<()> {
        // A drop first marks its database as invalid, with a limit of -2, and no rollback undoes that.
        let reopened = self.query(&format!(
            "WITH reopened AS (UPDATE pg_database SET datconnlimit = greatest(datconnlimit, -1), datallowconn = true \
             WHERE datname = '{database}' RETURNING 1) TABLE reopened"
        ))?;
        if reopened.is_empty() {
            return Err(io::Error::other(format!("the database `{database}` did not exist at that time")));
        }
        Ok(())
    }

    /// Runs a script of `psql` in a database. Returns the errors at which it has not stopped.
    pub(super) fn script(&self, database: &str, script: &str) -> io::Result<Vec<String>> {
        finish(self.spawn_script(database, script)?).map(|(_, errors)| errors)
    }

    /// The lines that a script prints.
    pub(super) fn rows(&self, database: &str, script: &str) -> io::Result<Vec<String>> {
        finish(self.spawn_script(database, script)?).map(|(rows, _)| rows)
    }

    /// The number of lines that a script prints, however many they are.
    pub(super) fn count_lines(&self, database: &str, script: &str) -> io::Result<u64> {
        let mut psql = self.spawn_script(database, script)?;
        let mut count = 0;
        if let Some(mut lines) = psql.stdout.take().map(BufReader::new) {
            while lines.skip_until(b'\n')? > 0 {
                count += 1;
            }
        }
        finish(psql).map(|_| count)
    }

    fn spawn_script(&self, database: &str, script: &str) -> io::Result<Child> {
        let mut psql = self.psql(database);
        // Terse errors do not quote their statements, which may have secrets.
        psql.args(["--quiet", "--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse"])
            .envs([("PGOPTIONS", SCRIPT_OPTIONS), ("PGCLIENTENCODING", "UTF8")])
            .stdin(input(&format!("SET client_min_messages = error;\n{script}"))?);
        psql.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
    }

    fn psql(&self, database: &str) -> Command {
        let mut psql = Command::new(self.program.with_file_name("psql"));
        psql.args(["--no-psqlrc", "--no-align", "--tuples-only", "--no-password", "--dbname", database])
            .args(["--host", self.host, "--port", self.port, "--username", ADMINISTRATOR])
            .env("PGPASSWORD", self.password.reveal())
            .current_dir(self.directory);
        psql
    }

    /// Lets the client of services write the backup to standard output.
    pub(super) fn dump(&self, database: &str) -> io::Result<()> {
        // Options of a session take precedence over the settings of its database.
        let defaults = self.query(&format!(
            r"SELECT string_agg(format('-c %s=%s', name, regexp_replace(setting, '[\s\\]', '\\\&', 'g')), ' ')
              FROM pg_settings WHERE name IN (SELECT name FROM ({POSTGRES_SETTINGS}) AS changed)"
        ))?;

        let services = json!({
            "db": {
                "protocol": "pgsql",
                "hostname": self.host,
                "port": self.port,
                "database": database,
                "username": ADMINISTRATOR,
                "password": self.password.reveal(),
                PROGRAMS_CREDENTIAL: self.program.with_file_name(""),
            },
        });
        let status = Command::new(env::current_exe()?)
            .args(["service", "client", "backup", "db"])
            .env("PM_SERVICES", services.to_string())
            .env("PGOPTIONS", format!("{defaults} {SESSION_OPTIONS}"))
            .current_dir(self.directory)
            .status()?;

        if status.success() {
            return Ok(());
        }
        Err(io::Error::other("the database could not be dumped"))
    }
}

/// Waits for `psql`, and returns the lines of its output and its errors.
fn finish(psql: Child) -> io::Result<(Vec<String>, Vec<String>)> {
    let ended = psql.wait_with_output()?;
    let errors = String::from_utf8_lossy(&ended.stderr);
    let errors: Vec<String> = errors
        .lines()
        .map(|line| line.split_once("ERROR:").map_or(line, |(_, reason)| reason).trim().to_owned())
        .collect();
    if !ended.status.success() {
        return Err(io::Error::other(errors.join(" ")));
    }
    Ok((ended.stdout.lines().collect::<io::Result<_>>()?, errors))
}
