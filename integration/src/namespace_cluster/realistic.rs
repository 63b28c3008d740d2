//! Machines as administrators have them: all data on one disk, the agent as a service, and their own `pm`.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use tempfile::TempDir;
use testing::{need, require};
use tokio::process::Command;

use super::NamespaceCluster;
use super::machine::{self, Machine};
use crate::pm::{PmOutput, pm_program};
use crate::waiting::default_timeout;

/// The start of the lines in which a machine's service reports that the agent has exited unexpectedly.
const CRASH_PREFIX: &str = "service: ";

impl NamespaceCluster {
    /// Like [`start_with_spares`](Self::start_with_spares), with machines whose data directory is a disk of this many
    /// mebibytes, whose clock can be set, and whose agent is restarted whenever it exits.
    ///
    /// # Errors
    /// As [`start_with_spares`](Self::start_with_spares), and when a tool refuses.
    pub async fn start_realistic(roles: &[&str], spares: u8, mebibytes: u64) -> Result<Self> {
        require(&[need::ROOT, need::EXT4, need::LOOP_DEVICES]);
        Self::launch(roles, spares, super::Hardware::Realistic { mebibytes }).await
    }

    /// Ends a test whose files are still needed, and returns their directory.
    pub fn keep(mut self) -> PathBuf {
        self.keep_logs();
        self.has_passed = true;
        self.directory.take().map(TempDir::keep).unwrap_or_default()
    }

    /// Copies the logs from the disks, which are not accessible once the machines are off.
    pub(super) fn keep_logs(&self) {
        for machine in self.machines() {
            let log = self.agent_data_dir(machine).join("pm.log");
            if let Err(error) = std::fs::copy(log, machine::log(self.directory(), machine)) {
                tracing::warn!(%error, machine, "the log of a machine stays on its disk");
            }
        }
    }

    /// The configuration directory of the administrator's `pm`.
    pub fn logins(&self) -> PathBuf {
        self.directory().join("config")
    }

    /// The roles of a machine, as text for the command line.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn roles(&self, machine: u8) -> Result<String> {
        Ok(self.machine(machine)?.roles().to_owned())
    }

    /// Runs a command on a machine. `pm` is the machine's own, and finds its data directory.
    ///
    /// # Errors
    /// If the command cannot be run, or does not exit before the timeout.
    pub async fn run_on(&self, machine: u8, program: &str, arguments: &[&str]) -> Result<PmOutput> {
        let mut command = Command::from(self.machine(machine)?.user_command(&self.network, program));
        command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);

        let describe = || format!("{program} {} on machine {machine}", arguments.join(" "));
        let output = tokio::time::timeout(default_timeout(), command.output())
            .await
            .with_context(describe)?
            .with_context(describe)?;
        Ok(PmOutput {
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }

    /// Kills only the agent (SIGKILL); its service restarts it.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn crash_agent(&self, machine: u8) -> Result<()> {
        let program = machine::program(self.directory(), machine);
        let prefix = format!("{} agent ", program.display());
        for process in self.network.processes(machine)? {
            if process.command_line().starts_with(&prefix) {
                process.kill();
            }
        }
        Ok(())
    }

    /// How often a machine's agent has exited unexpectedly.
    ///
    /// # Errors
    /// If its output cannot be read.
    pub fn crashes(&self, machine: u8) -> Result<usize> {
        let path = machine::output(self.directory(), machine);
        let output = std::fs::read_to_string(path).context("reading what an agent said")?;
        Ok(output.lines().filter(|line| line.starts_with(CRASH_PREFIX)).count())
    }

    /// Installs `pm` on a machine again, for the next start of its agent.
    ///
    /// # Errors
    /// When it cannot be copied.
    pub fn upgrade(&mut self, machine: u8) -> Result<()> {
        self.machine_mut(machine)?.install(&pm_program()?)
    }

    /// Sets `advertise` to the machine's present address, for the next start of its agent.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn update_advertise(&mut self, machine: u8) -> Result<()> {
        self.machine_mut(machine).map(Machine::configure_address)
    }

    /// Sets up a new machine with `pm` and its service, but does not start the agent.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn set_up(&mut self, machine: u8, roles: &str) -> Result<()> {
        let mut new_machine = Machine::set_up(self.directory(), machine, roles)?;
        self.hardware.install(&mut new_machine)?;
        self.machines.insert(machine, new_machine);
        Ok(())
    }

    /// Deletes a machine and all its data; [`join`](Self::join) adds a replacement.
    ///
    /// # Errors
    /// When a process does not end, or a file stays.
    pub async fn destroy(&mut self, machine: u8) -> Result<()> {
        self.network.cut_power(&[machine])?;
        let removed = self.machines.remove(&machine).with_context(|| format!("there is a machine {machine}"))?;
        self.nodes.remove(&machine);
        removed.destroy().await
    }
}
