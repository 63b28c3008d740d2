//! Finds the backup that a sleeping database would only repeat. Its object then serves again, and nothing is woken.

use common::api::buckets::ENCRYPTED_SUFFIX;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::copies;
use pacemaker_core::records::backups::orders::OrderKind;
use pacemaker_core::records::backups::{Backup, BackupLocation};

/// The time by which a change must precede a backup. It covers the delay of reports, and corrections of clocks.
const CLOCK_MARGIN: Span = Span::seconds(60);

/// The backup that has the data which a scheduled order would read from a sleeping server. `changed` is the last change
/// of its data.
pub fn repeatable_backup(state: &State, due: &DueOrder, changed: Timestamp) -> Option<Backup> {
    let is_scheduled = due.order.kind == OrderKind::BackUp(None) && due.order.requested_by.is_none();
    let backups = copies::backups_of(state, due.application, &due.service)?;
    if !is_scheduled || backups.failed_test().is_some() {
        return None;
    }

    let last_change = changed.max(backups.replaced_at.unwrap_or_default());
    let newest = backups.ordinary_backups().next_back()?;
    let is_current = newest.reading.as_ref()?.began > last_change.after(CLOCK_MARGIN);
    (is_current && is_where_new_backups_go(state, newest)).then(|| newest.clone())
}

fn is_where_new_backups_go(state: &State, backup: &Backup) -> bool {
    let buckets = state.buckets();
    match &backup.place {
        BackupLocation::Pacemakers => buckets.current.is_none(),
        BackupLocation::Bucket { number, key } => {
            buckets.current == Some(*number) && buckets.is_encrypted == key.ends_with(ENCRYPTED_SUFFIX)
        }
        BackupLocation::Beside { .. }
        | BackupLocation::Archive
        | BackupLocation::ArchiveOf(_)
        | BackupLocation::ServerOf(_) => false,
    }
}
