//! Finds out whether the whole machine lacks processor time or memory.
//!
//! A busy machine is not overloaded. The limits here are those at which servers stop answering within a second, so
//! that the leader would take them for broken.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use common::assignment::{Load, Shortage};

use crate::machine::control_groups::{ROOT, field, read_u64, v1_paths, v2_path};

/// The shortest time between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(900);
/// A shortage counts once it has lasted this long. The start of a build or of many instances is over sooner.
const ONSET: Duration = Duration::from_secs(2);
/// A shortage is reported for this long after its end, because its backlog needs time too.
const AFTERMATH: Duration = Duration::from_secs(30);
/// With this many runnable threads for each processor, a thread waits nine tenths of its time.
const RUNNABLE_PER_PROCESSOR_MAX: u64 = 10;
/// A control group is starved if it waits this many times as long as its quota lets it run.
const THROTTLED_PER_QUOTA_MAX: u64 = 4;
/// Memory is short if less than this percentage is available, and programs are killed, or keep being read from disk.
const AVAILABLE_PERCENT_MIN: u64 = 15;
const MAJOR_FAULTS_PER_SECOND_MAX: f64 = 100.0;

/// The recent samples of the machine.
#[derive(Debug, Default)]
pub(super) struct Shortages {
    previous: Option<Sample>,
    /// The first of the samples in a row that have shown a shortage.
    short_since: Option<Instant>,
    /// The last shortage that has counted, and when it was last seen.
    last: Option<(Shortage, Instant)>,
}

/// The kernel's counters at one moment.
#[derive(Clone, Debug)]
struct Sample {
    at: Instant,
    runnable_per_processor: u64,
    major_faults: u64,
    /// The processes that the kernel has killed to free memory.
    kills: u64,
    /// The groups above this process that have a quota.
    quotas: Vec<QuotaUsage>,
}

/// The times of a group since its creation, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct QuotaUsage {
    allowed: u64,
    throttled: u64,
}

impl Shortages {
    /// Takes a sample if one is due, and returns the shortage to report.
    pub(super) fn check(&mut self, load: &Load) -> Option<Shortage> {
        // Other tests compete for the machine, and must not change what a test's cluster does.
        if host::is_machine_shared() {
            return None;
        }

        if self.previous.as_ref().is_none_or(|previous| previous.at.elapsed() >= SAMPLE_INTERVAL) {
            let was_short = self.last.is_some();
            self.record(&Sample::read(), load);
            match self.last {
                Some((shortage, _)) if !was_short => tracing::warn!(?shortage, "this machine is overloaded"),
                None if was_short => tracing::info!("this machine is no longer overloaded"),
                Some(_) | None => {}
            }
        }
        self.last.map(|(shortage, _)| shortage)
    }

    fn record(&mut self, sample: &Sample, load: &Load) {
        let now = sample.at;
        let Some(previous) = self.previous.replace(sample.clone()) else { return };

        match sample.shortage_since(&previous, load) {
            Some(shortage) => {
                let since = *self.short_since.get_or_insert(previous.at);
                // Programs that are killed and start again make threads wait too, but the cause is still memory.
                let follows_memory = shortage == Shortage::Processor
                    && self
                        .last
                        .is_some_and(|(last, seen)| last == Shortage::Memory && now.duration_since(seen) < AFTERMATH);
                let counts = now.duration_since(since) >= ONSET || sample.kills > previous.kills;
                if counts && !follows_memory {
                    self.last = Some((shortage, now));
                }
            }
            None => self.short_since = None,
        }

        self.last.take_if(|(_, seen)| now.duration_since(*seen) > AFTERMATH);
    }
}

impl Sample {
    /// Reads the counters. Those that cannot be read are zero.
    fn read() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let memory = read("/proc/vmstat");
        let statistics = read("/proc/stat");
        // One more line has the sum. A container's own processors do not count, because it sees the machine's threads.
        let processors = statistics.lines().filter(|line| line.starts_with("cpu")).skip(1).count();

        Self {
            at: Instant::now(),
            runnable_per_processor: field(&statistics, "procs_running") / (processors as u64).max(1),
            major_faults: field(&memory, "pgmajfault"),
            kills: field(&memory, "oom_kill"),
            quotas: read_quotas(&read("/proc/self/cgroup"), Path::new(ROOT)),
        }
    }

    /// The shortage between an earlier sample and this one. Memory comes first, because its lack also costs time.
    fn shortage_since(&self, earlier: &Self, load: &Load) -> Option<Shortage> {
        let faults = u32::try_from(self.major_faults.saturating_sub(earlier.major_faults)).unwrap_or(u32::MAX);
        let fault_rate = f64::from(faults) / self.at.duration_since(earlier.at).as_secs_f64();
        let is_memory_low = load.memory_available < load.memory_total / 100 * AVAILABLE_PERCENT_MIN;
        if is_memory_low && (fault_rate >= MAJOR_FAULTS_PER_SECOND_MAX || self.kills > earlier.kills) {
            return Some(Shortage::Memory);
        }

        let is_starved = self.quotas.iter().zip(&earlier.quotas).any(|(now, before)| {
            let allowed = now.allowed.saturating_sub(before.allowed);
            allowed > 0 && now.throttled.saturating_sub(before.throttled) / THROTTLED_PER_QUOTA_MAX >= allowed
        });
        (is_starved || self.runnable_per_processor >= RUNNABLE_PER_PROCESSOR_MAX).then_some(Shortage::Processor)
    }
}

