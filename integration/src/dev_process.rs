//! Runs `pm dev` in a process of its own, as a user would, which can be killed, restarted and given commands.

mod options;

use std::fs::{self, OpenOptions, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, bail};
use common::api::{ApplicationView, InstanceView};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use pacemaker_client::Client;
use serde::Deserialize;
use tempfile::TempDir;
use testing::{Need, PortRange, Released, need, reserved_address};
use tokio::process::Child;

use crate::http::{Connection, HttpResponse};
use crate::load::Load;
use crate::pm::PmOutput;
use crate::receiver::shared_directory;
use crate::views::{application, instances};
use crate::waiting::eventually;

pub use options::DevOptions;

/// How much of the roles' log a failed test prints.
const LOG_LINES_SHOWN: usize = 60;

/// The needs of an isolated cluster.
const ISOLATION_NEEDS: [Need; 3] = [need::ROOT, need::IPROUTE, need::NFTABLES];

/// A one-node cluster in its own process, with all of its files.
#[derive(Debug)]
pub struct DevProcess {
    directory: Option<TempDir>,
    options: DevOptions,
    ports: PortRange,
    child: Option<Child>,
    addresses: Option<Addresses>,
    has_passed: bool,
}

/// What `pm dev` writes to a file about itself.
#[derive(Clone, Debug, Deserialize)]
struct Addresses {
    api: String,
    router: String,
    https: Option<String>,
    pid: u32,
}

impl DevProcess {
    /// Starts a cluster, and waits until all of its roles are running.
    ///
    /// # Errors
    /// If it does not start; the error contains its output.
    pub async fn start() -> Result<Self> {
        Self::start_with(DevOptions::default()).await
    }

    /// Like [`start`](Self::start), with [`DevOptions::isolated`].
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_isolated() -> Result<Self> {
        Self::start_with(DevOptions { isolated: true, ..DevOptions::default() }).await
    }

    /// Like [`start`](Self::start), with options.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with(options: DevOptions) -> Result<Self> {
        let mut process = Self::new(options)?;
        process.spawn()?;
        process.ready().await?;

