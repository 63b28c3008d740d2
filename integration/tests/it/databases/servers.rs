//! PostgreSQL and MariaDB, as Debian has them, each started by a test for itself.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, PmOutput, PortRange, eventually};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use tempfile::TempDir;
use testing::{need, require};
use tokio::process::{Child, ChildStdin, Command};

/// The password of the administrator, who creates the other accounts.
pub(crate) const PASSWORD: &str = "it's the admin's";
/// `nobody`: PostgreSQL does not run as root.
pub(super) const NOBODY: u32 = 65_534;

/// A client that still runs after this time is taken to be connected.
const CONNECT_GRACE: Duration = Duration::from_millis(300);

/// A server that can be stopped and started.
pub(crate) struct Server {
    program: PathBuf,
    arguments: Vec<String>,
    pub(crate) port: u16,
    /// Reserves the server's port.
    _ports: PortRange,
    /// Holds the server's data.
    directory: TempDir,
    child: Option<Child>,
}

impl Server {
    /// Starts a program that listens on the first port of `ports`.
    async fn new(program: &Path, (directory, ports): (TempDir, PortRange), arguments: &[String]) -> Result<Self> {
        let mut server = Self {
            program: program.to_owned(),
            arguments: arguments.to_vec(),
            port: *ports.ports().start(),
            _ports: ports,
            directory,
            child: None,
        };
        server.start().await?;
        Ok(server)
    }

    pub(crate) async fn start(&mut self) -> Result<()> {
        let mut command = as_nobody(&self.program);
        command.args(&self.arguments).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.child = Some(command.spawn()?);
        eventually("the server listens", || async {
            tokio::net::TcpStream::connect(("127.0.0.1", self.port)).await.ok()
        })
        .await?;
        Ok(())
    }

    pub(crate) async fn kill(&mut self) -> Result<()> {
        let mut child = self.child.take().context("it runs")?;
        child.kill().await.context("killing the server")
    }

    /// Restarts the server with these arguments after its own.
    pub(crate) async fn restart_with(&mut self, arguments: &[String]) -> Result<()> {
        self.signal(Signal::SIGTERM)?;
        self.child.take().context("it runs")?.wait().await?;

        let own_count = self.arguments.len();
        self.arguments.extend_from_slice(arguments);
        let started = self.start().await;
        self.arguments.truncate(own_count);
        started
    }

    /// Writes a self-signed certificate with its key to a file of the server, and returns the path.
    pub(crate) fn write_certificate(&self) -> Result<String> {
        let key = rcgen::KeyPair::generate()?;
        let certificate = rcgen::CertificateParams::default().self_signed(&key)?;
        let path = self.directory().join("server.pem");
        fs::write(&path, format!("{}{}", certificate.pem(), key.serialize_pem()))?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
        if nix::unistd::geteuid().is_root() {
            chown(&path, Some(NOBODY), Some(NOBODY))?;
        }
        path_to_string(&path)
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        let child = self.child.as_ref().and_then(Child::id);
        let id = i32::try_from(child.context("it runs")?)?;
        nix::sys::signal::kill(Pid::from_raw(id), signal).context("sending a signal")
    }

    /// Where its files are.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Occupies every connection of a PostgreSQL until the returned clients are dropped.
    pub(crate) async fn fill_connections(&self) -> Result<Vec<(Child, Option<ChildStdin>)>> {
        let connect = || {
            Command::new("psql")
                .args(["-h", "127.0.0.1", "-p", &self.port.to_string()])
                .args(["-U", "admin", "-d", "postgres"])
                .env("PGPASSWORD", PASSWORD)
                // `psql` stays connected while it waits for input.
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .kill_on_drop(true)
                .spawn()
        };

        let mut clients = Vec::new();
        loop {
            let mut client = connect()?;
            let input = client.stdin.take();
            // A client exits only if the server refuses it.
            let exited = tokio::time::timeout(CONNECT_GRACE, client.wait()).await;
            if exited.is_ok() {
                return Ok(clients);
            }
            clients.push((client, input));
        }
    }

    /// Offers the server to applications.
    pub(crate) async fn offer(&self, dev: &DevProcess, plugin: &str, user: &str) -> Result<String> {
        offer(&dev.directory().join("config"), plugin, (user, self.port)).await
    }
}

/// Offers the server on a port of this machine, with the login that is stored in `config`.
pub(crate) async fn offer(config: &Path, plugin: &str, (user, port): (&str, u16)) -> Result<String> {
    let port = port.to_string();
    let server = ["--host", "127.0.0.1", "--port", &port, "--user", user];
    let add = [&["offer", "add", plugin], &server[..]].concat();

    // A server that listens may not accept logins yet.
    let output = eventually("the server is offered", || async {
        let output = PmOutput::with_input(config, &add, PASSWORD).await.ok()?;
        output.success().ok()
    });
    Ok(output.await?.stdout)
}

