//! Test restores: which backups are due for a test, and how the results are shown.
//!
//! The newest backup of each service is tested as soon as it is made. If it is large, that test loads only the schema,
//! and a full test follows once a week. The end of an archive is tested after a full test of a backup.

use common::api::backups::{TestDepth, TestRestore};
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::database;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::backups::{final_backups, nightly};
use pacemaker_core::limits::RECOVERY_WINDOW;
use pacemaker_core::lookups::{backups, data_owners, service_kinds, takeovers};
use pacemaker_core::records::backups::{Backup, BackupLocation, Backups, POINT_AUTHOR};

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

/// The last test, and the last full test that succeeded, unless they are the same.
pub(crate) fn test_views(backups: &Backups) -> Vec<TestRestore> {
    let mut tests: Vec<TestRestore> = backups.tested.iter().chain(&backups.proven).cloned().collect();
    tests.dedup();
    tests
}

/// The end of the archive, if it needs a test. A test is due each week, even if no backup succeeds.
fn untested_archive(backups: &Backups, now: Timestamp) -> Option<Backup> {
    let chain = backups.archive.chains.last()?;
    let newest = backups.ordinary_backups().next_back();

    let is_due = match &backups.archive.tested {
        None => backups.proven.is_some() || now.since(chain.since()) >= ARCHIVE_INTERVAL,
        Some(last) => {
            let age = now.since(last.at);
            let is_requested =
                newest.and_then(|backup| backup.requested_by.as_deref()).is_some_and(|by| by != POINT_AUTHOR);
            let follows_backup = backups.proven.as_ref().is_some_and(|proven| proven.at > last.at);
            let is_due_after_backup = follows_backup && (is_requested || age >= ARCHIVE_INTERVAL);
            let age_max = if last.failure.is_some() { RETRY_INTERVAL } else { RECOVERY_WINDOW };
            is_due_after_backup || age >= age_max
        }
    };

    is_due.then(|| Backup {
        restored_size: newest.and_then(|backup| backup.restored_size),
        ..Backup::unlisted(chain.until(), BackupLocation::Archive)
    })
}

/// The test that the newest backup needs now, if any.
fn next_test(backups: &Backups, has_schema: bool, now: Timestamp) -> Option<NextTest<'_>> {
    let newest = backups.ordinary_backups().next_back()?;
    // The backups of a database that has slept since have the same object, and so share their test.
    let covers_newest = |test: &TestRestore| {
        let is_same = |tested: &Backup| (&tested.content, &tested.place) == (&newest.content, &newest.place);
        let can_repeat = newest.reading.is_some() && newest.packs.is_none();
        test.backup == newest.number
            || (can_repeat && backups.kept.iter().any(|tested| tested.number == test.backup && is_same(tested)))
    };
    let is_untested = !backups.tested.as_ref().is_some_and(covers_newest);
    let full_test = NextTest { backup: newest, depth: TestDepth::Full, can_wait: false };

    if let Some(failed) = backups.failed_test() {
        // Only a full test may clear the alarm.
        let is_due = failed.backup != newest.number || now.since(failed.at) >= RETRY_INTERVAL;
        return is_due.then_some(full_test);
    }
    if newest.restored_size.unwrap_or(newest.content.size) <= SMALL_BYTES {
        return is_untested.then_some(full_test);
    }
    if is_untested && has_schema {
        return Some(NextTest { depth: TestDepth::Schema, ..full_test });
    }

    let due_at = match &backups.proven {
        Some(proven) if covers_newest(proven) => return None,
        Some(proven) => proven.at.after(FULL_INTERVAL),
        None => backups.ordinary_backups().next()?.at,
    };
    (now >= due_at).then_some(NextTest { can_wait: now < due_at.after(IDLE_TIMEOUT), ..full_test })
}

/// The backups that should be tested now.
pub fn due_tests(state: &State, now: Timestamp) -> Vec<DueTest> {
    nightly::all_backups(state)
        .filter_map(|(application, service, backups)| {
            let kind = service_kinds::kind_by_name(state, application, service)?;
            let has_schema = database(kind.as_str()).is_some_and(|kind| !kind.client.tables.is_empty());
            let (backup, depth, can_wait) = match next_test(backups, has_schema, now) {
                Some(test) => (test.backup.clone(), test.depth, test.can_wait),
                None => (untested_archive(backups, now)?, TestDepth::Full, false),
            };

            may_test(state, application.id, service).then(|| DueTest {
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
pub fn may_test(state: &State, id: ApplicationId, service: &ServiceName) -> bool {
    state.applications().get(&id).is_some_and(|application| {
        application.backups.get(service).is_some_and(|backups| backups.wanted.is_none())
            && !final_backups::is_being_deleted(state, application)
            && takeovers::silent_machine(state, application, service).is_none()
            && !data_owners::is_moving(state, application, service)
            && state.server_of(id, service).is_none_or(|server| server.upgrade.is_none())
            && backups::can_back_up(state, id, service)
    })
}
