//! The memory of control groups: the limit for all runs together, and what each run holds.

use std::path::PathBuf;
use std::{fs, io};

use rustix::process::{Pid, Signal, kill_process};

use super::{Group, Groups, version};
use crate::machine::control_groups::{field, read_u64};
use crate::machine::memory::{budget, limit_file};

/// The most memory of the kernel that is counted for a process: its stack, page tables and mappings. Version 1 reports
/// that only together with the caches of directories.
const PROCESS_BYTES_MAX: u64 = 1 << 20;

/// The memory of all runs together, in bytes.
#[derive(Debug)]
pub(crate) struct MemoryUse {
    /// The memory that the runs may use.
    pub(crate) limit: u64,
    /// The memory that the runs hold: see [`Group::pinned_memory`].
    pub(crate) pinned: u64,
}

impl Groups {
    /// The groups above all instances, and above all builds and commands.
    fn parents(&self) -> [Group; 2] {
        [&self.serving, &self.background].map(|places| Group { places: places.clone() })
    }

    /// Limits both groups to less than the machine has. The agent watches their sum (`instances::memory`).
    pub(crate) fn limit_memory(&self) -> io::Result<()> {
        for group in self.parents() {
            if let Some((file, path)) = group.limit_file().zip(group.path("memory")) {
                fs::write(file, budget(path, self.version()).to_string())?;
            }
        }
        Ok(())
    }

    /// The memory that all runs may use, and what they hold; none without the memory controller.
    pub(crate) fn memory(&self) -> Option<MemoryUse> {
        let [serving, background] = self.parents();
        let limit = read_u64(&serving.limit_file()?)?;
        Some(MemoryUse { limit, pinned: serving.pinned_memory() + background.pinned_memory() })
    }
}

impl Group {
    fn limit_file(&self) -> Option<PathBuf> {
        let file = self.path("memory")?.join(limit_file(version(&self.places)));
        file.exists().then_some(file)
    }

    /// The memory that only the end of the group's processes frees. Cached files do not count.
    pub(crate) fn pinned_memory(&self) -> u64 {
        let Some(path) = self.path("memory") else {
            return 0;
        };

        // A group that has just been removed uses nothing.
        let statistics = fs::read_to_string(path.join("memory.stat")).unwrap_or_default();
        let sum = |names: &[&str]| names.iter().map(|name| field(&statistics, name)).sum::<u64>();
        if version(&self.places) == 2 {
            return sum(&["anon", "shmem", "kernel_stack", "pagetables", "slab_unreclaimable", "sock"]);
        }

        let usage = read_u64(&path.join("memory.usage_in_bytes")).unwrap_or(0);
        let kernel_bytes = usage.saturating_sub(sum(&["total_rss", "total_cache"]));
        let processes = self.path("pids").and_then(|path| read_u64(&path.join("pids.current")));
        sum(&["total_rss", "total_shmem"]) + kernel_bytes.min(processes.unwrap_or(0) * PROCESS_BYTES_MAX)
    }

    /// The swap space that the group's processes use.
    pub(crate) fn swapped_memory(&self) -> u64 {
        let Some(path) = self.path("memory") else {
            return 0;
        };
        // A group that has just been removed uses nothing.
        let of_version_1 = || field(&fs::read_to_string(path.join("memory.stat")).unwrap_or_default(), "total_swap");
        read_u64(&path.join("memory.swap.current")).unwrap_or_else(of_version_1)
    }

    /// Signals the group's processes. After SIGKILL, new processes end with the main process, which is among them.
    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        let path = self.path("memory").ok_or(io::ErrorKind::NotFound)?;
        let members = fs::read_to_string(path.join("cgroup.procs"))?;
        for pid in members.lines().filter_map(|line| Pid::from_raw(line.parse().ok()?)) {
            // The process may have ended meanwhile.
            kill_process(pid, signal).ok();
        }
        Ok(())
    }
}
