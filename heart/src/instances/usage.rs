//! Measures what instances use: memory and processor time by control group, disk space by walking the files.
//!
//! An instance that has used no processor time has changed neither its files nor its ports, so it costs one read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::assignment::{InstanceReport, Usage};
use common::id::InstanceId;
use common::instance::{Failure, FailureCode, InstanceState};
use common::size::ByteSize;
use common::time::Span;
use futures_util::TryFutureExt as _;
use tokio::sync::watch;

use super::execute::Executor;
use super::keep;
use super::local::Event;
use super::nudges::nudge;
use super::snapshot::Snapshot;
use crate::failure::failure;
use crate::instances::snapshot::Usages;
use crate::machine::directories::{Directories, LAYER_FILES, WorkDirectory};
use crate::process::shim::{ProcessRecord, StoredSpecification};
use crate::records;
use crate::sandbox::{Files, ProcessorClock, Sandbox};

/// Short enough to show what happens during a deployment.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The disk is measured, file by file, only in every fifth round.
const POLLS_PER_MEASUREMENT: u32 = 5;

/// The memory of an idle instance is measured in one of this many rounds, because the kernel may reclaim it.
const POLLS_PER_IDLE_MEASUREMENT: u32 = 30;

/// The number of rounds over which the processor time is summed for the order of starts after a reboot: five minutes.
const POLLS_PER_ACTIVITY: u32 = 150;

/// Below this many bytes, an instance has so few files that they are measured in every round.
const SMALL_BYTES: u64 = 256 << 10;

/// A measurement that takes less than this is also repeated in every round, so that new files are reported sooner.
const QUICK_MEASUREMENT: Duration = Duration::from_millis(3);

/// The time after its start in which an instance is searched for new databases.
const DATABASE_WATCH: Duration = Duration::from_secs(30);

/// Measures what instances use.
#[derive(Debug)]
pub(crate) struct UsageMonitor {
    executor: Executor,
    snapshot: watch::Receiver<Snapshot>,
    usages: watch::Sender<Arc<Usages>>,
}

/// A run to measure.
#[derive(Debug)]
struct WatchedRun {
    pid: u32,
    /// The time of the first measurement after its start check.
    started: Option<Instant>,
    /// True if the last measurement found that a restore has replaced its kept directories.
    was_stale: bool,
    /// True if the last measurement of its files was quick.
    is_quick: bool,
    /// True if it has run since that measurement.
    may_have_written: bool,
    /// `None` if the run has no sandbox.
    sandbox: Option<Sandbox>,
    directory: WorkDirectory,
    clock: Option<ProcessorClock>,
    /// The run's processor time in microseconds, and when it was read.
    last_sample: Option<(u64, Instant)>,
    /// The run's processor time in microseconds at the beginning of the current period of activity.
    time_before_period: Option<u64>,
    usage: Usage,
}

impl UsageMonitor {
    /// Measures the instances of `snapshot`, and publishes the results.
    pub(crate) fn new(executor: Executor, snapshot: watch::Receiver<Snapshot>) -> (Self, watch::Receiver<Arc<Usages>>) {
        let (usages, receiver) = watch::channel(Arc::default());
        let monitor = Self { executor, snapshot, usages };
        (monitor, receiver)
    }

    /// Measures until the agent shuts down.
    pub(crate) async fn run(mut self) {
        let mut ticker = host::aligned_ticker(POLL_INTERVAL);
        let mut runs: BTreeMap<InstanceId, WatchedRun> = BTreeMap::new();
        let mut rounds = 0_u32;
        loop {
            let is_round = tokio::select! {
                () = self.executor.shutdown.cancelled() => return,
                _ = ticker.tick() => true,
                // An instance that has just started is measured immediately, before its deployment ends.
                Ok(()) = self.snapshot.wait_for(|snapshot| {
                    let mut running = snapshot.instances.iter().filter(|report| has_started(report));
                    running.any(|report| runs.get(&report.id).is_none_or(|run| run.started.is_none()))
                }).map_ok(drop) => false,
            };

            let reports = self.snapshot.borrow().instances.clone();
            let directories = self.executor.directories.clone();
            let round = rounds;
            rounds = rounds.wrapping_add(u32::from(is_round));
            let polled = host::spawn_blocking(move || {
                sync_runs(&mut runs, &reports, &directories);
                let mut active = Vec::new();
                for report in &reports {
                    let Some(run) = runs.get_mut(&report.id) else {
                        continue;
                    };
                    let is_new = has_started(report) && run.started.is_none();
                    if is_new {
                        run.record_start();
                    }
                    let due_round = if is_new { 0 } else { round };
                    if (is_round || is_new) && run.poll(due_round) {
                        active.push(report.id);
                    }
                }
                (runs, active)
            });

            // This fails only when the runtime is shutting down.
            let Ok((polled_runs, active)) = polled.await else {
                return;
            };
            runs = polled_runs;

            nudge(&self.executor.directories, active).await;
            self.publish(&runs);
            if is_round && round.is_multiple_of(POLLS_PER_ACTIVITY) {
                let processor_times = runs.iter_mut().filter_map(|(id, run)| Some((*id, run.end_period()?))).collect();
                self.executor.send_event(Event::ActivityMeasured { processor_times }).await;
            }

            for (id, run) in &mut runs {
                if let Some(failure) = run.quota_failure() {
                    // Reported once: the run has been told to end.
                    run.sandbox = None;
                    self.executor.send_event(Event::DiskLimitExceeded { instance: *id, failure }).await;
                }
            }
        }
    }

