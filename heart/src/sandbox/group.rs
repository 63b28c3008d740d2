//! Control groups, version 1 and 2: they limit and measure what the processes of a run use.
//!
//! ```text
//! <the kernel's groups>/paasmaker/<heart>/<run>               instances
//! <the kernel's groups>/paasmaker-background/<heart>/<run>    builds and commands
//! ```
//! Each heart has a directory there ([`Groups`]), and each run has a [`Group`] in it, which its shim creates and
//! removes. If a shim was killed, the heart removes the group.

mod memory;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use common::application::Limits;
use nix::mount::{MsFlags, mount};
use serde::{Deserialize, Serialize};

use super::priority::{Priority, enabled_controllers};
use crate::machine::control_groups::{ACCOUNTING_CONTROLLER, CONTROLLERS, field, read_u64, used_memory};

/// The period over which a share of the processors is measured, in microseconds.
const CPU_PERIOD: u64 = 100_000;
/// The largest distance of a group from its memory limit when the kernel refuses it more: one huge page.
const ALLOCATION_MAX: u64 = 2 << 20;
/// How long a new group may be empty before its first process starts.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait until a group is empty after its processes were killed. On a busy machine, this takes most of a
/// second, because the kernel first removes their sandboxes.
const EMPTY_TIMEOUT: Duration = Duration::from_secs(10);

/// The heart's directories for each priority, by controller; version 2 has a single entry with an empty name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Groups {
    serving: BTreeMap<String, PathBuf>,
    background: BTreeMap<String, PathBuf>,
}

/// The group of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// By controller; version 2 has a single entry with an empty name.
    places: BTreeMap<String, PathBuf>,
}

/// How often limits stopped the processes of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitEvents {
    /// Processes that were killed because the run exceeded its memory limit.
    #[serde(default)]
    pub memory: u64,
    /// Processes that were killed because the machine ran out of memory.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub machine_memory: u64,
    /// Processes and threads that could not start because the run had too many.
    #[serde(default)]
    pub pids: u64,
}

impl Groups {
    /// Creates the directories for the heart whose data directory is `heart`. An error is a sentence for people.
    pub(crate) fn prepare(heart: &Path) -> Result<Self, String> {
        let heart = fs::metadata(heart).map_err(|error| error.to_string())?;
        let name = format!("{}-{}", heart.dev(), heart.ino());
        Ok(Self { serving: Priority::Serving.prepare(&name)?, background: Priority::Background.prepare(&name)? })
    }

    /// The version of control groups.
    pub(crate) fn version(&self) -> u32 {
        version(&self.serving)
    }

    /// The controllers that the kernel does not offer, so that their limits are not enforced.
    pub(crate) fn missing_controllers(&self) -> Vec<&'static str> {
        let enabled = self.serving.get("").map(|path| enabled_controllers(path));
        let is_available = |controller: &str| match &enabled {
            Some(enabled) => enabled.iter().any(|name| name == controller),
            None => self.serving.contains_key(controller),
        };
        CONTROLLERS.into_iter().filter(|controller| !is_available(controller)).collect()
    }

    /// The group of a run.
    pub(crate) fn group(&self, priority: Priority, run: &str) -> Group {
        let paths = match priority {
            Priority::Serving => self.serving.iter(),
            Priority::Background => self.background.iter(),
        };
        Group { places: paths.map(|(controller, parent)| (controller.clone(), parent.join(run))).collect() }
    }

    /// Removes empty groups whose shims were killed.
    pub(crate) fn sweep(&self) {
        for path in self.serving.values().chain(self.background.values()) {
            for entry in fs::read_dir(path).into_iter().flatten().flatten() {
                let created = entry.metadata().and_then(|metadata| metadata.modified());
                let age = created.ok().and_then(|created| created.elapsed().ok());
                // The shim of a new group may be about to start a process there. Groups with processes cannot be
                // removed anyway.
                if age.is_some_and(|age| age > START_TIMEOUT) {
                    fs::remove_dir(entry.path()).ok();
                }
            }
        }
    }
}

const fn is_zero(count: &u64) -> bool {
    *count == 0
}

fn version(paths: &BTreeMap<String, PathBuf>) -> u32 {
    if paths.contains_key("") { 2 } else { 1 }
}

