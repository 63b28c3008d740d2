//! Starts, kills and pauses agents, and simulates power failures.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;

use super::NamespaceCluster;
use crate::preloaded::Fault;
use crate::waiting::eventually;

impl NamespaceCluster {
    /// Starts the agent of a machine that has joined or creates the cluster.
    ///
    /// # Errors
    /// If the agent is already running, or cannot be executed.
    pub fn start_agent(&mut self, machine: u8) -> Result<()> {
        let api = self.api(machine);
        let target = self.machines.get_mut(&machine).with_context(|| format!("there is a machine {machine}"))?;
        target.start(&self.network, api, None)
    }

    /// Makes an agent report a shortage of processor time or memory, from its next start on.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn show_shortages_to(&mut self, machine: u8) -> Result<()> {
        self.machine_mut(machine)?.sees_shortages = true;
        Ok(())
    }

    /// Restarts an agent with other intervals, such as `archive=15000`.
    ///
    /// # Errors
    /// If it is not running, or does not start.
    pub fn restart_with_intervals(&mut self, machine: u8, intervals: &'static str) -> Result<()> {
        self.kill_agent(machine)?;
        self.machine_mut(machine)?.intervals = intervals;
        self.start_agent(machine)
    }

    /// Kills an agent (SIGKILL), but not the applications.
    ///
    /// # Errors
    /// If it is not running.
    pub fn kill_agent(&mut self, machine: u8) -> Result<()> {
        self.signal_agent(machine, Signal::SIGKILL)?;
        self.machine_mut(machine)?.reap()
    }

    /// Kills several agents at once.
    ///
    /// # Errors
    /// If an agent is not running.
    pub fn kill_agents(&mut self, machines: &[u8]) -> Result<()> {
        for machine in machines {
            self.signal_agent(*machine, Signal::SIGKILL)?;
        }
        for machine in machines {
            self.machine_mut(*machine)?.reap()?;
        }
        Ok(())
    }

    /// Stops an agent gracefully (SIGTERM).
    ///
    /// # Errors
    /// If it is not running, or does not exit.
    pub async fn end_agent(&mut self, machine: u8) -> Result<()> {
        self.signal_agent(machine, Signal::SIGTERM)?;
        self.agent_ends(machine).await
    }

    /// Stops an agent as systemd does when the machine shuts down. Its next start is in a new boot.
    ///
    /// # Errors
    /// If it is not running, or does not exit.
    pub async fn shut_down(&mut self, machine: u8) -> Result<()> {
        let systemctl = self.data(machine).with_file_name("systemctl");
        fs::write(&systemctl, "#!/bin/sh\necho stopping\nexit 1\n")
            .and_then(|()| fs::set_permissions(&systemctl, Permissions::from_mode(0o755)))
            .context("writing a systemctl")?;

        self.end_agent(machine).await?;
        fs::remove_file(systemctl).context("removing a systemctl")?;
        self.machine_mut(machine)?.boot()
    }

    /// Waits until an agent has ended.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn agent_ends(&mut self, machine: u8) -> Result<()> {
        let target = std::cell::RefCell::new(self.machine_mut(machine)?);
        eventually("the agent ends", || async {
            let is_running = target.borrow_mut().is_running().ok()?;
            (!is_running).then_some(())
        })
        .await?;
        target.borrow_mut().reap()
    }

    /// Sends a signal to an agent only: SIGSTOP and SIGCONT pause and resume it.
    ///
    /// # Errors
    /// If it is not running.
    pub fn signal_agent(&mut self, machine: u8, signal: Signal) -> Result<()> {
        let target = self.machine_mut(machine)?;
        ensure!(target.is_running()?, "the agent of machine {machine} ended");
        target.signal(signal)
    }

    /// The process ID of an agent.
    ///
    /// # Errors
    /// When it has not been started.
    pub fn agent_pid(&self, machine: u8) -> Result<u32> {
        self.machine(machine)?.pid()
    }

    /// Cuts the power of these machines at once: agents, shims and applications are killed.
    ///
    /// # Errors
    /// If a process does not exit.
    pub fn cut_power(&mut self, machines: &[u8]) -> Result<()> {
        self.network.cut_power(machines)?;
        for machine in machines {
            let target = self.machine_mut(*machine)?;
            target.reap()?;
            target.boot()?;
        }
        Ok(())
    }

    /// Restores the power: the agent starts, as its service would start it.
    ///
    /// # Errors
    /// When it cannot be executed.
    pub fn restore_power(&mut self, machine: u8) -> Result<()> {
        self.start_agent(machine)
    }

    /// Like [`start`](Self::start), with machines whose clocks can be set at any time.
    ///
    /// # Errors
    /// As [`start`](Self::start), and when there is no C compiler.
    pub async fn start_with_clocks(roles: &[&str]) -> Result<Self> {
        Self::start_with_clocks_and_spares(roles, 0).await
    }

    /// Like [`start_with_clocks`](Self::start_with_clocks), with room for this many machines that [`join`](Self::join)
    /// later, whose clocks are right.
    ///
    /// # Errors
    /// As [`start_with_clocks`](Self::start_with_clocks).
    pub async fn start_with_clocks_and_spares(roles: &[&str], spares: u8) -> Result<Self> {
        Self::launch(roles, spares, super::Hardware::Clock).await
    }

    /// Sets a machine's clock this many seconds ahead of the real time.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn set_clock(&mut self, machine: u8, seconds_ahead: i64) -> Result<()> {
        self.machine_mut(machine)?.set_fault(Fault::Clock, seconds_ahead)
    }

    /// Delays each `fsync` of a machine that was started [with a clock](Self::start_with_clocks).
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn slow_down_flushes(&mut self, machine: u8, seconds: i64) -> Result<()> {
        self.machine_mut(machine)?.set_fault(Fault::Flush, seconds)
    }

    /// Fails if an agent has exited unexpectedly.
    ///
    /// # Errors
    /// Names the machine whose agent has exited.
    pub fn all_agents_run(&mut self) -> Result<()> {
        let machines: Vec<u8> = self.machines().collect();
        self.all_agents_run_of(&machines)
    }

    /// Like [`all_agents_run`](Self::all_agents_run), for some machines.
    ///
    /// # Errors
    /// Names the machine.
    pub fn all_agents_run_of(&mut self, machines: &[u8]) -> Result<()> {
        for machine in machines {
            let is_running = self.machine_mut(*machine)?.is_running()?;
            ensure!(is_running, "the agent of machine {machine} ended");
        }
        Ok(())
    }

    /// Pauses every process of a machine, like a suspended virtual machine.
    ///
    /// # Errors
    /// If the machine does not exist.
    pub fn pause_machine(&self, machine: u8) -> Result<()> {
        for process in self.network.processes(machine)? {
            process.pause();
        }
        Ok(())
    }

    /// Resumes every process of a machine.
    ///
    /// # Errors
    /// If the machine does not exist.
    pub fn resume_machine(&self, machine: u8) -> Result<()> {
        for process in self.network.processes(machine)? {
            process.resume();
        }
        Ok(())
    }
}
