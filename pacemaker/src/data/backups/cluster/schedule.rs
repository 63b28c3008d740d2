//! The leader's duty to put backups of the cluster into the bucket.
//!
//! ```text
//! back up the services ─► upload the new packages ─► upload the archive ─► read it all back ─► record ─► clean up
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use common::api::buckets::UnknownBackup;
use common::time::Span;
use futures_util::StreamExt as _;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{BackUpSet, Command, RecordClusterBackup};
use pacemaker_core::data::backups;
use pacemaker_core::records::cluster::{ClusterBackup, LockedKey};
use pacemaker_views::data::backups::cluster::{due_before_cluster_backup, is_cluster_backup_due};

use super::fetch::{OpenedBackup, index_of, read_archive};
use super::keys;
use super::read::BackupError;
use super::verified::VerifiedObjects;
use super::write::{BackupWriter, Snapshot, head, tail};
use super::{ApplicationOutcome, AuthorityKey, FORMAT, PACKAGES_DIRECTORY, archive_object, folder, is_archive};
use crate::data::BackupRunner;
use crate::data::bucket::BucketStore;
use crate::data::progress::Progress;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::services::Content;

/// The longest wait for the services, because a stuck backup must not prevent the cluster's backup.
const SERVICES_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The age at which a package that no archive needs is deleted. A former leader may still be writing its archive.
const UNUSED_AGE_MIN: Span = Span::seconds(24 * 3_600);
/// The pause after a result could not be recorded, before the whole backup is made again.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Makes the backups that were ordered or scheduled.
#[derive(Clone, Debug)]
pub(crate) struct ScheduledBackups {
    writer: BackupWriter,
    pub(super) runner: BackupRunner,
    verified: VerifiedObjects,
    /// The progress of the uploads of packages.
    pub(super) progress: Progress,
}

/// The parts of a backup that are verified after its upload.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BackupCheck {
    State,
    /// Also the packages, and the data of the services.
    Everything,
}

/// The bucket that gets a backup.
struct BackupTarget {
    bucket: u32,
    store: BucketStore,
    cluster: String,
    key: LockedKey,
}

impl Duty for ScheduledBackups {
    type Key = ();
    type Task = ();

    fn due(&mut self, state: &State) -> Vec<((), ())> {
        if is_cluster_backup_due(state, wall_clock()) { vec![((), ())] } else { Vec::new() }
    }

    async fn attempt(&self, (): &mut ()) -> AttemptOutcome {
        let (order, buckets) = self.writer.replica.read(|state| {
            let backups = state.cluster_backups();
            (backups.order, BTreeSet::from_iter(backups.kept.iter().map(|backup| backup.bucket)))
        });
        // Open the buckets now, because the cluster forgets an old bucket together with its last archive.
        let stores: Vec<_> = buckets.into_iter().map(|bucket| self.runner.open(bucket)).collect();

        let result = self.back_up_everything().await.map_err(|error| error.to_string());
        match &result {
            Ok(backup) => tracing::info!(object = backup.object, fault = backup.fault, "made a backup of the cluster"),
            Err(error) => tracing::warn!(error, "could not make a backup of the cluster"),
        }

        let command = Command::RecordClusterBackup(RecordClusterBackup { order, result });
        if let Err(error) = self.writer.proposer.propose(command).await {
            tracing::warn!(%error, "could not record a backup of the cluster: trying again in a minute");
            return AttemptOutcome::RetryAfter(RETRY_DELAY);
        }

        self.runner.clone().sweep().await;
        for store in stores {
            if let Err(error) = async { self.delete_unused_packages(&store?).await }.await {
                tracing::warn!(
                    %error,
                    "could not delete old packages from a bucket: trying again after the next backup"
                );
            }
        }

        AttemptOutcome::Done
    }
}

impl ScheduledBackups {
    pub(crate) fn new(writer: BackupWriter, runner: BackupRunner) -> Self {
        Self { writer, runner, verified: VerifiedObjects::default(), progress: Progress::new() }
    }

    async fn back_up_everything(&self) -> io::Result<ClusterBackup> {
        // The backups of the services need the key too, and may take an hour.
        let BackupTarget { store, cluster, key, .. } = self.open_target()?;
        keys::renew(&store, &cluster, &key).await?;

        // Providers bill downloads. So while a fault lasts, what has passed is read only as often as the schedule says.
        let trusted_for = self.writer.replica.read(|state| {
            let backups = state.cluster_backups();
            if backups.failure.is_some() { backups.every } else { None }
        });
        self.verified.forget_older_than(trusted_for.unwrap_or(Span(0)));

        self.back_up_services().await;
        self.upload(BackupCheck::Everything).await
    }

    fn open_target(&self) -> io::Result<BackupTarget> {
        let target = self
            .writer
            .replica
            .read(|state| Some((state.buckets().current?, state.cluster_id(), state.cluster_backups().key.clone()?)));
        let (bucket, cluster, key) =
            target.ok_or_else(|| io::Error::other("the cluster no longer has a bucket for backups"))?;

        Ok(BackupTarget { bucket, store: self.runner.open(bucket)?, cluster, key })
    }

