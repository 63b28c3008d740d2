//! The cluster on which recipes are tried.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use integration::{DevProcess, PmOutput, pm_program};
use tokio::process::Command;

use crate::cluster_up::servers::Servers;

/// A cluster, with the computer of its administrator.
pub(crate) enum Site<'a> {
    Dev(&'a DevProcess),
    /// A cluster on a server. The only node is named `one`.
    Server(&'a Servers),
}

impl Site<'_> {
    /// Runs a command line with only the test's own time limit, because a build downloads for minutes.
    pub(crate) async fn run(&self, line: &str) -> Result<String> {
        let output = self.shell(line)?.stdin(Stdio::null()).kill_on_drop(true).output().await?;
        Ok(PmOutput::from(output).success().with_context(|| line.to_owned())?.stdout)
    }

    fn shell(&self, line: &str) -> Result<Command> {
        let (mut shell, prelude) = match self {
            Self::Server(servers) => servers.computer().shell(),
            Self::Dev(dev) => {
                let mut shell = Command::new("bash");
                shell.env("XDG_CONFIG_HOME", dev.config_home()).env("PM", pm_program()?);
                (shell, r#"unset PM_URL PM_TOKEN PM_WORKSPACE; pm() { "$PM" "$@"; }"#)
            }
        };
        shell.args(["-euo", "pipefail", "-c", &format!("{prelude}\n{line}")]);
        shell.current_dir(self.directory());
        Ok(shell)
    }

    /// The working directory of the command lines.
    pub(crate) fn directory(&self) -> &Path {
        match self {
            Self::Dev(dev) => dev.directory(),
            Self::Server(servers) => servers.directory(),
        }
    }

    pub(super) fn router(&self) -> Result<SocketAddr> {
        match self {
            Self::Dev(dev) => dev.router(),
            Self::Server(servers) => Ok(servers.port(1, 80)),
        }
    }

    /// The address at which its node reaches the test.
    pub(crate) fn own_address(&self) -> Ipv4Addr {
        match self {
            Self::Dev(_) => Ipv4Addr::LOCALHOST,
            Self::Server(servers) => servers.network.observer(),
        }
    }

    /// Lets its node reach a port of the test's loopback interface, until the result is dropped.
    pub(super) fn forward(&self, address: &str) -> Result<Option<tokio::process::Child>> {
        let Self::Server(_) = self else {
            return Ok(None);
        };
        let line = format!(r#"exec ssh -F "$PM_SSH_CONFIG" -N -R {address}:{address} one"#);
        Ok(Some(self.shell(&line)?.stdin(Stdio::null()).kill_on_drop(true).spawn()?))
    }
}