        let should_isolate = process.options.isolated && ISOLATION_NEEDS.iter().all(Need::is_met);
        if should_isolate || std::env::var_os("PM_TEST_ISOLATED").is_some() {
            process.pm(&["cluster", "isolate", "--yes"]).await?.success()?;
        }
        Ok(process)
    }

    /// Like [`start`](Self::start), with the data of a released version.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_on_data_of(released: Released) -> Result<Self> {
        Self::start_with_data_of(released, DevOptions::default()).await
    }

    /// Like [`start_on_data_of`](Self::start_on_data_of), with options.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with_data_of(released: Released, options: DevOptions) -> Result<Self> {
        Self::start_with_archive(released, "dev", options).await
    }

    /// Like [`start_with_data_of`](Self::start_with_data_of), with another archive of the release that has `data`.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with_archive(released: Released, archive: &str, options: DevOptions) -> Result<Self> {
        let mut process = Self::new(options)?;
        released.data(archive, process.directory())?;
        process.spawn()?;
        process.ready().await?;
        Ok(process)
    }

    fn new(options: DevOptions) -> Result<Self> {
        Ok(Self {
            directory: Some(
                tempfile::Builder::new().prefix("pm-test-dev-").tempdir().context("making a directory for pm dev")?,
            ),
            options,
            ports: PortRange::take()?,
            child: None,
            addresses: None,
            has_passed: false,
        })
    }

    /// Starts the process again, with the same directory and ports.
    ///
    /// Returns immediately; use [`ready`](Self::ready) to wait.
    ///
    /// # Errors
    /// When it cannot be executed.
    pub fn spawn(&mut self) -> Result<()> {
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.directory().join("pm.err"))
            .context("opening a file for the output of pm dev")?;
        let mut command = self.options.command(self.directory())?;

        let shared = [self.shared(), shared_directory()?];
        fs::create_dir_all(self.shared())
            .and_then(|()| fs::set_permissions(self.shared(), Permissions::from_mode(0o777)))
            .context("making a directory for applications")?;
        let host_directories = shared.map(|path| path.display().to_string()).join(",");

        let port = |url: Option<&str>| {
            url.and_then(|url| url.rsplit_once(':'))
                .map_or_else(|| reserved_address().port().to_string(), |(_, port)| port.to_owned())
        };
        let addresses = self.addresses.as_ref();
        command
            .arg("dev")
            .arg("--data-dir")
            .arg(self.data())
            .args(["--api-port", &port(addresses.map(|addresses| &*addresses.api))])
            .args(["--router-port", &port(addresses.map(|addresses| &*addresses.router))])
            .args(["--instance-ports", &self.instance_ports()])
            .env("XDG_CONFIG_HOME", self.config_home())
            .env("PM_HOST_DIRECTORIES", host_directories)
            // Tests of toolchains override this with the flag.
            .env("PM_TOOLCHAINS", "off")
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("sharing the output file")?)
            .stderr(log);

        command.args(&self.options.arguments);
        if let Some(seconds) = self.options.watch_window {
            command.args(["--watch-window", &seconds.to_string()]);
        }
        if self.options.https {
            let https = addresses.and_then(|addresses| addresses.https.as_deref());
            command.args(["--tls", "--https-port", &port(https)]);
        }
        if let Some(port) = self.options.ssh_port {
            command.args(["--ssh-port", &port.to_string()]);
        }
        if let Some(directory) = &self.options.deploy {
            command.arg("--deploy").arg(directory);
        }

        self.child = Some(command.spawn().context("starting pm dev")?);
        Ok(())
    }

    /// A directory that is visible to the applications, and writable for them.
    pub fn shared(&self) -> PathBuf {
        self.directory().join("shared")
    }

    /// Marks the test as passed and deletes its files. Otherwise, the logs are kept.
    pub fn mark_passed(mut self) {
        self.has_passed = true;
    }

    fn instance_ports(&self) -> String {
        let ports = self.ports.ports();
        let last = self.options.instance_ports.map_or_else(|| *ports.end(), |count| ports.start() + count - 1);
        format!("{}-{last}", ports.start())
    }

    /// The ports for instances.
    pub fn ports(&self) -> std::ops::RangeInclusive<u16> {
        self.ports.ports()
    }

    /// Waits until the last started process is serving.
    ///
    /// # Errors
    /// If the process exits instead, or does not serve before the timeout.
    pub async fn ready(&mut self) -> Result<()> {
        let path = self.data().join("addresses.json");
        let child = self.child.as_mut().context("pm dev has been started")?;
        let pid = child.id().context("pm dev runs")?;

        let child = std::cell::RefCell::new(child);
        let outcome = eventually("pm dev serves", || async {
            if let Ok(Some(status)) = child.borrow_mut().try_wait() {
                return Some(Err(status));
            }
            let text = fs::read(&path).ok()?;
            let addresses: Addresses = serde_json::from_slice(&text).ok()?;
            (addresses.pid == pid).then_some(Ok(addresses))
        })
        .await?;

        match outcome {
            Ok(addresses) => {
                self.addresses = Some(addresses);
                Ok(())
            }
            Err(status) => bail!(
                "pm dev ended with {status}: {}",
                fs::read_to_string(self.directory().join("pm.err")).unwrap_or_default()
            ),
        }
    }

    /// Kills the process as a power failure would (SIGKILL), but not the applications.
    ///
    /// # Errors
    /// If it is not running.
    pub async fn kill(&mut self) -> Result<()> {
        let mut child = self.child.take().context("pm dev runs")?;
        child.kill().await.context("killing pm dev")
    }

    /// Replaces the process with one of the `pm` that was built with the tests. The applications keep running.
    ///
    /// # Errors
    /// If it is not running, or does not start again.
    pub async fn upgrade(&mut self) -> Result<()> {
        self.kill().await?;
        self.options.program = None;
        self.spawn()?;
        self.ready().await
    }

    /// The `pm` that runs the cluster and its commands.
    ///
    /// # Errors
    /// If it has not been built.
    pub fn program(&self) -> Result<PathBuf> {
        self.options.program()
    }

    /// Sends a signal, waits for the process to exit, and returns its exit code.
    ///
    /// # Errors
    /// If it is not running, or does not exit.
    pub async fn end_by(&mut self, signal: Signal) -> Result<Option<i32>> {
        send(self.pid()?, signal)?;
        self.ended().await
    }

    /// Waits for the process to exit for another reason, and returns its exit code.
    ///
    /// # Errors
    /// If it is not running, or does not exit.
    pub async fn ended(&mut self) -> Result<Option<i32>> {
        let mut child = self.child.take().context("pm dev runs")?;
        let status = tokio::time::timeout(crate::default_timeout(), child.wait())
            .await
            .context("pm dev does not end")?
            .context("waiting for pm dev")?;
        Ok(status.code())
    }

    /// The process ID.
    ///
    /// # Errors
    /// If it is not running.
    pub fn pid(&self) -> Result<u32> {
        self.child.as_ref().and_then(Child::id).context("pm dev runs")
    }

    /// The directory with the test's files.
    pub fn directory(&self) -> &Path {
        self.directory.as_ref().map_or_else(|| Path::new("."), TempDir::path)
    }

    /// The data directory of the cluster.
    pub fn data(&self) -> PathBuf {
        self.directory().join("data")
    }

    /// The configuration directory of the user who started the cluster.
    pub fn config_home(&self) -> PathBuf {
        self.directory().join("config")
    }

    /// The URL of the API.
    ///
    /// # Errors
    /// Before the cluster has served for the first time.
    pub fn api(&self) -> Result<&str> {
        self.addresses.as_ref().map(|addresses| addresses.api.as_str()).context("pm dev has served")
    }

    /// The router's address.
    ///
    /// # Errors
    /// Before the cluster has served for the first time.
    pub fn router(&self) -> Result<SocketAddr> {
        let addresses = self.addresses.as_ref().context("pm dev has served")?;
        addresses.router.trim_start_matches("http://").parse().context("reading the router's address")
    }

    /// The router's HTTPS address.
    ///
    /// # Errors
    /// If it does not serve HTTPS.
    pub fn https(&self) -> Result<SocketAddr> {
        let addresses = self.addresses.as_ref().context("pm dev has served")?;
        let https = addresses.https.as_ref().context("the router speaks https")?;
        https.trim_start_matches("https://").parse().context("reading the router's address for https")
    }

    /// Runs a `pm` command as the user who started the cluster.
    ///
    /// # Errors
    /// When it cannot be run.
    pub async fn pm(&self, arguments: &[&str]) -> Result<PmOutput> {
        PmOutput::run_program(&self.options.program()?, &self.config_home(), arguments).await
    }

    /// An API client with the user's login.
    ///
    /// # Errors
    /// If there is no login.
    pub fn client(&self) -> Result<Client> {
        #[derive(Deserialize)]
        struct Secrets {
            administrator_token: String,
        }
        let text = fs::read(self.data().join("secrets.json")).context("reading the secrets")?;
        let secrets: Secrets = serde_json::from_slice(&text).context("reading the secrets")?;
        Client::new(&[self.api()?.to_owned()], &secrets.administrator_token).context("making a client")
    }

    /// Sends a request through the router on a new connection.
    ///
    /// # Errors
    /// If there is no answer.
    pub async fn get(&self, host: &str, path: &str) -> Result<HttpResponse> {
        let mut connection = Connection::open(self.router()?).await?;
        connection.get(host, path).await
    }

    /// The node's Prometheus metrics.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn metrics(&self) -> Result<String> {
        let address = self.api()?.trim_start_matches("http://");
        let mut connection = Connection::open(address.parse()?).await?;
        let answer = connection.get(address, "/metrics").await?;
        Ok(answer.text())
    }

    /// Starts a constant load on a host.
    ///
    /// # Errors
    /// Before the cluster has served for the first time.
    pub fn load(&self, host: &str, connections: usize) -> Result<Load> {
        Ok(Load::start(self.router()?, host, connections))
    }

    /// The hostname of an application's instance type in workspace `default`.
    pub fn host(application: &str) -> String {
        format!("web.{application}.default.localhost")
    }

    /// An application of workspace `default`.
    ///
    /// # Errors
    /// If there is none of that name.
    pub async fn application(&self, name: &str) -> Result<ApplicationView> {
        application(&self.client()?, name).await
    }

    /// The instances of an application's current version.
    ///
    /// # Errors
    /// If there is no such application.
    pub async fn instances(&self, name: &str) -> Result<Vec<InstanceView>> {
        instances(&self.client()?, name).await
    }
}

