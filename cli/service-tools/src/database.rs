//! Uses the database's own programs. They get passwords in variables or a file, because other users can see arguments.

pub(crate) mod export;
pub(crate) mod import;
mod mysql_options;
pub(crate) mod source;
pub(crate) mod test_restore;
pub(crate) mod tls;

use std::io::{self, Read, Write as _};
use std::net::{Shutdown, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command};

use common::api::backups::TestDepth;
use common::manifest::service::{DatabaseKind, staging_database};
use common::toolchain::{DIRECTORY, PROGRAMS_CREDENTIAL};
use serde_json::{Map, Value};

use self::import::BackupMoment;
use self::mysql_options::OptionsFile;
use super::{ClientTask, failed};
use crate::error::ToolError;

/// A database, as `PM_SERVICES` has it.
pub(super) struct Database {
    pub(super) protocol: &'static str,
    pub(super) kind: &'static DatabaseKind,
    pub(super) credentials: Map<String, Value>,
    /// True for the live database, which the application uses.
    pub(super) is_live: bool,
    /// The moment before the backup that undoes an import, if there is such a backup.
    backup_moment: Option<BackupMoment>,
    /// The file with the password, if the programs do not take it from a variable.
    options: Option<OptionsFile>,
    /// The further variables of the source of an import. None for a database of the application.
    source_variables: Option<Vec<(&'static str, String)>>,
}

impl Database {
    /// The live database with these credentials.
    pub(super) fn new(protocol: &'static str, kind: &'static DatabaseKind, credentials: Map<String, Value>) -> Self {
        Self { protocol, kind, credentials, is_live: true, backup_moment: None, options: None, source_variables: None }
    }

    /// A database of the same kind at another provider, which is read with the programs of this database.
    fn source(&self, mut credentials: Map<String, Value>, variables: Vec<(&'static str, String)>) -> Self {
        credentials.insert(PROGRAMS_CREDENTIAL.to_owned(), self.text(PROGRAMS_CREDENTIAL).into());
        Self { source_variables: Some(variables), ..Self::new(self.protocol, self.kind, credentials) }
    }

    /// Stores the password in a file, if the database's programs read it from there.
    pub(super) fn with_options_file(mut self) -> Result<Self, ToolError> {
        if self.protocol == "mysql" {
            let node_options = mysql_options::node_options(&self.search_path());
            let options = OptionsFile::new(&self.text("password"), node_options.as_deref())
                .and_then(|options| if tls::is_required(&self) { options.with_tls() } else { Ok(options) })
                .map_err(|error| failed(format!("could not store the password for its programs: {error}")))?;
            self.options = Some(options);
        }
        Ok(self)
    }

    /// Notes the present moment, and then prints a line, after which the user's `pm` makes the backup for an import.
    pub(super) fn before_backup(mut self) -> Result<Self, ToolError> {
        self.backup_moment = Some(BackupMoment::now(&self)?);
        writeln!(io::stdout()).map_err(|error| failed(format!("could not ask for the backup: {error}")))?;
        Ok(self)
    }

    /// The same server with another database, which this account may use too.
    pub(super) fn with_name(mut self, name: String) -> Self {
        self.credentials.insert("database".to_owned(), name.into());
        self.is_live = false;
        self
    }

    /// The copy that this order has restored next to the live database.
    pub(super) fn staging_copy(self, order: u64) -> Self {
        let name = staging_database(&self.text("database"), order);
        self.with_name(name)
    }

    /// True if the database's programs support the task.
    pub(super) fn supports(&self, task: ClientTask) -> bool {
        match task {
            ClientTask::Shell | ClientTask::Url | ClientTask::Connect => true,
            ClientTask::ImportAfterBackup => self.protocol == "pgsql",
            ClientTask::Export | ClientTask::Import | ClientTask::Backup | ClientTask::Restore | ClientTask::Test => {
                !self.kind.client.export.is_empty()
            }
            ClientTask::Load
            | ClientTask::Swap
            | ClientTask::Discard
            | ClientTask::List
            | ClientTask::Read
            | ClientTask::Inspect
            | ClientTask::Prune
            | ClientTask::Search
            | ClientTask::Unpack
            | ClientTask::Send
            | ClientTask::Receive
            | ClientTask::SendRound
            | ClientTask::ReceiveRound
            | ClientTask::TakeOver
            | ClientTask::Fingerprint
            | ClientTask::Compare
            | ClientTask::ListLost
            | ClientTask::RestoreLost => false,
        }
    }

    pub(super) fn run(&self, task: ClientTask) -> Result<(), ToolError> {
        let title = self.kind.title;
        let runs_in_image = self.kind.client.shell.is_empty();

        match task {
            ClientTask::Shell if runs_in_image => Err(failed(format!("the shell of a {title} runs beside its server"))
                .next("run `pm service shell` for the application that the service belongs to")),
            ClientTask::Shell => Err(self.exec(self.command(self.kind.client.shell))),
            ClientTask::Url => self.print_url(),
            ClientTask::Connect => self.connect(),
            _ if runs_in_image => Err(failed(format!("a {title} has no export or import"))
                .next("use `pm service backup`, or your own tools through `pm service tunnel`")),
            _ if !self.supports(task) => Err(failed(format!(
                "applications may not read all data of a {title}: run `pm service export` or `import` outside"
            ))),
            ClientTask::Load
            | ClientTask::Swap
            | ClientTask::Discard
            | ClientTask::List
            | ClientTask::Read
            | ClientTask::Inspect
            | ClientTask::Prune
            | ClientTask::Search
            | ClientTask::Unpack
            | ClientTask::Send
            | ClientTask::Receive
            | ClientTask::SendRound
            | ClientTask::ReceiveRound
            | ClientTask::TakeOver
            | ClientTask::Fingerprint
            | ClientTask::Compare
            | ClientTask::ListLost
            | ClientTask::RestoreLost => Err(failed("the service is not a directory")),
            ClientTask::Export => export::export(self),
            ClientTask::Backup => export::back_up(self),
            ClientTask::Import | ClientTask::ImportAfterBackup => import::import(self),
            ClientTask::Restore => import::restore(self),
            ClientTask::Test => test_restore::restore(self, TestDepth::Full),
        }
    }

    fn text(&self, name: &str) -> String {
        match self.credentials.get(name) {
            Some(Value::String(text)) => text.clone(),
            Some(other) => other.to_string(),
            None => String::new(),
        }
    }

    /// The `PATH` with the programs that match this server, and without the programs for the application's other
    /// servers.
    fn search_path(&self) -> String {
        let server_programs = self.text(PROGRAMS_CREDENTIAL);
        let path = std::env::var("PATH").unwrap_or_default();
        let other_directories = path.split(':').filter(|directory| !directory.starts_with(DIRECTORY));
        let directories: Vec<&str> = std::iter::once(server_programs.as_str())
            .chain(other_directories)
            .filter(|directory| !directory.is_empty())
            .collect();
        directories.join(":")
    }

    pub(super) fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(words[0]);
        command.args(self.options.as_ref().map(OptionsFile::argument));
        command.args(&words[1..]).env("PATH", self.search_path());
        if let Some(variables) = &self.source_variables {
            // The application's variables describe its own database.
            let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
            for name in names.filter(|name| name.starts_with("PG") || name.starts_with("MYSQL_")) {
                command.env_remove(name);
            }
            command.envs(variables.iter().cloned());
        }

        let client = &self.kind.client;
        for (variable, credential) in client.variables {
            command.env(variable, self.text(credential));
        }
        tls::require_for_postgres(self, &mut command);
        command.args((client.arguments)(&|credential| self.text(credential)));
        command
    }

