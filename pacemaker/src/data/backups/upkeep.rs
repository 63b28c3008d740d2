//! What backups need without an order: plans are followed, and what is left of old backups is deleted.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use common::id::{ApplicationId, ServiceName};
use futures_util::{StreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::command::{Command, ExpireFinalBackups, OrderBackup, RecordCleanup, RecordRemovedObjects};
use pacemaker_core::data::{BackupTask, DueBackup};
use pacemaker_core::services::CleanupKind;

use crate::data::BackupRunner;
use crate::data::waiting::with_permit;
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

/// What is done again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Round {
    Plans,
    Objects,
}

impl Duty for BackupSchedule {
    type Key = Round;
    type Task = Round;

    fn due(&mut self, _: &State) -> Vec<(Round, Round)> {
        [Round::Plans, Round::Objects].map(|round| (round, round)).into()
    }

    async fn attempt(&self, round: &mut Round) -> AttemptOutcome {
        match round {
            Round::Plans => {
                self.0.order_planned().await;
                AttemptOutcome::RetryAfter(PLANS_INTERVAL)
            }
            Round::Objects => {
                self.0.clone().sweep().await;
                AttemptOutcome::RetryAfter(SWEEP_INTERVAL)
            }
        }
    }
}

/// The duty to delete replaced data that the state no longer lists as a backup.
#[derive(Clone, Debug)]
pub(crate) struct Discards(pub(crate) BackupRunner);

impl Duty for Discards {
    type Key = (ApplicationId, ServiceName, u64);
    type Task = DueBackup;

    fn due(&mut self, state: &State) -> Vec<(Self::Key, DueBackup)> {
        let discarded = state.discarded_data().into_iter();
        let key = |due: &DueBackup| (due.application, due.service.clone(), due.order.order);
        discarded.map(|due| (key(&due), due)).collect()
    }

    async fn attempt(&self, due: &mut DueBackup) -> AttemptOutcome {
        let (application, service) = (due.application, &due.service);
        let is_due = |state: &State| {
            state.backups_of(application, service).is_some_and(|one| one.discarded.contains(&due.order.order))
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
            task: CleanupKind::Discard(due.order.order),
        });
        self.0.note(command).await;
        AttemptOutcome::Done
    }
}

impl BackupRunner {
    /// Orders the backups that are due by plan, and deletes expired ones.
    async fn order_planned(&self) {
        let replica = &self.context.replica;
        let now = replica.now();
        for expired in replica.read(|state| state.expired_backups(now)) {
            self.note(Command::DeleteBackup(expired)).await;
        }
        if replica.read(|state| state.has_expired_final_backups(now)) {
            self.note(Command::ExpireFinalBackups(ExpireFinalBackups {})).await;
        }
        let utc_offset = jiff::Zoned::now().offset().seconds();
        let due = |state: &State| [state.due_backups(now), state.due_nightly(now, utc_offset)];
        for (application, service) in replica.read(due).concat() {
            let command = Command::OrderBackup(OrderBackup::new(application, service, BackupTask::Make));
            self.note(command).await;
        }
    }

    /// Deletes the objects of deleted backups, as recorded in the state. Other objects in a bucket stay.
    pub(crate) async fn sweep(self) {
        let abandoned = self.context.read(State::abandoned_objects);
        for (number, keys) in abandoned {
            if let Err(error) = self.delete(number, keys).await {
                tracing::warn!(bucket = number, %error, "could not delete old backups from a bucket; trying again in an hour");
            }
        }
    }

    async fn delete(&self, bucket: u32, mut keys: BTreeSet<String>) -> io::Result<()> {
        let store = self.open(bucket)?;
        while !keys.is_empty() {
            let rest = keys.iter().nth(SWEEP_BATCH).cloned();
            let rest = rest.map_or_else(BTreeSet::new, |first| keys.split_off(&first));
            store.delete(&keys).await?;
            let removed = RecordRemovedObjects { bucket, keys };
            self.note(Command::RecordRemovedObjects(removed)).await;
            keys = rest;
        }
        Ok(())
    }

    async fn delete_replaced(&self, due: &DueBackup) -> io::Result<()> {
        let order = due.order.order;
        let transfer = Transfer::new(due.application, &due.service, &self.context)?;
        if !transfer.is_directory() {
            // A copy is data that was loaded and never swapped.
            transfer.discard(SideDatabase::Loaded(order)).await?;
            return transfer.discard(SideDatabase::Kept(order)).await;
        }
        let args = ["discard", "--with", &order.to_string()];
        let attempt = (due, &mut Vec::new());
        let outcome = self.run_task(attempt, &args, stream::empty().boxed());
        outcome.await.map(|_| ())
    }
}
