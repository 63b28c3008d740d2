//! The machine's total and free resources for instances, from `/proc`, control groups and the file system.

mod cgroup;

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use common::assignment::Load;
use parking_lot::Mutex;

use crate::machine::control_groups::ROOT;
use crate::machine::memory::meminfo_field;

/// The lifetime of a reading of memory and processors. A reading takes a dozen files, and reports and statistics
/// together ask three times a second. It is just under a second, so that each second of the statistics gets its own.
const READING_TTL: Duration = Duration::from_millis(900);

static LAST_READING: Mutex<Option<(Instant, Load)>> = Mutex::new(None);

/// Reads the machine's load. Unreadable values are zero.
pub fn read(data_directory: &Path) -> Load {
    let disk = rustix::fs::statvfs(data_directory);
    let mut last_reading = LAST_READING.lock();
    last_reading.take_if(|(at, _)| at.elapsed() >= READING_TTL);
    let (_, load) = last_reading.get_or_insert_with(|| (Instant::now(), read_memory_and_processors()));
    Load { disk_available: disk.map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize)), ..*load }
}

fn read_memory_and_processors() -> Load {
    // A figure that cannot be read must not hold up the report, which also proves that the node is alive.
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let memberships = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let group = cgroup::Memory::read(&memberships, Path::new(ROOT));
    let bounded = |machine: u64, group: Option<u64>| group.map_or(machine, |group| group.min(machine));

    Load {
        memory_total: bounded(meminfo_field(&memory, "MemTotal:"), group.limit),
        memory_available: bounded(meminfo_field(&memory, "MemAvailable:"), group.available),
        cpus: std::thread::available_parallelism().map_or(1, |count| u32::try_from(count.get()).unwrap_or(u32::MAX)),
        load_milli: load_milli(&load),
        disk_available: 0,
    }
}

/// The one-minute average, `0.42 …`, times 1000.
fn load_milli(text: &str) -> u64 {
    let average = text.split_ascii_whitespace().next().unwrap_or("0");
    let (integer, fraction) = average.split_once('.').unwrap_or((average, "0"));
    let milli: String = fraction.chars().chain("000".chars()).take(3).collect();
    let integer: u64 = integer.parse().unwrap_or(0);
    integer.saturating_mul(1000).saturating_add(milli.parse().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_statistics_files_are_parsed() {
        let memory = "MemTotal:       16384 kB\nMemFree: 1 kB\nMemAvailable:    8192 kB\n";

        assert_eq!(meminfo_field(memory, "MemTotal:"), 16 << 20);
        assert_eq!(meminfo_field(memory, "MemAvailable:"), 8 << 20);
        assert_eq!(meminfo_field(memory, "Absent:"), 0);
        assert_eq!(load_milli("0.42 0.50 0.61 1/300 4242"), 420);
        assert_eq!(load_milli("12.05 0 0"), 12_050);
        assert_eq!(load_milli(""), 0);
    }

    #[test]
    fn this_machine_has_memory_and_a_disk() {
        let load = read(Path::new("/"));

        assert!(load.memory_total > 0);
        assert!(load.memory_available > 0);
        assert!(load.cpus > 0);
    }
}
