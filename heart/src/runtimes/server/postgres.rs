//! PostgreSQL.

use std::env;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use common::manifest::service::ADMINISTRATOR;
use common::manifest::service::settings::{SHARED_BUFFERS, SettingValues};
use common::replication::{ICU_PREFIX, NO_TIME_LIMITS};
use common::secret::Secret;
use common::toolchain::{self, MAJOR_VARIABLE};
use host::{create_private, remove_if_present};
use rcgen::{CertificateParams, KeyPair};
use rustix::fs::{Mode, OFlags, open};
use tokio_postgres::{Client, NoTls};

use super::{PASSWORD_VARIABLE, ServerSettings, input, run};
use crate::runtimes::{Installed, Language};

/// The name under which nodes offer PostgreSQL.
pub(super) const RUNTIME: &str = "paasmaker.server.postgres";

/// How to find its versions.
pub(super) const PROGRAMS: Language = Language {
    program: "postgres",
    install_roots: &["/usr/lib/postgresql/*/bin", "/usr/*/bin", ".local/share/mise/installs/postgres/*/bin"],
    is_incomplete: |program| !program.with_file_name("initdb").exists(),
    ..Language::DEFAULT
};

/// The name of the live data directory.
pub(super) const LIVE_DIRECTORY: &str = "postgres";
/// The file that contains the major version of the data.
pub(super) const VERSION_FILE: &str = "PG_VERSION";
/// The file in a data directory with the system identifiers of the data that it has replaced, one on each line.
pub(super) const REPLACED_FILE: &str = "paasmaker-replaced";
/// The line of the control file that identifies a database and its standbys.
pub(super) const SYSTEM_IDENTIFIER_LABEL: &str = "Database system identifier:";
/// The control file in a data directory.
pub(super) const CONTROL_FILE: &str = "global/pg_control";
/// More than a number and a line break.
const VERSION_MAX_BYTES: u64 = 16;
/// Access rules: all users from all addresses, with a password. Only the administrator's account may replicate.
const ACCESS_RULES: &str = "host all all all scram-sha-256\nhost replication all all scram-sha-256\n";
/// Logs statements and waits for locks that take a second. The supervisor removes values from the text of statements,
/// which it recognizes by their English labels.
const SLOW_LOG: [&str; 4] =
    ["log_min_duration_statement=1s", "log_lock_waits=on", "log_parameter_max_length=0", "lc_messages=C"];
/// Records the cost of queries. Other statements are left out, because they keep their values, such as passwords.
const STATISTICS_SETTINGS: [&str; 3] = [
    "shared_preload_libraries=pg_stat_statements",
    "pg_stat_statements.track_utility=off",
    // Reading the statistics loads the texts of all queries into the server's memory.
    "pg_stat_statements.max=1000",
];

/// Creates the data directory, unless it exists.
pub(super) fn create_data(settings: &ServerSettings) -> io::Result<()> {
    settings.directory(LIVE_DIRECTORY, |data| {
        // The agent's list of programs may be older than the last `apt-get`.
        let major = env::var(MAJOR_VARIABLE).unwrap_or_default();
        let toolchain =
            toolchain_versions()?.into_iter().find(|installed| installed.version.major().to_string() == major);
        let chosen = toolchain.map_or_else(newest, Ok)?;

        let mut init = initdb(&chosen.program, data, settings)?;
        if has_icu(&chosen) {
            init.args(["--locale-provider=icu", "--icu-locale=und"]);
        }
        run(&mut init)
    })?;
    Ok(())
}

/// The command that starts the server on some addresses, with the settings in a file in addition to ours.
pub(super) fn command(server: &ServerSettings, addresses: &str, port: u16, file: &Path) -> io::Result<Command> {
    let data = server.data.join(LIVE_DIRECTORY);
    let major = major_of_data(&data)?;
    let program = program_for(major)?;
    let diagnostics = diagnostic_settings(&program, major);

    // We hold the lock, so no server uses the data: this file was left by a power cut.
    remove_if_present(&data.join("postmaster.pid"))?;
    let access = server.data.join("access.conf");
    fs::write(&access, ACCESS_RULES)?;

    let tls = tls_settings(&program, &server.data)?;
    let settings = [
        format!("port={port}"),
        format!("listen_addresses={addresses}"),
        format!("config_file={}", file.display()),
        "unix_socket_directories=".to_owned(),
        format!("hba_file={}", access.display()),
        // Random access is almost as fast as sequential access on an SSD.
        "random_page_cost=1.1".to_owned(),
    ];

    let mut command = Command::new(program);
    command.arg("-D").arg(&data).env_remove(PASSWORD_VARIABLE).env_remove("PM_SERVICES");
    for setting in settings.into_iter().chain(tls).chain(diagnostics) {
        command.arg("-c").arg(setting);
    }
    Ok(command)
}

