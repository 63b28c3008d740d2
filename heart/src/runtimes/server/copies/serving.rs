//! Runs a copy while it is used, and starts its clients.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, thread};

use common::server_copies::CopyDatabase;
use common::toolchain::PROGRAMS_CREDENTIAL;
use host::remove_if_present;
use serde_json::json;

use super::loading::load_settings;
use super::places::{LOCK_POLL_INTERVAL, LockedCopy, Places, STOP_FILE, socket_directory};
use crate::runtimes::server::postgres::{VERSION_FILE, major_of_data, program_for};
use crate::runtimes::server::side_server::{Clients, PORT, SideServer, WORKING_DIRECTORY, remove_socket};

/// The time without sessions after which a copy stops. Starting it again takes less than a second.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// The time between two looks for sessions, each of which reads the list of processes.
const SESSIONS_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two looks for a task that needs the copy.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The file next to the socket that another task creates to keep the server running. The server removes it to confirm.
const WANTED_FILE: &str = "wanted";

/// Prints a line once the copy is running. If this task has started it, it then waits until the copy has stopped.
pub(super) fn serve(places: &Places, target: &CopyDatabase) -> io::Result<()> {
    let sockets = socket_directory(target.copy)?;
    let wanted = sockets.join(WANTED_FILE);
    let mut has_asked = false;
    loop {
        if let Some(copy) = places.try_lock(target.copy)? {
            return run_until_idle(&copy, &target.database, &sockets);
        }
        if has_asked && !wanted.exists() {
            return writeln!(io::stdout(), "running");
        }

        if !has_asked {
            fs::write(&wanted, "")?;
            has_asked = true;
        }
        thread::park_timeout(LOCK_POLL_INTERVAL);
    }
}

fn run_until_idle(copy: &LockedCopy<'_>, database: &str, sockets: &Path) -> io::Result<()> {
    let (data, settings) = match copy.partial_path() {
        Some(partial) if copy.complete_path().is_err() => (partial, load_settings(copy.places)),
        _ => (copy.complete_path()?, Vec::new()),
    };

    let stop = sockets.join(STOP_FILE);
    remove_if_present(&stop)?;
    remove_socket(sockets)?;
    fs::write(sockets.join(VERSION_FILE), major_of_data(&data)?.to_string())?;
    let mut server = SideServer::start(&copy.server(&data, Clients::Owner(database), settings))?;
    writeln!(io::stdout(), "running")?;

    let wanted = sockets.join(WANTED_FILE);
    let mut used_at = Instant::now();
    let mut checked_at = used_at;
    while !stop.exists() && used_at.elapsed() < IDLE_LIMIT {
        thread::park_timeout(STOP_POLL_INTERVAL);
        server.check_running()?;

        if wanted.exists() {
            fs::remove_file(&wanted)?;
            used_at = Instant::now();
        }
        if checked_at.elapsed() >= SESSIONS_INTERVAL {
            checked_at = Instant::now();
            if server.has_clients()? {
                used_at = checked_at;
            }
        }
    }
    server.stop()
}

/// Replaces this process with the client of a running copy. `arguments` begin with its task.
pub(super) fn execute_client(target: &CopyDatabase, arguments: &[String]) -> io::Error {
    let command = || {
        let sockets = socket_directory(target.copy)?;
        let services = json!({
            "db": {
                "protocol": "pgsql",
                "hostname": WORKING_DIRECTORY,
                "port": PORT,
                "database": target.database,
                "username": target.database,
                PROGRAMS_CREDENTIAL: program_for(major_of_data(&sockets)?)?.with_file_name(""),
            },
        });

        let mut command = Command::new(env::current_exe()?);
        command.args(["service", "client"]).args(arguments).args(["db", "--database", &target.database]);
        command.env("PM_SERVICES", services.to_string()).current_dir(sockets);
        io::Result::Ok(command)
    };
    command().map_or_else(|error| error, |mut command| command.exec())
}