    /// Publishes the measurements. Only a new path with unkept files is worth a report of its own.
    fn publish(&self, runs: &BTreeMap<InstanceId, WatchedRun>) {
        let usages: Usages =
            runs.iter().filter(|(_, run)| run.sandbox.is_some()).map(|(id, run)| (*id, run.usage.clone())).collect();
        self.usages.send_if_modified(|published| {
            let count = |usage: &Usage| {
                usage.unkept.len() + usage.written.keepable.len() + usage.new_databases.len() + usage.misplaced.len()
            };
            let published_count = |id| published.get(id).map_or(0, count);
            let has_news = usages.iter().any(|(id, usage)| count(usage) > published_count(id));
            *published = Arc::new(usages);
            has_news
        });
    }
}

fn has_started(report: &InstanceReport) -> bool {
    report.state == InstanceState::Running && report.pid.is_some()
}

/// Forgets runs that have ended, and reads the specifications of new ones.
fn sync_runs(runs: &mut BTreeMap<InstanceId, WatchedRun>, reports: &[InstanceReport], directories: &Directories) {
    let running: BTreeMap<InstanceId, u32> = reports
        .iter()
        // A sleeping instance has no process, but still has its files.
        .filter(|report| report.pid.is_some() || report.state == InstanceState::Running)
        .map(|report| (report.id, report.pid.unwrap_or(0)))
        .collect();
    runs.retain(|id, run| running.get(id) == Some(&run.pid));

    for (id, pid) in running {
        runs.entry(id).or_insert_with(|| {
            let directory = directories.instance(id);
            let stored = records::read_with(&directory.run(), StoredSpecification::read);
            WatchedRun {
                pid,
                started: None,
                was_stale: false,
                is_quick: false,
                may_have_written: true,
                sandbox: stored.ok().and_then(|stored| stored.specification.sandbox),
                directory,
                clock: None,
                last_sample: None,
                time_before_period: None,
                usage: Usage::default(),
            }
        });
    }
}

impl WatchedRun {
    fn record_start(&mut self) {
        self.started = Some(Instant::now());
        if let Err(error) = keep::mark_started(&self.directory) {
            tracing::warn!(pid = self.pid, %error, "could not record the start of an instance");
        }
    }

    /// Measures what is due in a round. Returns true if the instance may have run since the last round.
    fn poll(&mut self, round: u32) -> bool {
        let measure_disk = round.is_multiple_of(POLLS_PER_MEASUREMENT);
        if measure_disk {
            self.check_kept();
        }

        let has_run = self.sample_processor();
        self.may_have_written |= has_run;
        let Some(sandbox) = &self.sandbox else {
            return has_run;
        };

        if (has_run || round.is_multiple_of(POLLS_PER_IDLE_MEASUREMENT))
            && let Some(group) = &sandbox.group
            && let Some(memory) = group.used_memory()
        {
            self.usage.memory = memory;
            self.usage.killed = group.refused().memory;
        }

        if self.may_have_written || round == 0 {
            self.measure_files(measure_disk);
        }
        has_run
    }

    /// Updates the use of the processor. Returns false only if it is known that there was none.
    fn sample_processor(&mut self) -> bool {
        let group = self.sandbox.as_ref().and_then(|sandbox| sandbox.group.as_ref());
        self.clock = self.clock.take().or_else(|| group?.processor_clock());
        let Some(total) = self.clock.as_ref().and_then(ProcessorClock::read) else {
            self.clock = None;
            return true;
        };
        let now = Instant::now();
        let Some((before, at)) = self.last_sample.replace((total, now)) else {
            return true;
        };

        let elapsed = u64::try_from((now - at).as_micros()).unwrap_or(u64::MAX);
        self.usage.cpu_milli = total.saturating_sub(before).saturating_mul(1000) / elapsed.max(1);
        total != before
    }

