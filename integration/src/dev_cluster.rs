//! Runs `scripts/dev-cluster`: several agents on this machine, which need no root.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;
use tempfile::TempDir;
use testing::PortRange;

use crate::dev_process::send;
use crate::pm::{PmOutput, ending_with_test, pm_program};
use crate::waiting::eventually;

/// The first router's position in the range of ports, after those of the APIs.
const ROUTER_OFFSET: u16 = 40;

/// The running script, with its files and ports.
#[derive(Debug)]
pub struct DevCluster {
    directory: TempDir,
    ports: PortRange,
    child: Child,
}

impl DevCluster {
    /// Runs the script's command line, and waits until the cluster runs.
    ///
    /// # Errors
    /// If it does not start; the error contains its output.
    pub async fn start(line: &str) -> Result<Self> {
        let directory = tempfile::tempdir().context("making a directory for a cluster")?;
        let ports = PortRange::take()?;
        let first_port = *ports.ports().start();
        let output = File::create(directory.path().join("output"))?;

        let child = ending_with_test()
            .args(line.split_whitespace())
            .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
            .env("PM_PROGRAM", pm_program()?)
            .env("PM_CLUSTER_DIR", directory.path().join("cluster"))
            .env("PM_CLUSTER_PORT", first_port.to_string())
            .env("PM_CLUSTER_ROUTER_PORT", (first_port + ROUTER_OFFSET).to_string())
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .context("starting the script")?;
        let cluster = Self { directory, ports, child };

        eventually("the cluster runs", async || cluster.output().contains("The cluster runs").then_some(()))
            .await
            .with_context(|| cluster.output())?;
        Ok(cluster)
    }

    /// The directory with the test's files.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The script's output so far.
    pub fn output(&self) -> String {
        // The output only serves to wait and to explain failures, so an unreadable file counts as empty.
        fs::read_to_string(self.directory().join("output")).unwrap_or_default()
    }

    /// The address of a router; the first has the number 1.
    pub fn router(&self, number: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports.ports().start() + ROUTER_OFFSET + number - 1).into()
    }

    /// Runs a `pm` command as the administrator.
    ///
    /// # Errors
    /// If it cannot be run.
    pub async fn pm(&self, arguments: &[&str]) -> Result<PmOutput> {
        PmOutput::of(&self.directory().join("cluster/config"), arguments).await
    }

    /// Kills the agent with this name, but not its applications.
    ///
    /// # Errors
    /// If it is not running.
    pub fn kill(&self, name: &str) -> Result<()> {
        let lock = fs::read_to_string(self.directory().join(format!("cluster/{name}/lock")))?;
        send(lock.trim().parse()?, Signal::SIGKILL)
    }

    /// Sends a signal, waits for the script to exit, and returns its exit code.
    ///
    /// # Errors
    /// If it cannot be signaled.
    pub fn end_by(&mut self, signal: Signal) -> Result<Option<i32>> {
        if self.child.try_wait()?.is_none() {
            send(self.child.id(), signal)?;
        }
        Ok(self.child.wait()?.code())
    }
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        if let Err(error) = self.end_by(Signal::SIGTERM) {
            tracing::warn!(%error, "a cluster may be left running");
        }
    }
}