/// Sends a signal to a process.
pub(crate) fn send(pid: u32, signal: Signal) -> Result<()> {
    let pid = i32::try_from(pid).context("a process id fits")?;
    kill(Pid::from_raw(pid), signal).context("sending a signal")
}

impl Drop for DevProcess {
    /// Stops the cluster and its applications. Keeps the directory if the test has failed.
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            if let Err(error) = child.start_kill() {
                tracing::warn!(%error, "pm dev could not be killed");
            }
            // The data directory stays locked until the process has exited.
            while matches!(child.try_wait(), Ok(None)) {
                std::thread::yield_now();
            }
        }

        let stopped = self.options.program().and_then(|program| {
            std::process::Command::new(program)
                .args(["dev", "--stop", "--data-dir"])
                .arg(self.data())
                .stdout(Stdio::null())
                .status()
                .context("stopping the applications")
        });
        if let Err(error) = stopped {
            tracing::warn!(%error, "applications may be left running");
        }

        if !self.has_passed
            && let Some(directory) = self.directory.take()
        {
            print_log_tail(&directory.keep());
        }
    }
}

#[expect(clippy::print_stderr, reason = "a failed test says what the cluster said and where the rest is")]
fn print_log_tail(directory: &Path) {
    // A cluster that did not start has no log.
    let log = fs::read_to_string(directory.join("data/pm.log")).unwrap_or_default();
    let lines: Vec<&str> = log.lines().collect();
    let tail = &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..];
    eprintln!("--- the end of pm.log\n{}\n--- everything is kept in {}", tail.join("\n"), directory.display());
}
