//! MariaDB.

pub(super) mod client;
mod files;
pub(super) mod growth;
mod time_zones;
mod upgrade;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use common::manifest::service::ADMINISTRATOR;
use common::manifest::service::settings::DEFAULT_CONNECTIONS;
use rustix::process::Signal;

use super::{ServerKind, ServerSettings, input, machine_memory, output_of, run};
use crate::runtimes::Language;

/// Runs in the newest version, and upgrades the data of an older version first.
pub(super) const MARIADB: ServerKind = ServerKind {
    runtime: "paasmaker.server.mariadb",
    programs: Language {
        program: "mariadbd",
        // The program's directory is often missing in the `PATH`.
        install_roots: &["/usr/*/"],
        ..Language::DEFAULT
    },
    run: |settings| super::execute(command(&settings)?),
    stop_signal: Signal::TERM,
    is_loading: None,
    last_change: Some(|data| files::last_change(&data.join(DIRECTORY))),
};

/// The name of the data directory.
const DIRECTORY: &str = "mariadb";

/// Empties the slow log at each start, because a crash damages its table, and whenever it exceeds about 16 MB.
const TRIM_SLOW_LOG: &str = "TRUNCATE mysql.slow_log;\n\
    CREATE DEFINER = paasmaker EVENT IF NOT EXISTS mysql.trim_slow_log ON SCHEDULE EVERY 10 MINUTE DO \
    EXECUTE IMMEDIATE 'BEGIN NOT ATOMIC IF (SELECT SUM(LENGTH(sql_text) + 200) FROM mysql.slow_log) > 16e6 \
    THEN TRUNCATE mysql.slow_log; END IF; END';\n";

fn command(settings: &ServerSettings) -> io::Result<Command> {
    let program = unconfined_program(&settings.program)?;
    let data = settings.directory(DIRECTORY, |data| {
        let mut init = Command::new("mariadb-install-db");
        init.args(["--no-defaults", "--skip-test-db"]);
        init.env("MYSQLD_BOOTSTRAP", &program);
        // Only the machine's root user could use this account, and no such user exists in the sandbox.
        init.arg("--auth-root-authentication-method=socket");
        run(init.arg(format!("--datadir={}", data.display())))
    })?;

    let about = output_of(Command::new(&program).args(["--no-defaults", "--version"]))?;
    let version = about.split_once(" Ver ").map_or("", |(_, version)| version);
    if let Err(error) = upgrade::run_if_needed(&program, version, &data) {
        // Most tables work without the upgrade, and the next start tries again.
        writeln!(io::stderr(), "warning: could not upgrade the data, so versioned tables may seem empty: {error}")?;
    }

    let time_zones = time_zones::statements(&data).or_else(|error| {
        writeln!(io::stderr(), "warning: could not load the time zones; run `pm runtime add tools`: {error}")?;
        io::Result::Ok(String::new())
    })?;

    // The server runs these statements at each start, before it accepts connections.
    let account = format!(
        "CREATE USER IF NOT EXISTS '{ADMINISTRATOR}'@'%';\n\
         ALTER USER '{ADMINISTRATOR}'@'%' IDENTIFIED BY '{}';\n\
         GRANT ALL PRIVILEGES ON *.* TO '{ADMINISTRATOR}'@'%' WITH GRANT OPTION;\n{TRIM_SLOW_LOG}{time_zones}",
        settings.password.reveal()
    );

    let mut command = Command::new(program);
    command.stdin(input(&account)?);
    command.args(["--no-defaults", "--init-file=/dev/stdin", "--skip-name-resolve"]);
    command.arg("--character-set-server=utf8mb4").arg(format!("--max-connections={DEFAULT_CONNECTIONS}"));
    // MariaDB's maximum: large values that were stored in pieces must fit into one packet when a backup is restored.
    command.arg("--max-allowed-packet=1G");
    // The server fills its log buffers and the index of its key cache at the start, so their defaults cost an idle
    // server 29 MB more. The key cache keeps its size, but has fewer blocks.
    command.args(["--innodb-log-buffer-size=4M", "--key-cache-block-size=4096"]);
    // The file of temporary tables grows by itself, and is created again at each start.
    command.arg("--innodb-temp-data-file-path=ibtmp1:4M:autoextend");
    // The reader of an export or of a tunnel may pause for an hour. The default is a minute.
    command.arg("--net-write-timeout=3600");
    // Only the platform can turn the scheduler on, and applications may have events.
    command.arg("--event-scheduler=ON");
    // The slow log has the values of queries, so it stays with the data, where viewers cannot read it.
    command.args(["--slow-query-log", "--log-output=TABLE"]);
    command.args(["--long-query-time=1", "--log-slow-admin-statements=OFF"]);

    let address = match settings.relayed {
        Some(address) => address.ip().to_string(),
        None if settings.is_local => "127.0.0.1".to_owned(),
        None => "*".to_owned(),
    };
    command.args([
        format!("--datadir={}", data.display()),
        format!("--port={}", settings.own_address().port()),
        format!("--bind-address={address}"),
        // Relative to the data directory, because the path of a socket must be short.
        "--socket=socket".to_owned(),
        format!("--innodb-buffer-pool-size={}", settings.memory),
        // Newer versions can only enlarge the pool of a running server up to this size, and reserve only addresses.
        format!("--loose-innodb-buffer-pool-size-max={}", machine_memory()),
    ]);
    growth::start_small(&mut command, settings, &data, version)?;
    // The last value of an option counts.
    command.args(settings.assigned.values.iter().map(|(name, value)| format!("--{name}={value}")));
    Ok(command)
}

/// The program, or a copy if AppArmor has a profile for its path: that allows only the distribution's data directory.
fn unconfined_program(program: &Path) -> io::Result<PathBuf> {
    if !Path::new("/etc/apparmor.d/mariadbd").exists() {
        return Ok(program.to_owned());
    }
    // Each instance has its own temporary directory.
    let copy = std::env::temp_dir().join("mariadbd");
    host::remove_if_present(&copy)?;
    std::fs::copy(program, &copy)?;
    Ok(copy)
}
