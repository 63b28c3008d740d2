//! The machine's resources, and how much of them is free.

use std::fs;
use std::path::{Path, PathBuf};

use common::statistics::{Machine as Used, Record};
use common::time::Span;

/// The unit in which the kernel reports processor time to programs: a hundredth of a second.
const TICK_MS: u64 = 10;

/// Measures the machine's use periodically.
#[derive(Debug)]
pub(super) struct Machine {
    data: PathBuf,
    /// The used processor time at the last measurement.
    previous_busy_ms: Option<u64>,
}

/// The processors according to `/proc/stat`.
#[derive(Debug, PartialEq, Eq)]
struct Processors {
    /// Their busy time in milliseconds.
    busy_ms: u64,
    count: u64,
}

impl Machine {
    pub(super) fn new(data: &Path) -> Self {
        Self { data: data.to_owned(), previous_busy_ms: None }
    }

    /// The use in the time that has `elapsed`; `None` for the first call.
    pub(super) fn sample(&mut self, elapsed: Span) -> Option<Used> {
        let busy_ms = processors().busy_ms;
        let previous_busy_ms = self.previous_busy_ms.replace(busy_ms)?;
        let load = heart::machine_load(&self.data);
        Some(Used {
            measured_time: elapsed,
            cpu_ms: busy_ms.saturating_sub(previous_busy_ms),
            memory: load.memory_total.saturating_sub(load.memory_available),
            disk_free: load.disk_available,
        })
    }
}

/// The machine's resources, without any steps.
pub(super) fn sizes(data: &Path) -> Record {
    let disk = rustix::fs::statvfs(data);
    Record {
        cores_milli: processors().count.saturating_mul(1000),
        memory_size: heart::machine_load(data).memory_total,
        disk_size: disk.map_or(0, |disk| disk.f_blocks.saturating_mul(disk.f_frsize)),
        ..Record::default()
    }
}

fn processors() -> Processors {
    // Without the file, there are no processors to report.
    Processors::read(&fs::read_to_string("/proc/stat").unwrap_or_default())
}

impl Processors {
    /// The first line contains totals: `cpu user nice system idle iowait irq softirq steal guest guest_nice`. The time
    /// of guests is already part of the user time.
    fn read(stat: &str) -> Self {
        // The positions of `idle` and `iowait`.
        let is_idle = |index: usize| index == 3 || index == 4;
        let mut lines = stat.lines().take_while(|line| line.starts_with("cpu"));
        let totals = lines.next().unwrap_or_default();
        let ticks: u64 = totals
            .split_ascii_whitespace()
            .skip(1)
            .take(7)
            .enumerate()
            .filter(|(index, _)| !is_idle(*index))
            .filter_map(|(_, time)| time.parse::<u64>().ok())
            .sum();

        Self { busy_ms: ticks.saturating_mul(TICK_MS), count: u64::try_from(lines.count()).unwrap_or(0) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_and_iowait_time_do_not_count_as_busy() {
        let stat = "cpu  10 1 5 1000 500 2 3 70 4 0\ncpu0 1 2 3\ncpu1 1 2 3\nintr 5\n";

        let expected = Processors { busy_ms: 210, count: 2 };
        assert_eq!(Processors::read(stat), expected);
        assert_eq!(Processors::read("").count, 0);
    }

    #[test]
    fn cpu_memory_and_disk_of_this_machine_are_measured() {
        let mut machine = Machine::new(Path::new("/"));
        assert_eq!(machine.sample(Span(0)), None);
        let used = machine.sample(Span::seconds(1)).unwrap();
        let sizes = sizes(Path::new("/"));

        assert!(sizes.cores_milli >= 1000);
        assert!(0 < used.memory && used.memory < sizes.memory_size);
        assert!(used.disk_free <= sizes.disk_size);
    }
}
