//! Test restores: which backups are due for one, and the record of the result. A backup that cannot be restored does
//! not count as a backup.
//!
//! The newest backup of each service is tested as soon as it is made. If it is large, that test loads only the schema,
//! and a full test follows once a week. The end of an archive is tested after a full test of a backup.

use common::api::backups::{TestDepth, TestRestore};
use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::database;
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::limits::RECOVERY_WINDOW;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::{Backup, BackupLocation, Backups, POINT_AUTHOR};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Up to this size, restoring everything takes seconds, so each backup is tested in full.
const SMALL_BYTES: u64 = 100 << 20;
/// A full test is due after this time, and waits for an idle machine for `IDLE_TIMEOUT`: together, a week.
const FULL_INTERVAL: Span = Span::seconds(6 * 24 * 3_600);
const IDLE_TIMEOUT: Span = Span::seconds(24 * 3_600);
/// A failed test is repeated after this time, because its cause may have been a full disk.
const RETRY_INTERVAL: Span = Span::seconds(6 * 3_600);
/// The shortest time between two scheduled tests of an archive: each night, but not after each hourly backup.
const ARCHIVE_INTERVAL: Span = Span::seconds(18 * 3_600);

/// A backup that should be tested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueTest {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The backup.
    pub backup: Backup,
    /// The part to restore.
    pub depth: TestDepth,
    /// True if the test should wait while the machine of the service is busy.
    pub can_wait: bool,
}

/// The test that the newest backup of a service needs.
struct NextTest<'a> {
    backup: &'a Backup,
    depth: TestDepth,
    can_wait: bool,
}

/// Records the result of a test restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordTestRestore {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The result.
    pub test: TestRestore,
}

impl LogCommand for RecordTestRestore {
    fn needs(&self) -> Option<Feature> {
        Some(if self.test.is_of_archive() { Feature::IndependentRestores } else { Feature::TemporaryBackups })
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if change.state.backups_of(self.application, &self.service).is_none() {
            return Err(stale(format!("`{}` was deleted", self.service)));
        }

        let shortened = |text: &String| truncate_message(text);
        let test = TestRestore {
            contents: self.test.contents.as_ref().map(shortened),
            failure: self.test.failure.as_ref().map(shortened),
            ..self.test
        };

        if let Some(backups) = change.backups(self.application, &self.service) {
            if test.is_of_archive() {
                backups.archive.tested = Some(test);
                return Ok(Outcome::Done);
            }
            if test.failure.is_none() && test.depth == TestDepth::Full {
                backups.proven = Some(test.clone());
            }
            backups.tested = Some(test);
            backups.prune(Feature::TemporaryBackups.since());
        }
        Ok(Outcome::Done)
    }
}

impl Backups {
    /// The last test, if it failed.
    pub(crate) fn failed_test(&self) -> Option<&TestRestore> {
        self.tested.as_ref().filter(|test| test.failure.is_some())
    }

    /// The number of the last backup that passed a full test.
    pub(crate) fn last_good(&self) -> Option<u64> {
        self.proven.as_ref().map(|test| test.backup)
    }

    /// The last test, and the last full test that succeeded, unless they are the same.
    pub(crate) fn test_views(&self) -> Vec<TestRestore> {
        let mut tests: Vec<TestRestore> = self.tested.iter().chain(&self.proven).cloned().collect();
        tests.dedup();
        tests
    }

    /// The end of the archive, if it needs a test. A test is due each week, even if no backup succeeds.
    fn untested_archive(&self, now: Timestamp) -> Option<Backup> {
        let chain = self.archive.chains.last()?;
        let newest = self.ordinary_backups().next_back();

        let is_due = match &self.archive.tested {
            None => self.proven.is_some() || now.since(chain.since()) >= ARCHIVE_INTERVAL,
            Some(last) => {
                let age = now.since(last.at);
                let is_requested =
                    newest.and_then(|backup| backup.requested_by.as_deref()).is_some_and(|by| by != POINT_AUTHOR);
                let follows_backup = self.proven.as_ref().is_some_and(|proven| proven.at > last.at);
                let is_due_after_backup = follows_backup && (is_requested || age >= ARCHIVE_INTERVAL);
                let age_max = if last.failure.is_some() { RETRY_INTERVAL } else { RECOVERY_WINDOW };
                is_due_after_backup || age >= age_max
            }
        };

        is_due.then(|| Backup {
            restored_size: newest.and_then(|backup| backup.restored_size),
            ..Backup::new(chain.until(), PackageReference::empty(), BackupLocation::Archive)
        })
    }

    /// The test that the newest backup needs now, if any.
    fn next_test(&self, has_schema: bool, now: Timestamp) -> Option<NextTest<'_>> {
        let newest = self.ordinary_backups().next_back()?;
        let is_untested = self.tested.as_ref().is_none_or(|test| test.backup != newest.number);
        let full_test = NextTest { backup: newest, depth: TestDepth::Full, can_wait: false };

        if let Some(failed) = self.failed_test() {
            // Only a full test may clear the alarm.
            let is_due = is_untested || now.since(failed.at) >= RETRY_INTERVAL;
            return is_due.then_some(full_test);
        }
        if newest.restored_size.unwrap_or(newest.content.size) <= SMALL_BYTES {
            return is_untested.then_some(full_test);
        }
        if is_untested && has_schema {
            return Some(NextTest { depth: TestDepth::Schema, ..full_test });
        }

        let due_at = match &self.proven {
            Some(proven) if proven.backup == newest.number => return None,
            Some(proven) => proven.at.after(FULL_INTERVAL),
            None => self.ordinary_backups().next()?.at,
        };
        (now >= due_at).then_some(NextTest { can_wait: now < due_at.after(IDLE_TIMEOUT), ..full_test })
    }
}

impl State {
    /// The backups that should be tested now.
    pub fn due_tests(&self, now: Timestamp) -> Vec<DueTest> {
        if !self.supports(Feature::TemporaryBackups) {
            return Vec::new();
        }

        self.all_backups()
            .filter_map(|(application, service, backups)| {
                let kind = self.kind_by_name(application, service)?;
                let has_schema = database(kind.as_str()).is_some_and(|kind| !kind.client.tables.is_empty());
                let (backup, depth, can_wait) = match backups.next_test(has_schema, now) {
                    Some(test) => (test.backup.clone(), test.depth, test.can_wait),
                    None if self.supports(Feature::IndependentRestores) => {
                        (backups.untested_archive(now)?, TestDepth::Full, false)
                    }
                    None => return None,
                };

                self.may_test(application.id, service).then(|| DueTest {
                    application: application.id,
                    service: service.clone(),
                    backup,
                    depth,
                    can_wait,
                })
            })
            .collect()
    }

    /// False while the service is needed for something else. A test that is running then ends without a result.
    pub fn may_test(&self, id: ApplicationId, service: &ServiceName) -> bool {
        self.applications.get(&id).is_some_and(|application| {
            application.backups.get(service).is_some_and(|backups| backups.wanted.is_none())
                && !self.is_being_deleted(application)
                && self.silent_machine(application, service).is_none()
                && !self.is_moving(application, service)
                && self.server_of(id, service).is_none_or(|server| server.upgrade.is_none())
                && self.can_back_up(id, service)
        })
    }
}
