//! Test restores: a backup is loaded next to the live data as in a real restore, counted, and deleted again.
//!
//! Tests run one at a time, and give way to everything else that is done with a service.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use common::api::backups::{TestDepth, TestRestore};
use common::id::{ApplicationId, ServiceName};
use common::server_copies::CopyPurpose;
use common::time::Span;
use futures_util::StreamExt as _;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordTestRestore};
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::backups::orders::BackupOrder;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::data::backups::test_restores::{self, DueTest};
use pacemaker_views::managed_servers::settings;
use tokio::time::Instant;

use crate::data::bucket::{PROBE_OBJECT, open_known};
use crate::data::restores::RestoreResource;
use crate::data::server_copies::WantedCopy;
use crate::data::{Attempt, BackupRunner};
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::services::{ServiceError, SideDatabase, TEST_LOAD_NUMBER, Transfer};

/// The time between two looks for backups to test.
const POLL_DELAY: Duration = Duration::from_secs(5);
/// A failure only counts if it happens twice, because an import or a restart of the server can disturb a test.
const TRIES: u32 = 2;

/// The duty to test backups.
#[derive(Clone, Debug)]
pub(crate) struct TestRestores(pub(crate) BackupRunner);

/// The failures of each service's test that have not been recorded yet.
type Failures = BTreeMap<(ApplicationId, ServiceName), u32>;

impl Duty for TestRestores {
    type Key = ();
    type Task = Failures;

    fn due(&mut self, _: &State) -> Vec<((), Failures)> {
        vec![((), Failures::new())]
    }

    async fn attempt(&self, failures: &mut Failures) -> AttemptOutcome {
        let replica = &self.0.context.replica;
        let now = replica.now();
        let earlier_failures = std::mem::take(failures);

        for due in replica.read(|state| test_restores::due_tests(state, now)) {
            let Some(test) = self.0.try_test(&due).await else {
                continue;
            };

            let application = due.application;
            let service = due.service;
            if let Some(reason) = &test.failure {
                let key = (application, service.clone());
                let count = earlier_failures.get(&key).map_or(1, |count| count + 1);
                if count < TRIES {
                    failures.insert(key, count);
                    continue;
                }
                tracing::error!(
                    %application,
                    %service,
                    backup = test.backup,
                    reason,
                    "could not restore a backup in a test"
                );
            }

            let command = RecordTestRestore { application, service, test };
            self.0.propose_or_log(Command::RecordTestRestore(command)).await;
        }

        AttemptOutcome::RetryAfter(POLL_DELAY)
    }
}

impl BackupRunner {
    /// Runs a test, and removes its data. There is no result if it had to wait, or says nothing about the backup.
    async fn try_test(&self, due: &DueTest) -> Option<TestRestore> {
        let application = due.application;
        let service = &due.service;
        if !self.is_good_time(due).await || !self.does_bucket_respond().await {
            return None;
        }

        let transfer = Transfer::new(application, service, &self.context).ok()?;
        let replica = &self.context.replica;
        let must_give_way = |state: &State| (!test_restores::may_test(state, application, service)).then_some(());
        if replica.read(must_give_way).is_some() {
            return None;
        }

        let _mark = self.context.tested_service.mark(ServiceReference { application, service: service.clone() });
        let started = Instant::now();
        let outcome = if transfer.has_client() {
            tokio::select! {
                biased;
                () = replica.wait_for(must_give_way) => None,
                outcome = self.load_and_count(due, &transfer) => Some(outcome),
            }
        } else {
            // The thread that loads keys cannot be stopped. It would add keys after they have been discarded.
            let outcome = self.load_and_count(due, &transfer).await;
            replica.read(must_give_way).is_none().then_some(outcome)
        };
        let took = Span(u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX));

        if let Err(error) = self.discard(&order_of(due), &[SideDatabase::Loaded(TEST_LOAD_NUMBER)]).await {
            tracing::info!(
                %application,
                %service,
                %error,
                "could not delete the data of a test restore: the next one will"
            );
        }

