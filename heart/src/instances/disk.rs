//! Frees space shortly before the disk is full, so that one application's `/tmp` cannot stop its neighbors' writes.
//!
//! [`pressure`] decides. The guard deletes [`caches`] itself, and keeps them within their budget. It leaves each `/tmp`
//! to the main loop, which knows when an instance has no process.
//!
//! Databases, and all other files of instances, are never touched.

mod caches;
mod pressure;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{fs, io};

use common::api::disks::DiskFill;
use common::id::InstanceId;
use common::instance::{FailureCode, InstanceGoal, InstanceState};
use common::size::ByteSize;
use rustix::process::Signal;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};

use self::pressure::DiskPressure;
use super::execute::Executor;
use super::local::Event;
use super::snapshot::Snapshot;
use crate::cluster::follow::Assignments;
use crate::failure::failure;
use crate::machine::directories::WorkDirectory;
use crate::machine::disk_usage::disk_fill;
use crate::machine::processes::children;
use crate::process::kind::SERVER_PREFIX;
use crate::process::shim::{self, ProcessRecord, StoredSpecification};

/// The time between two cleanups while the pressure does not rise.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(10);
/// A stopped instance keeps its `/tmp` if that is smaller than this, because deleting it would not help.
const WORTHWHILE_BYTES: u64 = 1 << 20;
/// The process names of database servers, which the kernel cuts after 15 bytes.
const DATABASE_PROGRAMS: &str = "postgres postmaster mysqld mariadbd mongod redis-server valkey-server keydb-server \
    dragonfly clickhouse-serv cockroach influxd sqlservr etcd meilisearch qdrant";

/// Watches the disk of the heart's data directory.
#[derive(Clone, Debug)]
pub(crate) struct DiskGuard {
    pub(crate) executor: Executor,
    pub(crate) assignments: Assignments,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
}

/// An instance whose `/tmp` may be deleted.
#[derive(Clone, Copy, Debug)]
struct TemporaryOwner {
    id: InstanceId,
    pid: Option<u32>,
    /// True if the instance has been replaced or stopped, and its process has ended.
    is_stopped: bool,
}

impl DiskGuard {
    /// Runs until the agent shuts down.
    pub(crate) async fn run(self) {
        let watching_caches = self.executor.shutdown.run_until_cancelled(self.watch_caches());
        tokio::join!(self.watch_until_shutdown(), watching_caches);
    }

    async fn watch_until_shutdown(&self) {
        let shutdown = &self.executor.shutdown;
        while let Some(Err(error)) = shutdown.run_until_cancelled(self.watch()).await {
            tracing::error!(%error, "could not check the free disk space");
            shutdown.run_until_cancelled(host::delay(CLEANUP_INTERVAL)).await;
        }
    }

    async fn watch(&self) -> io::Result<()> {
        let mut cleaned_for = DiskPressure::None;
        let mut cleaned_at = Instant::now();
        let mut deletion: Option<JoinHandle<()>> = None;
        // The fill at the last search that found no culprit. Searches walk files, so a quiet disk is rarely searched.
        let mut last_search: Option<DiskFill> = None;
        let mut fill = self.measure_fill().await?;

        loop {
            host::delay(pressure::delay(fill)).await;
            let before = fill;
            fill = self.measure_fill().await?;
            let level = DiskPressure::of(fill);
            let is_deleting = deletion.as_ref().is_some_and(|task| !task.is_finished());

            if level > cleaned_for || cleaned_at.elapsed() >= CLEANUP_INTERVAL {
                if level >= DiskPressure::High && !is_deleting {
                    let guard = self.clone();
                    deletion = Some(spawn_blocking(move || guard.delete_caches()));
                }
                if level >= DiskPressure::Crowded {
                    self.clear_stopped().await?;
                }
                cleaned_for = level;
                cleaned_at = Instant::now();
                last_search = None;
                continue;
            }

            let is_freeing = is_deleting || self.executor.is_removing();
            let should_wait = is_freeing && pressure::can_wait(before, fill);
            let is_worth_searching = last_search.is_none_or(|searched_fill| pressure::has_grown(searched_fill, fill));
            if level < DiskPressure::Critical {
                last_search = None;
            } else if is_worth_searching && !should_wait {
                let has_culprit = self.clear_largest().await?;
                last_search = (!has_culprit).then_some(fill);
            }
        }
    }

    async fn measure_fill(&self) -> io::Result<DiskFill> {
        let root = self.executor.directories.root().to_owned();
        host::blocking(move || Ok(disk_fill(&root))).await
    }