    /// Begins the next period of activity, and returns the processor time of the last. The part before the first whole
    /// period does not count, because it has the work of starting.
    fn end_period(&mut self) -> Option<Span> {
        let (total, _) = self.last_sample?;
        let before = self.time_before_period.replace(total)?;
        Some(Span(total.saturating_sub(before) / 1000))
    }

    /// Measures the files if that `is_due` or is cheap, and looks for new databases.
    fn measure_files(&mut self, is_due: bool) {
        let Some(sandbox) = &self.sandbox else { return };

        // A copy of the package has many files, even if few were written.
        let is_layered = matches!(sandbox.files, Files::Layered { .. });
        let is_small = self.usage.disk == 0 || (is_layered && self.usage.disk < SMALL_BYTES);
        if is_due || is_small || self.is_quick {
            self.may_have_written = false;
            let started = Instant::now();
            self.usage.disk = written(sandbox, &self.directory);
            let paths = keep::data_paths(&self.directory);
            let data = keep::written_data(&self.directory, &paths);
            let listed_paths = [data.keepable.as_slice(), &paths, &data.irreplaceable].concat();
            self.usage.unkept = keep::unkept_files(&self.directory, &listed_paths);
            self.usage.written = data;
            self.usage.data_paths = Some(paths);
            self.is_quick = started.elapsed() < QUICK_MEASUREMENT;
        }

        if self.started.is_some_and(|start| start.elapsed() < DATABASE_WATCH) {
            self.usage.new_databases = keep::new_databases(&self.directory);
            self.usage.misplaced = keep::misplaced_paths(&self.directory);
        }
    }

    /// Saves kept files that the run has replaced. Restarts it if it still uses directories from before a restore,
    /// because what it writes there would be deleted with them. `pm service restore` usually does that sooner.
    fn check_kept(&mut self) {
        if let Err(error) = keep::save_replaced(&self.directory) {
            tracing::warn!(pid = self.pid, %error, "could not save a kept file that an instance has replaced");
        }

        let is_stale = self.sandbox.is_some() && keep::has_stale_mounts(&self.directory);
        if is_stale
            && self.was_stale
            && let Ok(Some(process)) = records::read_with(&self.directory.run(), ProcessRecord::read)
            && process.application.pid == self.pid
        {
            tracing::info!(pid = self.pid, "restarting an instance whose kept directories were restored");
            let reason = common::grace::ShorteningReason::Restart;
            if let Err(error) = crate::process::shim::shorten_default_grace(&self.directory.run(), reason) {
                tracing::warn!(pid = self.pid, %error, "could not tell a supervisor to shorten the grace period");
            }
            crate::process::runs::request_stop(&process);
        }
        self.was_stale = is_stale;
    }

    /// The failure of a run that has written too much.
    fn quota_failure(&self) -> Option<Failure> {
        quota_failure(self.sandbox.as_ref()?, self.usage.disk)
    }
}

impl Executor {
    /// Reports an instance that ended or could not start, if it has written too much: a full disk may be the cause.
    pub(crate) async fn check_disk_limit(&self, instance: InstanceId) {
        let directory = self.directories.instance(instance);
        let checked = host::spawn_blocking(move || {
            let runs = [directory.startup(), directory.run()];
            runs.iter().find_map(|run| {
                let sandbox = records::read_with(run, StoredSpecification::read).ok()?.specification.sandbox?;
                sandbox.limits.disk?;
                quota_failure(&sandbox, written(&sandbox, &directory))
            })
        });

        if let Ok(Some(failure)) = checked.await {
            self.send_event(Event::DiskLimitExceeded { instance, failure }).await;
        }
    }
}

/// Bytes that an instance has written in addition to its package.
fn written(sandbox: &Sandbox, directory: &WorkDirectory) -> u64 {
    let changed = match &sandbox.files {
        Files::Layered { .. } => host::directory_size(&directory.layer().join(LAYER_FILES)),
        Files::Own(_) => {
            let package_bytes = records::read(&directory.package_size()).ok();
            // The size of a copy that was made without a sandbox is unknown.
            package_bytes
                .map_or(0, |package_bytes| host::directory_size(&directory.code()).saturating_sub(package_bytes))
        }
    };
    changed.saturating_add(host::directory_size(&directory.temporary()))
}

fn quota_failure(sandbox: &Sandbox, written: u64) -> Option<Failure> {
    let allowed = sandbox.limits.disk?;
    if written <= allowed {
        return None;
    }

    let text = format!(
        "it wrote {} of files in addition to its package, but its limit is {}: it restarts without them",
        ByteSize(written),
        ByteSize(allowed)
    );
    Some(failure(FailureCode::Disk, text))
}
