//! The leader's duty to put backups of the cluster into the bucket.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordClusterBackup};
use pacemaker_core::records::cluster::ClusterBackup;

use super::{AuthorityKey, BackupWriter};
use crate::data::BackupRunner;
use crate::duties::runner::{AttemptOutcome, Duty};

/// The pause after a result could not be recorded, before the whole backup is made again.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Makes the backups that were ordered or scheduled.
#[derive(Clone, Debug)]
pub(crate) struct ScheduledBackups {
    pub(crate) writer: BackupWriter,
    pub(crate) runner: BackupRunner,
}

impl Duty for ScheduledBackups {
    type Key = ();
    type Task = ();

    fn due(&mut self, state: &State) -> Vec<((), ())> {
        let is_due = state.is_cluster_backup_due(node::tls::wall_clock());
        is_due.then_some(((), ())).into_iter().collect()
    }

    async fn attempt(&self, (): &mut ()) -> AttemptOutcome {
        let order = self
            .writer
            .replica
            .read(|state| state.cluster_backups().order);
        let result = self.upload().await.map_err(|error| error.to_string());
        match &result {
            Ok(backup) => tracing::info!(object = backup.object, "made a backup of the cluster"),
            Err(error) => tracing::warn!(error, "could not make a backup of the cluster"),
        }
        let command = Command::RecordClusterBackup(RecordClusterBackup { order, result });
        if let Err(error) = self.writer.proposer.propose(command).await {
            tracing::warn!(%error, "could not record a backup of the cluster: trying again in a minute");
            return AttemptOutcome::RetryAfter(RETRY_DELAY);
        }
        self.runner.clone().sweep().await;
        AttemptOutcome::Done
    }
}

impl ScheduledBackups {
    async fn upload(&self) -> io::Result<ClusterBackup> {
        let target = self.writer.replica.read(|state| {
            let key = state.cluster_backups().key.clone()?;
            Some((state.buckets().current?, state.cluster_id(), key))
        });
        let (bucket, cluster, key) = target
            .ok_or_else(|| io::Error::other("the cluster no longer has a bucket for backups"))?;
        let at = node::tls::wall_clock();
        // Outside the folder of the services' backups, in which `pm cluster bucket` looks for unknown ones.
        let object = format!(
            "clusters/{cluster}/{}.tar",
            at.to_string().replace(':', "-")
        );
        let missing = Arc::default();
        let bytes = self
            .writer
            .write(AuthorityKey::Locked(key), Arc::clone(&missing))
            .await?;
        let size = self.runner.open(bucket)?.write(&object, bytes).await?.size;
        let missing = missing.lock().len();
        Ok(ClusterBackup {
            missing,
            bucket,
            object,
            at,
            size,
        })
    }
}
