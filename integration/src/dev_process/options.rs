//! Options for the `pm dev` of a test.

use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use tokio::process::Command;

use crate::pm::{ending_with_test, pm_program};
use crate::preloaded::{Fault, FaultLibrary};

/// The options; the defaults suit most tests.
#[derive(Clone, Debug, Default)]
pub struct DevOptions {
    /// The number of seconds in which a new release may be rolled back automatically.
    pub watch_window: Option<u64>,
    /// An application to deploy at the start.
    pub deploy: Option<PathBuf>,
    /// The number of ports for instances; by default, the test's whole range.
    pub instance_ports: Option<u16>,
    /// An installed `pm` to use instead of the one that was built with the tests. It runs as for a new user: with an
    /// empty home directory, and only the system's programs.
    pub program: Option<PathBuf>,
    /// The number of the user and group that run `pm dev` instead of root. They must be able to read `program`.
    pub user: Option<u32>,
    /// Isolate applications if this machine supports it, as `pm up` does.
    pub isolated: bool,
    /// Also serve HTTPS.
    pub https: bool,
    /// Also serve SSH, on this port.
    pub ssh_port: Option<u16>,
    /// Hostnames of the cluster and its applications that resolve to this machine. The test must run as root.
    pub hosts: Vec<String>,
    /// A directory that the cluster sees as `/usr/lib/postgresql`; not together with `hosts`. The test must run as
    /// root.
    pub postgres: Option<PathBuf>,
    /// A file with the certificates that the cluster trusts, instead of those of the system.
    pub trusted: Option<PathBuf>,
    /// The number of seconds by which the cluster's clock is ahead.
    pub seconds_ahead: i64,
    /// The value of [`host::INTERVALS_VARIABLE`].
    pub intervals: &'static str,
    /// More arguments of `pm dev`.
    pub arguments: Vec<String>,
}

/// Shell commands that run before `pm`, in a private mount namespace, to replace a file or a directory.
const WITH_MOUNT: [&str; 5] = ["unshare", "--mount", "sh", "-c", r#"mount --bind "$0" "$1" && shift && exec "$@""#];

impl DevOptions {
    /// The `pm` that runs all commands.
    pub(super) fn program(&self) -> Result<PathBuf> {
        self.program.clone().map_or_else(pm_program, Ok)
    }

    /// The command that runs `pm`, without arguments. Its home directory is in `directory`.
    pub(super) fn command(&self, directory: &Path) -> Result<Command> {
        let mut command = Command::from(ending_with_test());
        if let Some(user) = self.user {
            let home = directory.join("home");
            fs::create_dir_all(&home).context("making a home directory")?;
            for path in [directory, home.as_path()] {
                chown(path, Some(user), Some(user)).context("giving a directory to the user of pm dev")?;
            }
            command.args([format!("--reuid={user}"), format!("--regid={user}")]).arg("--clear-groups");
        }
        if let Some(programs) = &self.postgres {
            command.args(WITH_MOUNT).arg(programs).arg("/usr/lib/postgresql");
        } else if !self.hosts.is_empty() {
            let file = directory.join("hosts");
            let line = format!("127.0.0.1 localhost {}\n", self.hosts.join(" "));
            fs::write(&file, line).context("writing a list of hostnames")?;
            command.args(WITH_MOUNT).arg(file).arg("/etc/hosts");
        }

        command.arg(self.program()?);
        if self.program.is_some() {
            let home = directory.join("home");
            fs::create_dir_all(&home).context("making a home directory")?;
            command.env_clear().env("PATH", "/usr/local/bin:/usr/bin:/bin").env("HOME", &home).current_dir(&home);
            command.env(host::SHARED_DISKS_VARIABLE, std::env::var_os(host::SHARED_DISKS_VARIABLE).unwrap_or_default());
        }

        if self.seconds_ahead != 0 {
            let library = FaultLibrary::build(directory)?;
            library.set(Fault::Clock, self.seconds_ahead)?;
            library.show_to(command.as_std_mut());
        }
        if let Some(file) = &self.trusted {
            command.env("SSL_CERT_FILE", file);
        }
        command.env(host::INTERVALS_VARIABLE, self.intervals);

        Ok(command)
    }
}
