//! Control groups that take processor time or memory away from a whole machine. Its agent can see their limits.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use integration::lasts;

const CONTROLLERS: [&str; 3] = ["cpu", "cpuacct", "memory"];
/// The time over which the usual need for processor time is measured.
const MEASUREMENT: Duration = Duration::from_secs(5);
/// The default period of a quota.
const PERIOD: Duration = Duration::from_millis(100);
/// A starved machine gets this part of the processor time that it needs.
const STARVED_SHARE: u32 = 4;
/// The step in which the limit for memory is lowered.
const MEMORY_STEP_BYTES: u64 = 4 << 20;
/// The score for running out of memory that databases get: between the agent's and that of applications.
const DATABASE_SCORE: &str = "400";

/// The groups of one machine, in the order of [`CONTROLLERS`].
pub(super) struct Limits([PathBuf; 3]);

impl Limits {
    pub(super) fn new(machine: u8) -> Result<Self> {
        let name = format!("pm-test-{}-{machine}", std::process::id());
        let mut groups = CONTROLLERS.map(|controller| Path::new("/sys/fs/cgroup").join(controller));
        for (group, controller) in groups.iter_mut().zip(CONTROLLERS) {
            group.extend([own_group(controller)?, name.clone()]);
            fs::create_dir(group)?;
        }
        Ok(Self(groups))
    }

    /// Calls `start` inside the groups, so that the processes that it starts belong to them.
    pub(super) fn contain(&self, start: impl FnOnce() -> Result<()>) -> Result<()> {
        self.0.iter().try_for_each(|group| fs::write(group.join("cgroup.procs"), "0"))?;
        let started = start();
        self.0.iter().try_for_each(|group| fs::write(group.with_file_name("cgroup.procs"), "0"))?;
        started
    }

    pub(super) async fn starve_processors(&self) -> Result<()> {
        let [cpu, accounting, _] = &self.0;
        let used = || read_number(&accounting.join("cpuacct.usage")).map(Duration::from_nanos);
        let before = used()?;
        lasts(MEASUREMENT).await;
        let needed_cores = used()?.saturating_sub(before).div_duration_f64(MEASUREMENT);

        // The kernel accepts no quota below a millisecond.
        let quota = (PERIOD.mul_f64(needed_cores) / STARVED_SHARE).max(Duration::from_millis(1));
        println!("a machine needs {needed_cores:.2} cores, and gets {quota:?} in {PERIOD:?}");
        Ok(fs::write(cpu.join("cpu.cfs_quota_us"), quota.as_micros().to_string())?)
    }

    /// Makes the kernel kill databases before the agent. systemd's unit does that with a negative score for the agent,
    /// which containers refuse.
    fn protect_agent(&self) -> Result<()> {
        let [.., memory] = &self.0;
        let lists =
            Command::new("find").arg(memory).args(["-name", "cgroup.procs", "-exec", "cat", "{}", "+"]).output()?;
        for pid in String::from_utf8(lists.stdout)?.lines() {
            let process = Path::new("/proc").join(pid);
            if fs::read_to_string(process.join("comm")).is_ok_and(|name| name.starts_with("postgres")) {
                // The process may have ended.
                fs::write(process.join("oom_score_adj"), DATABASE_SCORE).ok();
            }
        }
        Ok(())
    }

    /// Lowers the limit until the kernel finds nothing more to reclaim.
    pub(super) fn starve_memory(&self) -> Result<()> {
        let [.., memory] = &self.0;
        self.protect_agent()?;
        let usage = read_number(&memory.join("memory.usage_in_bytes"))?;

        let mut limit = usage;
        while fs::write(memory.join("memory.limit_in_bytes"), (limit - MEMORY_STEP_BYTES).to_string()).is_ok() {
            limit -= MEMORY_STEP_BYTES;
        }
        println!("a machine uses {} MiB, and gets {} MiB", usage >> 20, limit >> 20);
        Ok(())
    }

    pub(super) fn lift(&self) -> Result<()> {
        let [cpu, _, memory] = &self.0;
        fs::write(cpu.join("cpu.cfs_quota_us"), "-1")?;
        Ok(fs::write(memory.join("memory.limit_in_bytes"), "-1")?)
    }
}

impl Drop for Limits {
    fn drop(&mut self) {
        // An empty group that stays behind does no harm.
        Command::new("find").args(&self.0).args(["-type", "d", "-delete"]).output().ok();
    }
}

fn own_group(controller: &str) -> Result<String> {
    let memberships = fs::read_to_string("/proc/self/cgroup")?;
    let group = memberships.lines().find_map(|line| {
        let (controllers, group) = line.split_once(":/")?;
        controllers.split([':', ',']).any(|listed| listed == controller).then_some(group)
    });
    Ok(group.with_context(|| format!("this process has a group for `{controller}`"))?.to_owned())
}

fn read_number(path: &Path) -> Result<u64> {
    Ok(fs::read_to_string(path)?.trim().parse()?)
}