/// Opens a session of the administrator.
pub(super) async fn connect(address: SocketAddr, password: &Secret) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = tokio_postgres::Config::new()
        .hostaddr(address.ip())
        .port(address.port())
        .user(ADMINISTRATOR)
        .password(password.reveal())
        .dbname("postgres")
        .options(NO_TIME_LIMITS)
        .application_name("paasmaker")
        .connect(NoTls)
        .await?;
    // The client's queries report the connection's errors.
    host::spawn(connection);
    Ok(client)
}

/// Our defaults that depend on the machine. Users can replace them, so they go into a file, not on the command line.
pub(super) fn default_settings(server: &ServerSettings) -> SettingValues {
    let buffer_megabytes = server.memory >> 20;
    let cache_megabytes = server.memory >> 18;
    SettingValues::from([
        (SHARED_BUFFERS.to_owned(), format!("{buffer_megabytes}MB")),
        ("effective_cache_size".to_owned(), format!("{cache_megabytes}MB")),
        // The server fills these buffers at its start, and would give itself up to 16 MB.
        ("wal_buffers".to_owned(), "2MB".to_owned()),
    ])
}

/// The settings that explain slowness. An unknown setting or a missing library would keep the server from starting.
fn diagnostic_settings(program: &Path, major: u32) -> Vec<String> {
    let mut settings = Vec::new();
    if major >= 13 {
        settings.extend(SLOW_LOG.map(str::to_owned));
    }
    let libraries = PathBuf::from(pg_config(program, "--pkglibdir").trim());
    if libraries.join("pg_stat_statements.so").exists() {
        settings.extend(STATISTICS_SETTINGS.map(str::to_owned));
    }
    settings
}

/// Settings for clients that require TLS, such as applications from Heroku; none if the program was built without it.
/// The certificate is self-signed, and clients do not check it.
fn tls_settings(program: &Path, directory: &Path) -> io::Result<Vec<String>> {
    if !pg_config(program, "--configure").contains("openssl") {
        return Ok(Vec::new());
    }

    // Created again at each start, because a power cut may have left incomplete files.
    let certificate = directory.join("server.crt");
    let key = directory.join("server.key");
    let pair = KeyPair::generate().map_err(io::Error::other)?;
    let signed = CertificateParams::default().self_signed(&pair);
    remove_if_present(&key)?;
    create_private(&key)?.write_all(pair.serialize_pem().as_bytes())?;
    fs::write(&certificate, signed.map_err(io::Error::other)?.pem())?;

    Ok(vec![
        "ssl=on".to_owned(),
        format!("ssl_cert_file={}", certificate.display()),
        format!("ssl_key_file={}", key.display()),
    ])
}

/// The command that creates a data directory.
pub(super) fn initdb(program: &Path, data: &Path, settings: &ServerSettings) -> io::Result<Command> {
    let mut init = Command::new(program.with_file_name("initdb"));
    init.arg("--pgdata").arg(data);
    init.args(["--username", ADMINISTRATOR, "--encoding=UTF8"]);
    init.args(["--auth=scram-sha-256", "--pwfile=/dev/stdin"]);
    init.arg("--data-checksums");
    init.stdin(input(settings.password.reveal())?);
    Ok(init)
}

/// True if a database can sort text alphabetically with ICU, instead of by code point. From version 16 on, builds have
/// it unless they turn it off.
fn has_icu(installed: &Installed) -> bool {
    let options = pg_config(&installed.program, "--configure");
    match installed.version.major() {
        ..15 => false,
        15 => options.contains("--with-icu"),
        16.. => !options.contains("--without-icu"),
    }
}

/// The pseudo-version that names the ICU library of a runtime's newest program, if the runtime is PostgreSQL.
pub(crate) fn icu_version(runtime: &str, installed: &[Installed]) -> Option<String> {
    const ICU_LIBRARY_PREFIX: &str = "libicuuc.so.";
    /// The names of a program's libraries are near its beginning.
    const HEAD_BYTES: u64 = 2 << 20;

    if runtime != RUNTIME {
        return None;
    }

    let newest = installed.last()?;
    let mut head = Vec::new();
    File::open(&newest.program).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    let version = head.split(|byte| *byte == 0).find_map(|name| name.strip_prefix(ICU_LIBRARY_PREFIX.as_bytes()));
    Some(format!("{ICU_PREFIX}{}", String::from_utf8_lossy(version.unwrap_or(b"none"))))
}

