//! Ends the run that is to blame shortly before the machine's memory runs out.
//!
//! The kernel would kill the largest process, which is a neighbor's if the culprit consists of many small ones. So the
//! agent adds up what each application uses, and acts first.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fs, thread};

use common::size::ByteSize;
use rustix::process::{Signal, setpriority_process};
use rustix::thread::gettid;

use super::execute::Executor;
use crate::machine::directories::{Directories, run_directories};
use crate::machine::memory::meminfo_field;
use crate::process::runs::EVICTED_MARKER;
use crate::process::shim::{ExitRecord, RunOwner, StoredSpecification};
use crate::records;
use crate::sandbox::group::Groups;
use crate::sandbox::{Group, MemoryRank};

/// The bounds of the margin, a tenth of the budget: with less free memory than that, a run is ended.
const MARGIN_BYTES: (u64, u64) = (64 << 20, 256 << 20);
/// The fastest growth that is noticed in time, in bytes per millisecond. One core clears about half as much.
const GROWTH_MAX: u64 = 4 << 20;
/// The bounds of the time between two checks, in milliseconds.
const DELAY_MILLIS: (u64, u64) = (10, 2000);
/// The delay after a search for a culprit, which reads the specifications of all runs.
const SEARCH_DELAY: Duration = Duration::from_millis(100);

/// The highest priority of an ordinary thread.
const NICENESS: i32 = -20;

/// A run that could be ended. Managed servers are never ended.
#[derive(Debug)]
struct RunMemory {
    owner: RunOwner,
    is_build: bool,
    bytes: u64,
}

/// The files of a run that could be ended.
struct RunFiles {
    directory: PathBuf,
    group: Group,
}