/// PostgreSQL with the superuser `admin`.
pub(crate) async fn postgres() -> Result<Server> {
    let programs = need::POSTGRES.path();
    let directory = server_dir()?;
    let data = directory.path().join("data");
    let password = directory.path().join("password");
    fs::write(&password, PASSWORD)?;

    let mut init = as_nobody(&programs.join("initdb"));
    init.args(["--username=admin", "--auth=scram-sha-256", "--no-sync", "--encoding=UTF8", "--locale=C"]);
    init.arg("--pgdata").arg(&data).arg("--pwfile").arg(&password);
    run_setup(init).await?;

    let ports = PortRange::take()?;
    let port = *ports.ports().start();
    let arguments = [
        "-D".to_owned(),
        path_to_string(&data)?,
        format!("-cport={port}"),
        "-clisten_addresses=127.0.0.1".to_owned(),
        "-cmax_connections=20".to_owned(),
        format!("-cunix_socket_directories={}", path_to_string(directory.path())?),
    ];
    Server::new(&programs.join("postgres"), (directory, ports), &arguments).await
}

/// MariaDB with the account `admin`.
pub(crate) async fn mariadb() -> Result<Server> {
    let program = &need::MARIADB.path();
    let directory = server_dir()?;
    let data = directory.path().join("data");
    let init_file = directory.path().join("first.sql");
    let password = PASSWORD.replace('\'', "''");
    fs::write(
        &init_file,
        format!(
            "CREATE OR REPLACE USER admin IDENTIFIED BY '{password}';\n\
             GRANT ALL PRIVILEGES ON *.* TO admin WITH GRANT OPTION;\n"
        ),
    )?;

    let mut init = as_nobody(Path::new("mariadb-install-db"));
    init.args(["--no-defaults", "--skip-test-db", "--auth-root-authentication-method=normal"]);
    init.arg(format!("--datadir={}", data.display()));
    run_setup(init).await?;

    let ports = PortRange::take()?;
    let port = *ports.ports().start();
    let arguments = [
        "--no-defaults".to_owned(),
        format!("--datadir={}", data.display()),
        format!("--port={port}"),
        "--bind-address=127.0.0.1".to_owned(),
        format!("--socket={}", directory.path().join("socket").display()),
        format!("--init-file={}", init_file.display()),
        "--skip-name-resolve".to_owned(),
    ];
    Server::new(program, (directory, ports), &arguments).await
}

/// Redis with the password of `default`.
pub(crate) async fn redis() -> Result<Server> {
    require(&[need::REDIS]);
    redis_from(Path::new("/usr/bin/redis-server")).await
}

/// Like [`redis`], with another program.
pub(crate) async fn redis_from(program: &Path) -> Result<Server> {
    let directory = server_dir()?;
    let ports = PortRange::take()?;
    let settings = directory.path().join("redis.conf");
    let content = format!(
        "port {}\nbind 127.0.0.1\ndir {}\nrequirepass \"{PASSWORD}\"\n",
        ports.ports().start(),
        path_to_string(directory.path())?
    );
    fs::write(&settings, content)?;
    if nix::unistd::geteuid().is_root() {
        chown(&settings, Some(NOBODY), Some(NOBODY))?;
    }

    let arguments = [path_to_string(&settings)?];
    Server::new(program, (directory, ports), &arguments).await
}

fn path_to_string(path: &Path) -> Result<String> {
    Ok(path.to_str().context("the name is UTF-8")?.to_owned())
}

/// A directory that the server may write to.
fn server_dir() -> Result<TempDir> {
    let directory = tempfile::Builder::new().prefix("pm-test-server-").tempdir()?;
    if nix::unistd::geteuid().is_root() {
        chown(directory.path(), Some(NOBODY), Some(NOBODY))?;
    }
    Ok(directory)
}

/// Runs a program that creates a server's data directory, and waits for it to succeed.
async fn run_setup(mut program: Command) -> Result<()> {
    let output = program.stdin(Stdio::null()).output().await?;
    let text = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{text}");
    Ok(())
}

fn as_nobody(program: &Path) -> Command {
    if !nix::unistd::geteuid().is_root() {
        return Command::new(program);
    }

    let mut command = Command::new("setpriv");
    let uid = format!("{NOBODY}");
    command.args(["--reuid", &uid, "--regid", &uid, "--clear-groups"]);
    command.arg(program).current_dir("/");
    command
}
