//! The machine's load at this moment. The load average would lag a minute behind.

use std::num::NonZero;
use std::{fs, thread};

/// The demand for the machine's processors and disks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunQueue {
    pub(crate) processors: usize,
    /// The threads that run, or wait for a processor or a disk, including the thread that reads this.
    pub(crate) threads: usize,
}

impl RunQueue {
    /// Reads the current state. If the kernel does not tell, the machine counts as idle.
    pub(crate) fn read() -> Self {
        let statistics = fs::read_to_string("/proc/stat").unwrap_or_default();
        Self { processors: thread::available_parallelism().map_or(1, NonZero::get), threads: threads(&statistics) }
    }

    /// True if other threads are keeping all processors occupied.
    pub(crate) const fn is_busy(self) -> bool {
        self.threads > self.processors
    }
}

fn threads(statistics: &str) -> usize {
    statistics
        .lines()
        .filter_map(|line| line.strip_prefix("procs_running ").or_else(|| line.strip_prefix("procs_blocked ")))
        .filter_map(|count| count.parse::<usize>().ok())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_that_wait_for_a_disk_count_too() {
        assert_eq!(threads("processes 900\nprocs_running 3\nprocs_blocked 4\nsoftirq 1 2\n"), 7);
    }
}