    /// Backs up the services that are due. The check afterwards reports the services that have no backup.
    async fn back_up_services(&self) {
        let replica = &self.writer.replica;
        let due = replica.read(|state| due_before_cluster_backup(state, replica.now()));
        for application in &due {
            let set = BackUpSet { application: *application, is_for_cluster: true };
            self.runner.propose_or_log(Command::BackUpSet(set)).await;
        }

        let have_ended = |state: &State| {
            let is_waiting = backups::pending_orders(state).into_iter().any(|wanted| {
                wanted.order.set.is_some_and(|set| set.is_for_cluster) && due.contains(&wanted.application)
            });
            (!is_waiting).then_some(())
        };
        if tokio::time::timeout(SERVICES_TIMEOUT, replica.wait_for(have_ended)).await.is_err() {
            tracing::warn!("the backups of some services take more than an hour: backing up the cluster without them");
        }
    }

    /// Writes a backup, and checks it.
    pub(super) async fn upload(&self, check: BackupCheck) -> io::Result<ClusterBackup> {
        let target = self.open_target()?;
        let BackupTarget { bucket, store, cluster, key } = &target;
        keys::publish(store, cluster, key).await?;

        let snapshot = self.writer.snapshot(AuthorityKey::Locked(key.clone())).await?;
        let at = snapshot.index.at;
        let object = archive_object(cluster, at) + store.suffix();

        let bytes = match store.list(&folder(cluster)).await {
            Ok(objects) => {
                let sizes = objects.into_iter().map(|object| (object.object, object.size)).collect();
                self.upload_packages(&target, snapshot, &sizes).await?
            }
            // A key that may not list the bucket can still write whole archives.
            Err(error) => {
                tracing::warn!(bucket, %error, "could not list the bucket: uploading a whole cluster backup");
                self.writer.archive_of(snapshot)?
            }
        };
        let size = store.write(&object, self.progress.counting(bytes)).await?.size;

        let mut backup = match read_archive(store, &object).await {
            Ok(backup) => backup,
            Err(error) => {
                store.delete(&[object].into()).await?;
                return Err(io::Error::other(format!("it could not be read again: {}", host::error_chain(&error))));
            }
        };

        let missing = backup.missing_packages();
        let checked = if check == BackupCheck::Everything { self.check(store, &mut backup).await } else { Ok(()) };
        let fault = checked.err().map(|error| format!("its check found that {}", host::error_chain(&error)));
        Ok(ClusterBackup { bucket: *bucket, object, at, size, missing, fault })
    }

    /// Uploads the packages that are not among the `stored` objects, and returns the archive without them.
    async fn upload_packages(
        &self,
        target: &BackupTarget,
        snapshot: Snapshot,
        stored: &BTreeMap<String, u64>,
    ) -> io::Result<Content> {
        let BackupTarget { bucket, store, cluster, .. } = target;
        let Snapshot { mut index, state, packages } = snapshot;
        store.suffix().clone_into(&mut index.package_suffix);

        let mut missing = BTreeSet::new();
        for (_pin, package) in packages {
            let object = index.package_object(cluster, &package.digest);
            // An encrypted object is longer than its content, by a header of random length.
            if stored.get(&object).is_none_or(|size| *size < package.size) {
                let Some(bytes) = self.writer.package_bytes(&package).await? else {
                    missing.insert(package.digest);
                    continue;
                };
                self.verified.forget(*bucket, &object);
                store.write(&object, self.progress.counting(bytes)).await?;
            }
            index.packages.insert(package.digest);
        }

        index.format = FORMAT;
        Ok(head(&index, state)?.chain(tail(&missing)?).boxed())
    }

    /// Reads a backup as a restore would, except that it needs no passphrase.
    async fn check(&self, store: &BucketStore, backup: &mut super::ClusterBackup) -> Result<(), BackupError> {
        backup.check_signature(&self.writer.authority)?;

        let mut opened = OpenedBackup { backup, authority: &self.writer.authority, bucket: None };
        let lost = opened.verify_packages(&self.verified).await?;
        if !lost.is_empty() {
            // The next attempt uploads them again.
            store.delete(&lost).await?;
            return Err(io::Error::other(format!("{} of its packages were damaged in the bucket", lost.len())).into());
        }

        let includes_services = self.writer.replica.read(|state| state.cluster_backups().includes_services());
        let outcomes = if includes_services { opened.rehearse_except(&self.verified).await? } else { Vec::new() };
        let faults: Vec<String> = outcomes.iter().flat_map(ApplicationOutcome::faults).collect();
        if !faults.is_empty() {
            return Err(io::Error::other(faults.join(", and ")).into());
        }
        Ok(())
    }

    /// Deletes the packages that no archive in the bucket needs, including archives that this cluster does not know.
    async fn delete_unused_packages(&self, store: &BucketStore) -> Result<(), BackupError> {
        let cluster = self.writer.replica.read(State::cluster_id);
        let objects = store.list(&folder(&cluster)).await?;

        let is_old = |object: &&UnknownBackup| wall_clock().since(object.at) > UNUSED_AGE_MIN;
        let prefix = format!("{}/{PACKAGES_DIRECTORY}", folder(&cluster));
        let mut unused: BTreeSet<String> = objects
            .iter()
            .filter(is_old)
            .map(|object| object.object.clone())
            .filter(|name| name.starts_with(&prefix))
            .collect();

        for archive in objects.iter().filter(|object| is_archive(&object.object)) {
            let index = index_of(store, &archive.object).await?;
            for digest in &index.packages {
                unused.remove(&index.package_object(&cluster, digest));
            }
        }

        Ok(store.delete(&unused).await?)
    }
}
