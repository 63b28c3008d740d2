//! The upkeep of backups, which needs no order: follows the plans, and deletes what is left of old backups.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use common::id::{ApplicationId, ServiceName};
use futures_util::{StreamExt as _, stream};
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{
    BackUpSet, Command, ExpireFinalBackups, OrderBackup, RecordCleanup, RecordRemovedObjects,
};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::data::backups::buckets::known_objects;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::copies;
use pacemaker_core::services::cleanup::CleanupKind;
use pacemaker_views::data::backups::nightly::due_nightly;
use pacemaker_views::data::backups::plans::due_backups;
use pacemaker_views::data::backups::replaced::{discarded_data, expired_backups};
use pacemaker_views::data::backups::unsaved::due_first_backups;
use pacemaker_views::data::backups::{buckets, has_expired_final_backups};

use super::cluster::last_foreign_write;
use crate::data::bucket::BucketStore;
use crate::data::waiting::with_permit;
use crate::data::{Attempt, BackupRunner};
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::services::{SideDatabase, Transfer};

/// The time between two checks of the backup plans.
const PLANS_INTERVAL: Duration = Duration::from_secs(20);
/// The time between two attempts to delete the objects of deleted backups. They are also deleted after each backup,
/// which usually replaces an older one.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3_600);
/// Objects whose deletion is recorded in one log entry.
const SWEEP_BATCH: usize = 100;
/// The time between two attempts to delete replaced data, which is not urgent.
const DISCARD_DELAY: Duration = Duration::from_secs(60);

/// The duty to order backups by plan, and to delete expired ones with their objects.
#[derive(Clone, Debug)]
pub(crate) struct BackupSchedule(pub(crate) BackupRunner);

/// The recurring work of this duty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Round {
    FollowPlans,
    SweepObjects,
}

impl Duty for BackupSchedule {
    type Key = Round;
    type Task = Round;

    fn due(&mut self, _: &State) -> Vec<(Round, Round)> {
        [Round::FollowPlans, Round::SweepObjects].map(|round| (round, round)).into()
    }

    async fn attempt(&self, round: &mut Round) -> AttemptOutcome {
        match round {
            Round::FollowPlans => {
                self.0.follow_plans().await;
                AttemptOutcome::RetryAfter(PLANS_INTERVAL)
            }
            Round::SweepObjects => {
                self.0.clone().sweep().await;
                AttemptOutcome::RetryAfter(SWEEP_INTERVAL)
            }
        }
    }
}

/// The duty to delete replaced data that the state no longer lists as a backup.
#[derive(Clone, Debug)]
pub(crate) struct Discards(pub(crate) BackupRunner);

/// Identifies replaced data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DiscardKey {
    application: ApplicationId,
    service: ServiceName,
    order_number: u64,
}

impl Duty for Discards {
    type Key = DiscardKey;
    type Task = DueOrder;

    fn due(&mut self, state: &State) -> Vec<(DiscardKey, DueOrder)> {
        let key = |due: &DueOrder| DiscardKey {
            application: due.application,
            service: due.service.clone(),
            order_number: due.order.order,
        };
        discarded_data(state).into_iter().map(|due| (key(&due), due)).collect()
    }

    async fn attempt(&self, due: &mut DueOrder) -> AttemptOutcome {
        let application = due.application;
        let service = &due.service;
        let order_number = due.order.order;
        let is_due = |state: &State| {
            copies::backups_of(state, application, service)
                .is_some_and(|backups| backups.discarded.contains(&order_number))
        };
        if !self.0.context.read(is_due) {
            return AttemptOutcome::Done;
        }

        if let Err(error) = with_permit(&self.0.permits.backups, self.0.delete_replaced(due)).await {
            tracing::info!(%application, %service, %error, "could not delete replaced data: trying again in a minute");
            return AttemptOutcome::RetryAfter(DISCARD_DELAY);
        }

        let command = Command::RecordCleanup(RecordCleanup {
            application,
            service: service.clone(),
            task: CleanupKind::Discard(order_number),
        });
        self.0.propose_or_log(command).await;
        AttemptOutcome::Done
    }
}

