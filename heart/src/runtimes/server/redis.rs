//! Redis.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::{fs, io};

use common::digest::Digest;
use common::isolation::ISOLATED_VARIABLE;
use common::manifest::service::VALKEY_PREFIX;
use common::secret::Secret;
use rustix::process::Signal;

use super::{ServerKind, ServerSettings};
use crate::runtimes::{Installed, Language};

/// Runs in the newest version, which can read the data of older versions.
pub(super) const REDIS: ServerKind = ServerKind {
    runtime: "paasmaker.server.redis",
    programs: Language {
        program: "redis-server",
        fork: Some("valkey-server"),
        // Older versions reject the file of accounts, and the notation of optional addresses.
        oldest: &[6, 2],
        ..Language::DEFAULT
    },
    run: |settings| super::execute(command(&settings)?),
    stop_signal: Signal::TERM,
    is_loading: Some(is_loading),
    last_change: None,
};

/// The beginning of the default account's line in the file of accounts.
const DEFAULT_ACCOUNT_PREFIX: &str = "user default ";

/// The commands with which a client makes the server connect to any address, from the machine's network.
const CONNECTING_COMMANDS: [&str; 3] = ["MIGRATE", "REPLICAOF", "SLAVEOF"];

/// The version that a node offers in addition if its newest program is Valkey. Links are resolved, so the name of the
/// program tells its engine.
pub(crate) fn valkey_version(runtime: &str, installed: &[Installed]) -> Option<String> {
    if runtime != REDIS.runtime {
        return None;
    }

    let newest = installed.last()?;
    let is_valkey = newest.program.file_name()?.to_string_lossy().starts_with("valkey");
    is_valkey.then(|| format!("{VALKEY_PREFIX}{}", newest.version))
}

fn command(settings: &ServerSettings) -> io::Result<Command> {
    let data = settings.directory("redis", |data| fs::create_dir(data))?;
    trim_logs(&data.join("appendonlydir"))?;

    let accounts = data.join("users.acl");
    let stored = match fs::read_to_string(&accounts) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        stored => stored?,
    };
    let wanted = with_administrator(&stored, &settings.password);
    if wanted != stored {
        // The file also has the application's password, which a power cut must not lose.
        host::write_private(&accounts, wanted.as_bytes())?;
    }

    let mut command = Command::new(&settings.program);
    // The program behaves differently depending on its name.
    command.arg0("redis-server");
    command.arg("--aclfile").arg(accounts);
    // This writes each change to disk within a second.
    command.args(["--appendonly", "yes", "--bind"]);
    match settings.relayed {
        Some(address) => command.arg(address.ip().to_string()),
        // The second address is ignored on machines without IPv6.
        None if settings.is_local => command.args(["127.0.0.1", "-::1"]),
        None => command.args(["*", "-::*"]),
    };
    command.arg("--port").arg(settings.own_address().port().to_string());
    command.arg("--dir").arg(data);
    for (name, value) in settings.assigned.values.iter().filter(|(_, value)| !value.is_empty()) {
        command.arg(format!("--{name}")).arg(value);
    }

    if std::env::var_os(ISOLATED_VARIABLE).is_some() {
        // The application's account may change the accounts, so accounts cannot forbid these commands.
        for name in CONNECTING_COMMANDS {
            command.args(["--rename-command", name, ""]);
        }
    }
    Ok(command)
}

/// True while the server reads its data. It already listens then, but answers commands with an error.
fn is_loading(mut connection: &TcpStream, password: &Secret) -> io::Result<bool> {
    let password = password.reveal();
    let commands = format!("*2\r\n$4\r\nAUTH\r\n${}\r\n{password}\r\nPING\r\n", password.len());
    connection.write_all(commands.as_bytes())?;

    let reply = BufReader::new(connection).lines().nth(1).ok_or(io::ErrorKind::UnexpectedEof)??;
    Ok(reply.starts_with("-LOADING"))
}

/// Cuts off the zeros that a power cut can leave at the end of a log, in place of the last second's writes. Redis
/// accepts a log that ends anywhere, but refuses to start with such zeros.
fn trim_logs(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory).into_iter().flatten() {
        let path = entry?.path();
        if !path.to_string_lossy().ends_with(".incr.aof") {
            continue;
        }

        let file = fs::File::options().read(true).write(true).open(path)?;
        let mut length = file.metadata()?.len();
        let mut last_byte = [0];
        while let Some(offset) = length.checked_sub(1) {
            file.read_exact_at(&mut last_byte, offset)?;
            if last_byte != [0] {
                break;
            }
            length = offset;
        }
        file.set_len(length)?;
    }
    Ok(())
}

/// The stored accounts, with this password added to the default account. Without such a file, Redis would accept
/// everyone.
fn with_administrator(stored: &str, password: &Secret) -> String {
    let password = format!("#{}", Digest::of(password.reveal().as_bytes()));
    let mut lines: Vec<String> = stored.lines().map(str::to_owned).collect();
    match lines.iter_mut().find(|line| line.starts_with(DEFAULT_ACCOUNT_PREFIX)) {
        Some(line) if line.contains(&password) => {}
        Some(line) => *line = format!("{line} {password}"),
        None => lines.push(format!("{DEFAULT_ACCOUNT_PREFIX}on {password} ~* &* +@all")),
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_from_a_power_cut_are_cut_off_the_log_only() {
        let directory = tempfile::tempdir().unwrap();
        let paths = ["a.1.incr.aof", "a.1.base.rdb"].map(|name| directory.path().join(name));
        for path in &paths {
            fs::write(path, "a\0b\r\n\0\0\0").unwrap();
        }

        trim_logs(directory.path()).unwrap();

        let contents = paths.map(|path| fs::read_to_string(path).unwrap());
        assert_eq!(contents, ["a\0b\r\n", "a\0b\r\n\0\0\0"]);
    }

    #[test]
    fn administrator_password_is_added_to_any_existing_acl() {
        let password = Secret::new("new".to_owned());

        let first = with_administrator("", &password);
        let stored = "user default on #aa ~* &* +@all\nuser other off\n";
        let updated = with_administrator(stored, &password);

        assert!(first.starts_with("user default on #11507a0e"), "{first}");
        assert_eq!(with_administrator(&first, &password), first);
        assert!(updated.starts_with("user default on #aa ~* &* +@all #11507a0e"), "{updated}");
        assert!(updated.ends_with("\nuser other off\n"), "{updated}");
    }
}