    pub(super) fn spawn_error(&self, program: &str, error: &io::Error) -> ToolError {
        let package = self.kind.client.package;
        failed(format!("could not start {program} on the node: {error}"))
            .next(format!("install it on all nodes with a heart: apt-get install {package}"))
    }

    pub(super) fn exec(&self, mut command: Command) -> ToolError {
        let error = command.exec();
        self.spawn_error(&command.get_program().to_string_lossy(), &error)
    }

    pub(super) fn spawn(&self, command: &mut Command) -> Result<Child, ToolError> {
        command.spawn().map_err(|error| self.spawn_error(&command.get_program().to_string_lossy(), &error))
    }

    /// Executes a query, and returns the rows.
    pub(super) fn query(&self, sql: &str) -> Result<String, ToolError> {
        let [words @ .., option] = self.kind.client.query else {
            return Err(failed("the service does not support queries"));
        };

        let output = self
            .command(words)
            .arg(format!("{option}={sql}"))
            .output()
            .map_err(|error| self.spawn_error(words[0], &error))?;
        if !output.status.success() {
            return Err(failed(String::from_utf8_lossy(&output.stderr).trim()));
        }

        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Prints the URL, which `pm service tunnel` needs.
    fn print_url(&self) -> Result<(), ToolError> {
        writeln!(io::stdout(), "{}", self.text("url")).map_err(|error| failed(error.to_string()))
    }

    /// Connects standard input and output to the server.
    fn connect(&self) -> Result<(), ToolError> {
        let host = self.text("hostname");
        let port = self.text("port");
        let io_error = |error: io::Error| failed(format!("{host}:{port}: {error}"));
        let port = port.parse().map_err(|_| failed("the service has no port"))?;

        let mut incoming = TcpStream::connect((host.as_str(), port)).map_err(io_error)?;
        let mut outgoing = incoming.try_clone().map_err(io_error)?;

        std::thread::spawn(move || {
            // Tells the server about the end of the input, even after an error.
            let copied = copy(&mut io::stdin().lock(), &mut outgoing);
            outgoing.shutdown(Shutdown::Write).and(copied)
        });
        copy(&mut incoming, &mut io::stdout().lock()).map_err(io_error)
    }
}

/// Copies each piece immediately, because the other end waits for it.
fn copy(from: &mut impl Read, to: &mut impl io::Write) -> io::Result<()> {
    let mut buffer = vec![0; 64 * 1024];
    loop {
        match from.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => to.write_all(&buffer[..count])?,
            // An ordinary session can end like this: PostgreSQL closes without reading the end of the client's TLS.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Ok(()),
            Err(error) => return Err(error),
        }
        to.flush()?;
    }
}

/// Waits for a program that prints its own errors.
pub(super) fn wait(program: &str, child: &mut Child) -> Result<(), ToolError> {
    let status = child.wait().map_err(|error| failed(error.to_string()))?;
    if status.success() {
        return Ok(());
    }
    Err(failed(format!("{program} ended with {status}; its own output says why")))
}

/// Prints a message for the user that is not an error.
pub(crate) fn print_notice(notice: &str) {
    // A closed standard error does not stop an import.
    writeln!(io::stderr(), "note: {notice}").ok();
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn tunnel_ends_without_an_error_when_the_server_leaves_input_unread() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (server, _) = listener.accept().unwrap();
        client.write_all(b"goodbye").unwrap();
        server.peek(&mut [0]).unwrap();
        // Closing a socket with unread input resets the connection.
        drop(server);

        let copied = copy(&mut client, &mut Vec::new());

        assert!(copied.is_ok(), "{copied:?}");
    }
}
