//! Simulates the disks of pacemakers, which can fail, stall, fill up, and lose unflushed data in a power failure.

use std::path::PathBuf;

use anyhow::Result;
use testing::{need, require};

use super::NamespaceCluster;
use crate::network::{Disk, Stall};

impl NamespaceCluster {
    /// Like [`start`](Self::start), with a disk of this many mebibytes for each pacemaker.
    ///
    /// # Errors
    /// As [`start`](Self::start), and when a tool refuses.
    pub async fn start_on_disks(roles: &[&str], mebibytes: u64) -> Result<Self> {
        require(&[need::ROOT, need::EXT4, need::LOOP_DEVICES]);
        let mut cluster = Self::start(roles).await?;
        for machine in cluster.with_role("pacemaker") {
            cluster.end_agent(machine).await?;
            cluster.machine_mut(machine)?.put_on_disk(mebibytes)?;
            cluster.start_agent(machine)?;
            cluster.wait_all_joined().await?;
        }
        Ok(cluster)
    }

    /// The disk of a machine, and the process ID of its agent.
    fn disk(&self, machine: u8) -> Result<(&Disk, u32)> {
        let machine = self.machine(machine)?;
        Ok((machine.disk()?, machine.pid()?))
    }

    /// The path of a file on a machine's disk while its agent is running.
    ///
    /// # Errors
    /// When it has no disk.
    pub fn on_disk(&self, machine: u8, name: &str) -> Result<PathBuf> {
        let (disk, process) = self.disk(machine)?;
        Ok(disk.seen_by(process).join(name))
    }

    /// Cuts the power of these machines. Data that was not flushed to their disks is lost.
    ///
    /// # Errors
    /// If a tool fails, or a process does not exit.
    pub async fn lose_power(&mut self, machines: &[u8]) -> Result<()> {
        // Pause all processes, so that none acts between the failure of the disk and its own end.
        for machine in machines {
            self.pause_machine(*machine)?;
        }
        for machine in machines {
            self.fail_disk(*machine)?;
        }

        self.cut_power(machines)?;
        for machine in machines {
            self.wait_disk_released(*machine).await?;
        }
        Ok(())
    }

    /// Makes a machine's disk fail: unflushed data is lost, and all writes fail.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn fail_disk(&self, machine: u8) -> Result<()> {
        let (disk, process) = self.disk(machine)?;
        disk.shut_down(process)
    }

    /// Waits until no process uses the machine's disk, so that it is mounted again at the next start.
    ///
    /// # Errors
    /// If the disk is still in use at the timeout.
    pub async fn wait_disk_released(&self, machine: u8) -> Result<()> {
        self.machine(machine)?.disk()?.wait_released().await
    }

    /// Blocks all writes to a machine's disk until the result is dropped.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn stall_disk(&self, machine: u8) -> Result<Stall> {
        let (disk, process) = self.disk(machine)?;
        disk.stall(process)
    }

    /// Delays all writes to a machine's disk by half a second until the result is dropped.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn slow_disk(&self, machine: u8) -> Result<Stall> {
        let (disk, process) = self.disk(machine)?;
        disk.slow_down(process)
    }

    /// Fills a machine's disk until at most this many mebibytes are free.
    ///
    /// # Errors
    /// When it has no disk.
    pub fn fill_disk(&self, machine: u8, free_mebibytes: u64) -> Result<()> {
        let (disk, process) = self.disk(machine)?;
        disk.fill(process, free_mebibytes)
    }

    /// Frees the space on a disk that was filled, even if the agent has exited.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn empty_disk(&mut self, machine: u8) -> Result<()> {
        let target = self.machine_mut(machine)?;
        let process = target.is_running()?.then(|| target.pid()).transpose()?;
        target.disk()?.empty(process)
    }
}