        let (contents, failure) = match outcome? {
            Ok(contents) => (contents, None),
            Err(error) if is_unreachable(&error) => {
                tracing::debug!(%application, %service, %error, "could not reach a service to test its backup");
                return None;
            }
            // The tests of backups report a full disk. As a verdict on the archive, it would make restores prefer older
            // data to the archive.
            Err(ServiceError::NoSpace(_)) if due.backup.place == BackupLocation::Archive => {
                return None;
            }
            Err(_) if !self.does_bucket_respond().await => return None,
            Err(error) => (None, Some(error.to_string())),
        };

        Some(TestRestore { backup: due.backup.number, depth: due.depth, at: replica.now(), took, contents, failure })
    }

    /// False during an outage of the bucket. That says nothing about a backup, and other work reports it.
    async fn does_bucket_respond(&self) -> bool {
        let Some(number) = self.context.read(|state| state.buckets().current) else {
            return true;
        };
        async { open_known(&self.context, number)?.written(PROBE_OBJECT).await }.await.is_ok()
    }

    /// False while the machine is busy and the test can wait.
    async fn is_good_time(&self, due: &DueTest) -> bool {
        let machine = self.machine_of(due.application, &due.service).await;
        // Idle means that half of the processors are free.
        let is_busy = machine.is_some_and(|(load, _)| load.load_milli > u64::from(load.cpus) * 500);
        !(due.can_wait && is_busy)
    }

    /// Loads the backup, and returns what the client has counted.
    async fn load_and_count(&self, test: &DueTest, transfer: &Transfer) -> Result<Option<String>, ServiceError> {
        let due = order_of(test);
        let attempt = Attempt { due: &due, tried: &mut Vec::new() };

        // A second set of keys would make the server evict live keys, or refuse the application's writes.
        if self.context.read(|state| settings::has_memory_limit(state, test.application, &test.service)) {
            let mut bytes = self.read(&test.backup).await?;
            while bytes.next().await.transpose()?.is_some() {}
            return Ok(Some("only read, because the server has a memory limit".to_owned()));
        }
        if !transfer.has_client() {
            self.load(attempt, transfer, &test.backup).await?;
            return Ok(None);
        }

        if let Some(host) = self.copy_host(&due) {
            transfer.admit_if_locked_out().await?;
            let is_schema_only = test.depth == TestDepth::Schema;
            let wanted = WantedCopy { host, source: &test.backup, purpose: CopyPurpose::Test, is_schema_only };
            return Ok(Box::pin(self.server_copies().make_copy(&attempt, wanted)).await?.contents);
        }

        let mut args = vec!["test"];
        match test.depth {
            TestDepth::Schema => args.push("--schema"),
            TestDepth::Full => {
                self.check_capacity(&attempt, &test.backup, RestoreResource::DiskForTest).await?;
            }
        }

        if transfer.is_managed() {
            transfer.admit().await?;
        }
        let output = if transfer.is_directory() {
            self.feed_backup(attempt, &args, &test.backup).await?
        } else {
            let prepared = self.prepare_database(&attempt, transfer, &test.backup).await?;
            let (database, bytes) = prepared.ok_or_else(|| io::Error::other("the server has no place for a test"))?;
            args.extend(["--database", &database]);
            self.watching_disk(&due, self.feed(attempt, &args, bytes)).await?
        };

        let output = String::from_utf8_lossy(&output);
        Ok(output.lines().next_back().map(str::to_owned))
    }
}

/// The order that a test acts as.
fn order_of(test: &DueTest) -> DueOrder {
    DueOrder {
        application: test.application,
        service: test.service.clone(),
        order: BackupOrder::backup(TEST_LOAD_NUMBER),
    }
}

fn is_unreachable(error: &ServiceError) -> bool {
    match error {
        ServiceError::Unreachable(_) | ServiceError::NotReady(_) | ServiceError::Interrupted(_) => true,
        ServiceError::NoSpace(_)
        | ServiceError::Incomplete(_)
        | ServiceError::Undone(_)
        | ServiceError::RedisReply(_) => false,
        ServiceError::Other(error) => error.kind() == io::ErrorKind::ConnectionRefused,
    }
}
