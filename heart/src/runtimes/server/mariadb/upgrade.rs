//! Upgrades the data of MariaDB after the node has got a newer series, such as 11.8 instead of 10.11.
//!
//! A newer server opens the old data, but may misread it: since 11.5, the current rows of an old table `WITH SYSTEM
//! VERSIONING` look like history. So `mariadb-upgrade` runs before any application can connect.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process};

use crate::runtimes::server::{PASSWORD_VARIABLE, run};

/// The files with the version that has created or upgraded the data. The first name is the newer one.
const VERSION_FILES: [&str; 2] = ["mariadb_upgrade_info", "mysql_upgrade_info"];
/// The socket of the server that runs during the upgrade, in the data directory.
const SOCKET: &str = "upgrade.socket";
/// What a server logs when it accepts connections.
const READY_MESSAGE: &str = "ready for connections";

pub(super) fn run_if_needed(program: &Path, version: &str, data: &Path) -> io::Result<()> {
    let data_version = VERSION_FILES.iter().find_map(|name| fs::read_to_string(data.join(name)).ok());
    if !is_newer_series(version, &data_version.unwrap_or_default()) {
        return Ok(());
    }

    writeln!(io::stderr(), "Upgrading the data for the newer MariaDB.")?;
    // Without accounts and without a network: only this sandbox can reach the socket.
    let mut server = Command::new(program)
        .args(["--no-defaults", "--skip-networking", "--skip-grant-tables"])
        .args([format!("--datadir={}", data.display()), format!("--socket={SOCKET}")])
        .env_remove(PASSWORD_VARIABLE)
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;

    let upgraded = wait_until_ready(&mut server).and_then(|()| {
        let mut upgrade = Command::new("mariadb-upgrade");
        run(upgrade.args(["--no-defaults", "--force"]).arg(format!("--socket={SOCKET}")).current_dir(data))
    });
    kill_process(Pid::from_child(&server), Signal::TERM)?;
    server.wait()?;
    upgraded
}

/// Passes a server's log on. Returns when the server accepts connections, or has ended.
fn wait_until_ready(server: &mut Child) -> io::Result<()> {
    let mut log = BufReader::new(server.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?);
    let mut line = Vec::new();

    while log.read_until(b'\n', &mut line)? > 0 {
        io::stderr().write_all(&line)?;
        if String::from_utf8_lossy(&line).contains(READY_MESSAGE) {
            thread::spawn(move || io::copy(&mut log, &mut io::stderr()));
            return Ok(());
        }
        line.clear();
    }
    Err(io::Error::other("the server ended before it accepted connections"))
}

/// Compares versions such as `10.11.19-MariaDB`. Data without a version counts as old.
fn is_newer_series(program: &str, data: &str) -> bool {
    let series = |version: &str| -> Option<(u32, u32)> {
        let mut numbers = version.split('.');
        Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
    };
    series(program) > series(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_newer_series_upgrades_the_data() {
        let data = "10.11.6-MariaDB";

        assert!(is_newer_series("11.8.9-MariaDB-0+deb13u1 from Debian", data));
        assert!(is_newer_series("10.11.19-MariaDB", ""));
        for version in ["10.11.19-MariaDB", "10.6.20-MariaDB", ""] {
            assert!(!is_newer_series(version, data), "{version}");
        }
    }
}
