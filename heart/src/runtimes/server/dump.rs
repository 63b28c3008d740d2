//! `pm server dump HOST PORT DATABASE`: writes a backup of a managed PostgreSQL to standard output.
//!
//! It reads as the administrator, whom no policy, privilege or connection limit stops. So nothing of the application
//! takes part: the dump runs in the server's sandbox, and its sessions ignore the settings of the database.

use std::env;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use common::manifest::service::{ADMINISTRATOR, POSTGRES_SETTINGS};
use common::secret::Secret;
use common::toolchain::PROGRAMS_CREDENTIAL;
use serde_json::json;

use super::ServerSettings;
use super::postgres::{LIVE_DIRECTORY, major_of_data, program_for};

/// The options of each session. Without them, the application's functions could take the place of built-ins.
const SESSION_OPTIONS: &str = "-c search_path=pg_catalog -c role=none";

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
        let output = Command::new(self.program.with_file_name("psql"))
            .args(["--no-psqlrc", "--no-align", "--tuples-only", "--no-password", "--dbname=postgres"])
            .args(["--host", self.host, "--port", self.port, "--username", ADMINISTRATOR, "--command", statement])
            .envs([("PGPASSWORD", self.password.reveal()), ("PGOPTIONS", SESSION_OPTIONS)])
            .current_dir(self.directory)
            .stdin(Stdio::null())
            .output()?;

        if !output.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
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
