//! The largest backup that the pacemakers store, and the notice before a service reaches it.

use common::id::ServiceName;
use common::size::ByteSize;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::Backups;

use crate::data::backups::nightly::NO_SPACE;

/// The largest backup on the pacemakers, which all keep a copy. Larger ones belong in a bucket.
pub const BACKUP_MAX_BYTES: u64 = 1 << 30;
/// The size from which users get notice: 70 % of the limit. Data that grows by a tenth a month has four months left.
const NOTICE_BYTES: u64 = BACKUP_MAX_BYTES * 7 / 10;

/// A service whose backups will soon be too large for the pacemakers.
pub(crate) struct LargeBackup<'a> {
    pub(crate) service: &'a ServiceName,
    /// The name of this kind of backup for users.
    noun: &'static str,
    size: u64,
}

impl LargeBackup<'_> {
    /// The size, the limit and the remedy, as a sentence without a period.
    pub(crate) fn describe(&self) -> String {
        format!(
            "The last {} of `{}` has {}, and backups over the limit of {} fail: {NO_SPACE}",
            self.noun,
            self.service,
            ByteSize(self.size),
            ByteSize(BACKUP_MAX_BYTES)
        )
    }
}

/// The services of an application whose backups are near the limit. With a bucket, there is no limit.
pub(crate) fn large_backups<'a>(state: &State, application: &'a Application) -> Vec<LargeBackup<'a>> {
    if state.buckets().current.is_some() {
        return Vec::new();
    }

    application
        .backups
        .iter()
        .filter_map(|(service, backups)| largest_recent(service, backups))
        .filter(|backup| backup.size >= NOTICE_BYTES)
        .collect()
}

/// The larger of a service's last backup and the last base backup of its archive.
fn largest_recent<'a>(service: &'a ServiceName, backups: &Backups) -> Option<LargeBackup<'a>> {
    let last = backups.ordinary_backups().next_back();
    let base = backups.archive.chains.last().and_then(|chain| chain.files.first());

    [("backup", last), ("base backup", base)]
        .into_iter()
        .filter_map(|(noun, backup)| Some(LargeBackup { service, noun, size: backup?.size() }))
        .max_by_key(|backup| backup.size)
}