/// Reads the groups of the process whose `/proc/self/cgroup` is `memberships`.
fn read_quotas(memberships: &str, root: &Path) -> Vec<QuotaUsage> {
    let v1_group = v1_paths(memberships, root).and_then(|mut groups| groups.remove("cpu"));
    let deepest = v1_group.unwrap_or_else(|| v2_path(memberships, root));
    deepest.ancestors().take_while(|level| level.starts_with(root)).filter_map(read_quota).collect()
}

/// Reads a group of either version; none if it has no quota.
fn read_quota(group: &Path) -> Option<QuotaUsage> {
    let v2_quota = || fs::read_to_string(group.join("cpu.max")).ok()?.split(' ').next()?.parse().ok();
    let quota: u64 = read_u64(&group.join("cpu.cfs_quota_us")).or_else(v2_quota)?;

    let statistics = fs::read_to_string(group.join("cpu.stat")).ok()?;
    Some(QuotaUsage {
        allowed: field(&statistics, "nr_periods").saturating_mul(quota),
        throttled: field(&statistics, "throttled_usec").max(field(&statistics, "throttled_time") / 1_000),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const AMPLE: Load =
        Load { memory_total: 1_000, memory_available: 500, cpus: 2, load_milli: 0, disk_available: u64::MAX };

    /// The reported shortage after each sample, which are a second apart.
    fn reports(load: Load, seconds: u64, sample: impl Fn(u64, &mut Sample)) -> Vec<Option<Shortage>> {
        let start = Instant::now();
        let mut shortages = Shortages::default();
        let mut report = |second| {
            let at = start + Duration::from_secs(second);
            let mut counters = Sample { at, runnable_per_processor: 1, major_faults: 0, kills: 0, quotas: Vec::new() };
            sample(second, &mut counters);
            shortages.record(&counters, &load);
            shortages.last.map(|(shortage, _)| shortage)
        };
        (0..seconds).map(&mut report).collect()
    }

    #[test]
    fn burst_is_no_shortage_and_a_shortage_outlasts_its_cause() {
        let crowded_during = |seconds: &'static [u64]| {
            reports(AMPLE, 40, |second, sample| {
                sample.runnable_per_processor = if seconds.contains(&second) { 30 } else { 3 };
            })
        };

        assert!(crowded_during(&[1, 3, 5]).iter().all(Option::is_none));
        let reported = crowded_during(&[1, 2, 3]);
        assert_eq!([1, 2, 33, 34].map(|second| reported[second].is_some()), [false, true, true, false]);
    }

    #[test]
    fn reading_many_files_is_a_shortage_only_without_available_memory() {
        let faulting = |second, sample: &mut Sample| sample.major_faults = second * 500;

        assert_eq!(reports(AMPLE, 4, faulting)[3], None);
        assert_eq!(reports(Load { memory_available: 50, ..AMPLE }, 4, faulting)[3], Some(Shortage::Memory));
    }

    #[test]
    fn one_kill_is_a_shortage_unless_the_machine_has_memory_left() {
        let killing = |second, sample: &mut Sample| sample.kills = u64::from(second > 0);

        assert_eq!(reports(AMPLE, 2, killing)[1], None, "an instance has exceeded its own limit");
        assert_eq!(reports(Load { memory_available: 50, ..AMPLE }, 2, killing)[1], Some(Shortage::Memory));
    }

    #[test]
    fn waiting_threads_do_not_hide_a_shortage_of_memory() {
        let reported = reports(Load { memory_available: 50, ..AMPLE }, 33, |second, sample| {
            sample.kills = u64::from(second > 0);
            sample.runnable_per_processor = 30;
        });

        let expected = [Shortage::Memory, Shortage::Memory, Shortage::Processor];
        assert_eq!([1, 30, 31].map(|second| reported[second]), expected.map(Some));
    }

    #[test]
    fn group_that_mostly_waits_for_its_quota_lacks_processor_time() {
        let throttled = |factor: u64| {
            reports(AMPLE, 4, |second, sample| {
                sample.quotas = vec![QuotaUsage { allowed: second * 100_000, throttled: second * 100_000 * factor }];
            })
        };

        assert_eq!([throttled(1)[3], throttled(9)[3]], [None, Some(Shortage::Processor)]);
    }

    #[test]
    fn quotas_of_version_2_are_read() {
        let root = tempfile::tempdir().unwrap();
        for (group, limit) in [("a", "50000 100000"), ("a/b", "max 100000")] {
            let group = root.path().join(group);
            fs::create_dir(&group).unwrap();
            fs::write(group.join("cpu.max"), limit).unwrap();
            fs::write(group.join("cpu.stat"), "nr_periods 10\nnr_throttled 2\nthrottled_usec 700\n").unwrap();
        }

        assert_eq!(read_quotas("0::/a/b\n", root.path()), [QuotaUsage { allowed: 500_000, throttled: 700 }]);
    }
}
