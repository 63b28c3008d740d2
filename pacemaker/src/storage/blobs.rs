//! Files that pacemakers keep next to the replicated state, which names them.
//!
//! There are two types of files. What distinguishes the kinds within a type is data in a constant:
//!
//! - [`immutable`] files are named by their digest. They arrive in parts, are verified and never change. [`push`]
//!   brings a file to a majority, and [`fetch`] gets the files that are missing. Their only kind is [`packages`].
//! - [`growing`] files are named by a number. They are written piece by piece, and can be read and followed meanwhile.
//!   [`job_logs`] are the same on all pacemakers; [`cron_logs`] are on the pacemaker that made the request.
//!
//! Every file leaves room for the log on its disk ([`disk_space`]); a file that does not fit is refused with an
//! explanation. Files that the state does not name are deleted after an hour. Packages that the state has forgotten are
//! deleted at once.
//!
//! This module never decides which files are named; that is up to the state.

mod cron_logs;
mod disk;
mod disk_space;
#[cfg(test)]
mod fake_http_peer;
mod fetch;
mod files_in_use;
mod growing;
mod immutable;
mod job_logs;
mod majority;
mod packages;
mod push;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::crons::views::cron_run;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use self::cron_logs::{BODY_KEPT_BYTES, CronLogs, LogWriter};
use self::disk::{GRACE, blocking};
pub(crate) use self::fetch::{FetchError, Fetches};
pub(crate) use self::growing::AppendError;
pub use self::job_logs::JOB_LOG_MAX_BYTES;
pub(crate) use self::job_logs::{Chunk, ForwardOutcome, JobLogs, ShareError};
pub(crate) use self::packages::{Packages, package_path};
use self::packages::{SWEEP_INTERVAL, SeenPackages, UnusedPackages};
pub(crate) use self::push::PushError;
use crate::consensus::peer_requests::Pacemakers;
use crate::monitoring::metrics::Metrics;
pub(crate) use immutable::{Incoming, PinGuard, ReceiveError, UploadProgress};

/// The time between two searches for files to delete.
const COLLECT_INTERVAL: Duration = Duration::from_secs(60);

/// All stores of files; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Blobs {
    pub(crate) packages: Packages,
    pub(crate) job_logs: JobLogs,
    pub(crate) cron_logs: CronLogs,
}

impl Blobs {
    /// Opens the stores in the pacemaker's directory. Blocks.
    pub(crate) fn open(directory: &Path, peers: &Pacemakers, metrics: &Metrics) -> io::Result<Self> {
        Ok(Self {
            packages: Packages::open(directory, peers, metrics)?,
            job_logs: JobLogs::open(directory, peers.clone())?,
            cron_logs: CronLogs::open(directory)?,
        })
    }

    /// Keeps the files complete and undamaged, deletes unneeded files, and wakes the readers of a log when the log
    /// ends. Runs until `shutdown`.
    pub(crate) async fn run(self, replica: Arc<Replica>, proposer: Proposer, shutdown: CancellationToken) {
        let upkeep = async {
            tokio::join!(
                self.packages.fetches.run(&replica),
                self.packages.store.scrub(),
                self.job_logs.notify_ended(&replica),
                self.sweep_packages(&replica, &proposer),
                self.collect(&replica, &proposer),
            )
        };
        shutdown.run_until_cancelled(upkeep).await;
    }

    async fn sweep_packages(&self, replica: &Arc<Replica>, proposer: &Proposer) {
        replica.until_adopted().await;

        let mut unused = UnusedPackages::default();
        let mut seen = SeenPackages::default();
        let mut interval = host::ticker(SWEEP_INTERVAL);
        loop {
            interval.tick().await;
            unused.forget(replica, proposer, &self.packages.in_use).await;
            seen.delete_forgotten(&self.packages.store, replica).await;
        }
    }

    async fn collect(&self, replica: &Arc<Replica>, proposer: &Proposer) {
        replica.until_adopted().await;

        let started = Instant::now();
        let mut interval = host::ticker(COLLECT_INTERVAL);
        loop {
            interval.tick().await;
            // The state that is applied here may be older than a file.
            if let Err(error) = proposer.barrier().await {
                tracing::debug!(%error, "could not catch up with the log: deleting no files for now");
                continue;
            }

            // If the pacemaker was started with the wrong backup, the administrator has the grace period to notice.
            let is_settled = started.elapsed() >= GRACE;
            let blobs = self.clone();
            let replica = Arc::clone(replica);
            let collecting = move || -> io::Result<()> {
                blobs.remove_unreferenced(&replica, is_settled);
                Ok(())
            };
            if let Err(error) = blocking(collecting).await {
                tracing::warn!(%error, "could not search for files to delete");
            }
        }
    }

    /// Deletes files that the state does not name, and the oldest if there are too many. Blocks.
    fn remove_unreferenced(&self, replica: &Replica, is_settled: bool) {
        let results = [
            self.packages.store.collect(|digest| !is_settled || replica.read(|state| state.has_package(digest))),
            self.job_logs.collect(|job| !is_settled || replica.read(|state| state.job(job).is_some())),
            self.cron_logs.collect(|run| !is_settled || replica.read(|state| cron_run(state, run).is_some())),
        ];
        for error in results.into_iter().filter_map(Result::err) {
            tracing::warn!(%error, "could not search a directory for files to delete");
        }
    }
}