/// The processor time of a group. Its file stays open, because opening costs ten times as much as reading.
#[derive(Debug)]
pub(crate) struct ProcessorClock {
    file: File,
    is_unified: bool,
}

impl ProcessorClock {
    /// The time in microseconds; none if the group was removed.
    pub(crate) fn read(&self) -> Option<u64> {
        // The total is in the first line.
        let mut bytes = [0; 64];
        let length = self.file.read_at(&mut bytes, 0).ok()?;
        let text = str::from_utf8(bytes.get(..length)?).ok()?;
        if self.is_unified { Some(field(text, "usage_usec")) } else { Some(text.trim().parse::<u64>().ok()? / 1000) }
    }
}

impl Group {
    /// Creates the group and sets its limits.
    pub(crate) fn create(&self, limits: &Limits) -> io::Result<()> {
        for path in self.places.values() {
            match fs::create_dir(path) {
                // An earlier run with the same name has left it. With its old time, a sweep would remove it.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    File::open(path)?.set_modified(SystemTime::now())?;
                }
                created => created?,
            }
            // Programs size their heaps by the limits in there, which the umask of the service would hide.
            fs::set_permissions(path, fs::Permissions::from_mode(0o755))?;
        }

        for Setting { controller, name, value } in settings(version(&self.places), limits) {
            let Some(path) = self.path(controller) else {
                continue;
            };
            let file = path.join(name);
            // Kernels without swap accounting lack the file for the swap limit.
            if file.exists() {
                fs::write(file, value)?;
            }
        }
        Ok(())
    }

    /// The directory in which `clone3` can start a process, so that it is in the group from the beginning. Version 1
    /// does not support this.
    ///
    /// Moving an existing process takes the kernel ten milliseconds, because it waits for every processor.
    pub(crate) fn clone_target(&self) -> io::Result<Option<File>> {
        self.places.get("").map(File::open).transpose()
    }

    /// Moves the calling process into the group, unless it started there.
    pub(crate) fn join(&self) -> io::Result<()> {
        if let Some(path) = self.places.get("") {
            let members = path.join("cgroup.procs");
            return if fs::read(&members)?.is_empty() { fs::write(members, "0") } else { Ok(()) };
        }

        // The process has only this thread, and moving a thread does not wait for every processor.
        self.places.values().try_for_each(|path| fs::write(path.join("tasks"), "0"))
    }

    /// Mounts the group at `mount_point`, where its processes look for it. They see it as the root group.
    pub(crate) fn show(&self, mount_point: &Path) -> io::Result<()> {
        let bind = |path: &PathBuf, mount_point: &Path| {
            mount(Some(path), mount_point, None::<&str>, MsFlags::MS_BIND, None::<&str>)
        };
        if let Some(path) = self.places.get("") {
            return Ok(bind(path, mount_point)?);
        }

        mount(Some("tmpfs"), mount_point, Some("tmpfs"), MsFlags::empty(), Some("mode=755,size=64k"))?;
        for (controller, path) in &self.places {
            let mount_point = mount_point.join(controller);
            fs::create_dir(&mount_point)?;
            bind(path, &mount_point)?;
        }
        Ok(())
    }

    /// The bytes of memory that its processes use; none if the group is gone.
    pub(crate) fn used_memory(&self) -> Option<u64> {
        used_memory(self.path("memory")?, version(&self.places))
    }

    /// Opens the count of the processor time that the group's processes have used.
    pub(crate) fn processor_clock(&self) -> Option<ProcessorClock> {
        let is_unified = version(&self.places) == 2;
        let name = if is_unified { "cpu.stat" } else { "cpuacct.usage" };
        Some(ProcessorClock { file: File::open(self.path(ACCOUNTING_CONTROLLER)?.join(name)).ok()?, is_unified })
    }

    /// How often limits stopped the group's processes since it was created.
    pub(crate) fn refused(&self) -> LimitEvents {
        let read = |controller, name| {
            // A controller that is missing has counted nothing.
            self.path(controller).and_then(|path| fs::read_to_string(path.join(name)).ok()).unwrap_or_default()
        };

        // The kernel counts every kill, even if the group stayed below its limit.
        let (killed, has_reached_limit) = if version(&self.places) == 2 {
            let events = read("memory", "memory.events");
            (field(&events, "oom_kill"), field(&events, "oom") > 0)
        } else {
            // Version 1 has no such event, and newer kernels leave `failcnt` at zero.
            let was_full = |prefix: &str| {
                let bytes = |name| read_u64(&self.path("memory")?.join(format!("{prefix}.{name}")));
                let peak = bytes("max_usage_in_bytes").zip(bytes("limit_in_bytes"));
                peak.is_some_and(|(peak, limit)| peak.saturating_add(ALLOCATION_MAX) >= limit)
            };
            (field(&read("memory", "memory.oom_control"), "oom_kill"), was_full("memory") || was_full("memory.memsw"))
        };

        let memory = if has_reached_limit { killed } else { 0 };
        LimitEvents { memory, machine_memory: killed - memory, pids: field(&read("pids", "pids.events"), "max") }
    }

    /// Removes the group after its processes have ended, which the kernel may notice a moment later.
    pub(crate) fn remove(&self) -> io::Result<()> {
        let deadline = Instant::now() + EMPTY_TIMEOUT;
        for path in self.places.values() {
            loop {
                match fs::remove_dir(path) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                    Err(error) if error.kind() == io::ErrorKind::ResourceBusy && Instant::now() < deadline => {
                        crate::machine::processes::sleep();
                    }
                    removed => {
                        removed?;
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    fn path(&self, controller: &str) -> Option<&PathBuf> {
        self.places.get("").or_else(|| self.places.get(controller))
    }
}

/// A value to write to a file of a controller.
struct Setting {
    controller: &'static str,
    /// The name of the file.
    name: &'static str,
    value: String,
}

/// The files to write for these limits.
fn settings(version: u32, limits: &Limits) -> Vec<Setting> {
    let mut settings = Vec::new();
    let mut set = |controller, name, value| settings.push(Setting { controller, name, value });
    let quota = |milli: u32| u64::from(milli) * CPU_PERIOD / 1000;
    let Limits {
        memory,
        cpu_milli,
        pids,
        // The disk is limited by quotas, not by control groups.
        disk: _,
    } = *limits;

    if version == 2 {
        if let Some(bytes) = memory {
            set("memory", "memory.max", bytes.to_string());
            set("memory", "memory.swap.max", "0".to_owned());
        }
        if let Some(milli) = cpu_milli {
            set("cpu", "cpu.max", format!("{} {CPU_PERIOD}", quota(milli)));
        }
    } else {
        if let Some(bytes) = memory {
            set("memory", "memory.limit_in_bytes", bytes.to_string());
            set("memory", "memory.memsw.limit_in_bytes", bytes.to_string());
        }
        if let Some(milli) = cpu_milli {
            set("cpu", "cpu.cfs_period_us", CPU_PERIOD.to_string());
            set("cpu", "cpu.cfs_quota_us", quota(milli).to_string());
        }
    }
    if let Some(count) = pids {
        set("pids", "pids.max", count.to_string());
    }

    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leftover_group_that_is_used_again_is_not_swept() {
        let parent = tempfile::tempdir().unwrap();
        let serving = BTreeMap::from([("pids".to_owned(), parent.path().to_owned())]);
        let groups = Groups { serving, background: BTreeMap::new() };
        for run in ["4.1", "5.1"] {
            fs::create_dir(parent.path().join(run)).unwrap();
            File::open(parent.path().join(run)).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }

        groups.group(Priority::Serving, "4.1").create(&Limits::default()).unwrap();
        groups.sweep();

        assert!(parent.path().join("4.1").exists());
        assert!(!parent.path().join("5.1").exists());
    }

    #[test]
    fn limits_are_written_in_the_format_of_each_cgroup_version() {
        let limits = Limits { memory: Some(1 << 20), cpu_milli: Some(1500), pids: Some(7), disk: Some(1) };
        let settings_for = |version| {
            settings(version, &limits)
                .into_iter()
                .map(|Setting { name, value, .. }| format!("{name}={value}"))
                .collect::<Vec<_>>()
        };

        assert_eq!(settings_for(2), ["memory.max=1048576", "memory.swap.max=0", "cpu.max=150000 100000", "pids.max=7"]);
        assert_eq!(
            settings_for(1),
            [
                "memory.limit_in_bytes=1048576",
                "memory.memsw.limit_in_bytes=1048576",
                "cpu.cfs_period_us=100000",
                "cpu.cfs_quota_us=150000",
                "pids.max=7"
            ]
        );
        assert!(settings(2, &Limits::default()).is_empty());
    }
}