/// A fact about how a program was built; empty if it is unknown.
fn pg_config(program: &Path, option: &str) -> String {
    let tool = program.with_file_name("pg_config");
    let cause = match Command::new(&tool).arg(option).output() {
        Ok(output) if output.status.success() => return String::from_utf8_lossy(&output.stdout).into_owned(),
        Ok(output) => format!("{} {}", output.status, String::from_utf8_lossy(&output.stderr)),
        Err(error) => error.to_string(),
    };

    let warning = format!("could not run `{} {option}`, so TLS, ICU or query statistics may be off", tool.display());
    // There is no other place to report a failure.
    writeln!(io::stderr(), "paasmaker: {warning}: {}", cause.trim()).unwrap_or_default();
    String::new()
}

/// Removes the incomplete copies that upgrades have left. The caller must hold the lock.
pub(super) fn remove_partial_copies(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().display().to_string();
        if name.starts_with(&format!("{LIVE_DIRECTORY}.")) && name.ends_with(".partial") {
            remove_if_present(&directory.join(name))?;
        }
    }
    Ok(())
}

/// The major version of a data directory. The agent reads it too, so a pipe or a huge file must do no harm.
pub(super) fn major_of_data(data: &Path) -> io::Result<u32> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = File::from(open(data.join(VERSION_FILE), flags, Mode::empty())?);
    let text = io::read_to_string(file.take(VERSION_MAX_BYTES))?;
    let invalid = |_| io::Error::other(format!("{VERSION_FILE} does not contain a major version"));
    text.trim().parse().map_err(invalid)
}

/// One of the programs of the data's version.
pub(super) fn tool_command(data: &Path, name: &str) -> io::Result<Command> {
    let mut command = Command::new(program_for(major_of_data(data)?)?.with_file_name(name));
    command.env_clear().stderr(Stdio::null());
    Ok(command)
}

/// A value from the data's control file.
pub(super) fn control_field(data: &Path, name: &str) -> io::Result<String> {
    let output = tool_command(data, "pg_controldata")?.arg(data).stderr(Stdio::piped()).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let value = text.lines().find_map(|line| Some(line.strip_prefix(name)?.trim().to_owned()));
    value.ok_or_else(|| {
        let cause = String::from_utf8_lossy(&output.stderr);
        io::Error::other(format!("pg_controldata did not print `{name}` ({}) {}", output.status, cause.trim()))
    })
}

/// Fails unless the last server on this data has shut down cleanly.
pub(super) fn check_shut_down(data: &Path) -> io::Result<()> {
    if control_field(data, "Database cluster state:")? == "shut down" {
        return Ok(());
    }
    Err(io::Error::other("PostgreSQL did not shut down cleanly"))
}

/// The newest version that is installed on this machine.
pub(super) fn newest() -> io::Result<Installed> {
    installed()?.pop().ok_or_else(|| io::Error::other("PostgreSQL is not installed on its machine"))
}

/// The newest program that can copy data, which works for any older version.
pub(super) fn base_backup_program() -> io::Result<PathBuf> {
    let versions = installed()?.into_iter().chain(toolchain_versions()?);
    let chosen = versions.max_by_key(|installed| installed.version.major()).map_or_else(newest, Ok)?;
    Ok(chosen.program.with_file_name("pg_basebackup"))
}

/// The versions that are installed on this machine, oldest first.
fn installed() -> io::Result<Vec<Installed>> {
    versions_in(|directory| !directory.starts_with(toolchain::DIRECTORY))
}

/// The versions in this sandbox's toolchains, oldest first.
fn toolchain_versions() -> io::Result<Vec<Installed>> {
    versions_in(|directory| directory.starts_with(toolchain::DIRECTORY))
}

fn versions_in(is_searched: fn(&PathBuf) -> bool) -> io::Result<Vec<Installed>> {
    let mut directories = PROGRAMS.directories();
    directories.retain(is_searched);
    PROGRAMS.installed_in(&directories)
}

/// The program for data of a major version, because newer programs cannot read older data. A toolchain takes
/// precedence, so that the node's packages never change the build of a server that has a toolchain.
pub(super) fn program_for(major: u32) -> io::Result<PathBuf> {
    let find = |versions: Vec<Installed>| versions.into_iter().rfind(|installed| installed.version.major() == major);
    if let Some(toolchain) = find(toolchain_versions()?) {
        return Ok(toolchain.program);
    }

    find(installed()?).map(|installed| installed.program).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::NotFound,
            format!(
                "the data needs PostgreSQL {major}, which is not installed on its machine: \
                 run `apt-get install postgresql-{major}` there"
            ),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_gets_no_setting_that_would_keep_it_from_starting() {
        let without_library = Path::new("/nonexistent/postgres");

        assert_eq!(diagnostic_settings(without_library, 17), SLOW_LOG);
        assert!(diagnostic_settings(without_library, 12).is_empty());
    }
}