/// Watches the memory until the agent shuts down.
///
/// It has its own thread with a high priority, because it must not wait behind the requests of a busy router.
pub(crate) async fn guard(executor: Executor) {
    let (_running, stopped) = mpsc::channel::<()>();
    let planner = Arc::clone(&executor.planner);
    let directories = executor.directories.clone();
    let watch = move || {
        // Without root, the priority stays ordinary.
        setpriority_process(Some(gettid()), NICENESS).ok();
        while let Some(delay) = planner.groups().map(|groups| check(groups, &directories)) {
            let delay = delay.unwrap_or(Duration::from_millis(DELAY_MILLIS.1));
            if stopped.recv_timeout(delay) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    };

    if let Err(error) = thread::Builder::new().name("memory".to_owned()).spawn(watch) {
        tracing::error!(%error, "could not watch the memory: only the kernel ends processes when it runs out");
    }
    executor.shutdown.cancelled().await;
}

/// Ends a run if that is necessary. Returns the time until the next check; none if memory cannot be measured.
fn check(groups: &Groups, directories: &Directories) -> Option<Duration> {
    let memory = groups.memory()?;
    let meminfo = fs::read_to_string("/proc/meminfo").ok()?;
    let [available, swap] = ["MemAvailable:", "SwapFree:"].map(|name| meminfo_field(&meminfo, name));
    let free = memory.limit.saturating_sub(memory.pinned).min(available) + swap;
    let margin = (memory.limit / 10).clamp(MARGIN_BYTES.0, MARGIN_BYTES.1);

    if let Some(headroom) = free.checked_sub(margin) {
        let millis = (headroom / GROWTH_MAX).clamp(DELAY_MILLIS.0, DELAY_MILLIS.1);
        return Some(Duration::from_millis(millis));
    }

    let (runs, files) = list_runs(directories);
    // Until an ended run has freed its memory, another run would seem to be the largest.
    let is_ending = |run: &RunFiles| run.directory.join(EVICTED_MARKER).exists();
    if let Some(run) = files.iter().find(|run| is_ending(run)) {
        signal_group(&run.group, Signal::KILL);
    } else if let Some((index, bytes)) = choose(&runs, margin) {
        end_run(&files[index], &describe(&runs[index], bytes));
    }
    Some(SEARCH_DELAY)
}

/// The runs that hold memory.
fn list_runs(directories: &Directories) -> (Vec<RunMemory>, Vec<RunFiles>) {
    let measure = |directory: PathBuf| {
        // Startup commands that have ended name the same group as their instance.
        if !matches!(records::read_with(&directory, ExitRecord::read), Ok(None)) {
            return None;
        }

        let specification = records::read_with(&directory, StoredSpecification::read).ok()?.specification;
        let sandbox = specification.sandbox.as_ref()?;
        let is_server =
            sandbox.rank.map_or_else(|| specification.is_managed_server(), |rank| rank == MemoryRank::Server);
        // A command beside an instance is in the group of the instance.
        if is_server || sandbox.beside.is_some() {
            return None;
        }

        let group = sandbox.group.clone()?;
        let run = RunMemory {
            owner: specification.owner()?,
            is_build: specification.is_build(),
            bytes: group.pinned_memory() + group.swapped_memory(),
        };
        (run.bytes > 0).then_some((run, RunFiles { directory, group }))
    };

    run_directories(directories.root()).into_iter().filter_map(measure).unzip()
}

/// The run to end, and the memory that it is blamed for.
///
/// If no application uses as much as `margin`, databases or other programs have taken the memory. Ending small
/// applications would not help then.
fn choose(runs: &[RunMemory], margin: u64) -> Option<(usize, u64)> {
    let mut totals = BTreeMap::<&RunOwner, u64>::new();
    for run in runs {
        *totals.entry(&run.owner).or_default() += run.bytes;
    }
    let (owner, total) = totals.into_iter().max_by_key(|(_, bytes)| *bytes)?;
    if total < margin {
        return None;
    }

    let (index, run) = runs
        .iter()
        .enumerate()
        .filter(|(_, run)| run.is_build || run.owner == *owner)
        .max_by_key(|(_, run)| (run.is_build, run.bytes))?;
    Some((index, if run.is_build { run.bytes } else { total }))
}

/// The cause of the run's end, with its remedy.
fn describe(run: &RunMemory, bytes: u64) -> String {
    // Rounded down to whole mebibytes.
    let size = ByteSize(bytes >> 20 << 20);
    if run.is_build {
        return format!(
            "the machine ran out of memory while the build used {size}, and running applications come first: \
             add memory or swap space, or a node with `builds_only`"
        );
    }

    let name = &run.owner.name;
    let argument = run.owner.argument();
    format!(
        "the machine ran out of memory, and `{name}` used the most of all applications ({size}): \
         `pm set {argument} limits.memory=256M` sets a limit"
    )
}

fn end_run(run: &RunFiles, cause: &str) {
    // The cause must be on disk before the run ends, and a busy disk would let the run grow meanwhile.
    signal_group(&run.group, Signal::STOP);
    tracing::warn!(cause, "memory is nearly exhausted: killing the processes of a run");
    if let Err(error) = fs::write(run.directory.join(EVICTED_MARKER), cause) {
        tracing::warn!(%error, "could not record why a run is ended");
    }
    signal_group(&run.group, Signal::KILL);
}

fn signal_group(group: &Group, signal: Signal) {
    if let Err(error) = group.signal(signal) {
        tracing::debug!(%error, "could not end a run: it has probably ended already");
    }
}

#[cfg(test)]
mod tests {
    use common::workspace::DEFAULT_WORKSPACE;

    use super::*;

    fn run(name: &str, bytes: u64) -> RunMemory {
        RunMemory {
            owner: RunOwner { workspace_stub: DEFAULT_WORKSPACE.to_owned(), name: name.to_owned() },
            is_build: false,
            bytes,
        }
    }

    #[test]
    fn largest_run_of_the_largest_application_is_chosen() {
        let runs = [run("shop", 300), run("greedy", 150), run("greedy", 200)];

        assert_eq!(choose(&runs, 64), Some((2, 350)));
    }

    #[test]
    fn build_is_chosen_before_a_larger_site() {
        let build = RunMemory { is_build: true, ..run("blog", 40) };

        assert_eq!(choose(&[run("shop", 700), build], 64), Some((1, 40)));
    }

    #[test]
    fn small_applications_are_not_blamed() {
        assert_eq!(choose(&[run("shop", 50), run("blog", 20)], 64), None);
    }
}