    /// The instances whose `/tmp` may be deleted: all assigned ones, except managed servers and those about to start.
    fn temporary_owners(&self) -> Vec<TemporaryOwner> {
        let assignment = self.assignments.borrow().clone();
        let goals: BTreeMap<InstanceId, InstanceGoal> = assignment
            .iter()
            .flat_map(|assignment| &assignment.instances)
            .filter(|assigned| !assigned.is_server)
            // An assignment that was stored before format 5 does not mark servers.
            .filter(|assigned| !assigned.runtime.plugin.as_str().starts_with(SERVER_PREFIX))
            .map(|assigned| (assigned.id, assigned.goal))
            .collect();

        let snapshot = self.snapshot.borrow();
        let owners = snapshot.instances.iter().filter_map(|report| {
            let id = report.id;
            let pid = report.pid;
            let is_stopped = *goals.get(&id)? == InstanceGoal::Registered && pid.is_none();
            let has_run = matches!(report.state, InstanceState::Running | InstanceState::Failed);
            (is_stopped || has_run || pid.is_some()).then_some(TemporaryOwner { id, pid, is_stopped })
        });
        owners.collect()
    }

    /// The size of each owner's `/tmp`, in bytes.
    async fn measure(&self, owners: &[TemporaryOwner]) -> io::Result<Vec<u64>> {
        let directories = &self.executor.directories;
        let instances: Vec<_> = owners.iter().map(|owner| directories.instance(owner.id)).collect();
        host::blocking(move || Ok(instances.iter().map(WorkDirectory::temporary_size).collect())).await
    }

    async fn clear_stopped(&self) -> io::Result<()> {
        let mut owners = self.temporary_owners();
        owners.retain(|owner| owner.is_stopped);
        let sizes = self.measure(&owners).await?;
        for (owner, bytes) in owners.into_iter().zip(sizes) {
            if bytes >= WORTHWHILE_BYTES {
                self.clear(owner, bytes).await;
            }
        }
        Ok(())
    }

    /// Clears the largest `/tmp` of an instance without a database. Returns false if none is worth clearing.
    async fn clear_largest(&self) -> io::Result<bool> {
        let without_database =
            self.temporary_owners().into_iter().filter(|owner| !owner.pid.is_some_and(runs_database));
        let owners: Vec<_> = host::blocking(move || Ok(without_database.collect())).await?;
        let sizes = self.measure(&owners).await?;

        // Space may have been freed during the measurement.
        let chosen = pressure::choose(&sizes, self.measure_fill().await?);
        if let Some(index) = chosen {
            self.clear(owners[index], sizes[index]).await;
        }
        Ok(chosen.is_some())
    }

    /// Asks the main loop to delete an instance's `/tmp`. Kills its processes, which could fill the disk within their
    /// grace period.
    async fn clear(&self, owner: TemporaryOwner, bytes: u64) {
        let instance = owner.id;
        let pid = owner.pid;
        let size = ByteSize(bytes);

        let remedy = if pid.is_some() {
            "it was restarted without them; make the application delete its temporary files, or enlarge the disk"
        } else {
            "they were deleted"
        };
        let text =
            format!("the machine's disk was nearly full, and the instance had {size} of files in /tmp: {remedy}");
        let failure = failure(FailureCode::Disk, text);
        self.executor.send_event(Event::DiskNearlyFull { instance, pid, failure }).await;

        let Some(pid) = pid else { return };
        let guard = self.clone();
        if let Err(error) = host::blocking(move || guard.kill(instance, pid)).await {
            tracing::warn!(%instance, %error, "could not kill an instance that fills the disk: stopping it instead");
        }
    }

    /// Kills the run with this main process, but no later run. Blocks.
    fn kill(&self, instance: InstanceId, pid: u32) -> io::Result<()> {
        let run = self.executor.directories.instance(instance).run();
        let sandbox = StoredSpecification::read(&run)?.specification.sandbox;
        let process = ProcessRecord::read(&run)?.filter(|process| process.application.pid == pid);
        let Some(process) = process else {
            return Ok(());
        };

        match sandbox.and_then(|sandbox| sandbox.group) {
            Some(group) if group.signal(Signal::KILL).is_ok() => Ok(()),
            _ => shim::kill_tree_of(&run, instance, &process),
        }
    }
}

/// True if a process or a descendant is a database server, as in an image. Skips processes that have ended. Blocks.
fn runs_database(pid: u32) -> bool {
    let mut pending = vec![pid];
    while let Some(pid) = pending.pop() {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        if DATABASE_PROGRAMS.split(' ').any(|program| program == name.trim()) {
            return true;
        }
        pending.extend(children(pid));
    }
    false
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn database_is_recognized_below_its_start_script() {
        let recognized = ["mariadbd", "gunicorn"].map(|name| {
            let script = "(printf $0 >/proc/self/comm; echo; read line); true";
            let mut shell = Command::new("sh")
                .args(["-c", script, name])
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            shell.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
            let is_database = runs_database(shell.id());
            shell.wait().unwrap();
            is_database
        });

        assert_eq!(recognized, [true, false]);
    }
}