impl BackupRunner {
    /// Orders the backups that are due by plan or that the bucket lacks, and deletes expired ones.
    async fn follow_plans(&self) {
        let replica = &self.context.replica;
        let now = replica.now();
        for expired in replica.read(|state| expired_backups(state, now)) {
            self.propose_or_log(Command::DeleteBackup(expired)).await;
        }
        if replica.read(|state| has_expired_final_backups(state, now)) {
            self.propose_or_log(Command::ExpireFinalBackups(ExpireFinalBackups {})).await;
        }

        for application in replica.read(|state| due_first_backups(state, now)) {
            self.propose_or_log(Command::BackUpSet(BackUpSet { application, is_for_cluster: true })).await;
        }

        let utc_offset = jiff::ZonedDateTime::now().offset().seconds();
        let due_services = replica.read(|state| {
            let mut services = due_backups(state, now);
            services.extend(due_nightly(state, now, utc_offset));
            services
        });
        for (application, service) in due_services {
            let command = Command::OrderBackup(OrderBackup::new(application, service, BackupTask::Make));
            self.propose_or_log(command).await;
        }
    }

    /// Deletes the objects of deleted backups, as recorded in the state. Other objects in a bucket stay.
    pub(crate) async fn sweep(self) {
        let abandoned = self.context.read(buckets::abandoned_objects);
        for (bucket, mut keys) in abandoned {
            keys.retain(|key| !self.packages.in_use.has_object(bucket, key));
            if let Err(error) = self.delete_objects(bucket, keys).await {
                tracing::warn!(bucket, %error, "could not delete old backups from a bucket; trying again in an hour");
            }
        }
    }

    /// Deletes objects from a bucket in batches, and records each batch in the log.
    async fn delete_objects(&self, bucket: u32, mut keys: BTreeSet<String>) -> io::Result<()> {
        let store = self.open(bucket)?;
        if self.may_share_objects(&store).await? {
            tracing::debug!(bucket, "keeping old backups, because the original of this restored cluster may need them");
            return Ok(());
        }

        while !keys.is_empty() {
            // Splitting off the rest leaves one batch in `keys`.
            let rest = match keys.iter().nth(SWEEP_BATCH).cloned() {
                Some(first_of_rest) => keys.split_off(&first_of_rest),
                None => BTreeSet::new(),
            };

            store.delete(&keys).await?;
            let removed = RecordRemovedObjects { bucket, keys };
            self.propose_or_log(Command::RecordRemovedObjects(removed)).await;
            keys = rest;
        }
        Ok(())
    }

    /// True if the cluster was restored, and its original may still be using this bucket.
    async fn may_share_objects(&self, store: &BucketStore) -> io::Result<bool> {
        let (cluster, is_restored) =
            self.context.read(|state| (state.cluster_id(), state.cluster_backups().restore.is_some()));
        if !is_restored {
            return Ok(false);
        }
        // The bucket need not be listed while the restore itself is recent.
        if self.context.read(|state| buckets::may_share_objects(state, None, wall_clock())) {
            return Ok(true);
        }

        let foreign_write = last_foreign_write(store, &cluster, || self.context.read(known_objects)).await?;
        Ok(self.context.read(|state| buckets::may_share_objects(state, foreign_write, wall_clock())))
    }

    async fn delete_replaced(&self, due: &DueOrder) -> io::Result<()> {
        let order_number = due.order.order;
        if self.copy_host(due).is_some() || !Transfer::new(due.application, &due.service, &self.context)?.is_directory()
        {
            // A restored copy was loaded and never swapped with the live data, so it is still the loaded database.
            return self.discard(due, &[SideDatabase::Loaded(order_number), SideDatabase::Kept(order_number)]).await;
        }

        let args = ["discard", "--with", &order_number.to_string()];
        let attempt = Attempt { due, tried: &mut Vec::new() };
        self.run_task(attempt, &args, stream::empty().boxed()).await?;
        Ok(())
    }
}
