//! Finds the data that a restore or an import replaced, once it has expired or must be deleted from its server.

use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::DeleteBackup;
use pacemaker_core::data::backups::nightly;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::previews;
use pacemaker_core::records::backups::Backup;
use pacemaker_core::records::backups::orders::BackupOrder;

use crate::data::lost_writes::has_unaccepted_writes;

/// Replaced data that has been kept long enough, and the scheduled backups that a preview has from an earlier format.
/// The empty data that the cluster replaces in a new preview stays only until its job has ended.
pub fn expired_backups(state: &State, now: Timestamp) -> Vec<DeleteBackup> {
    nightly::all_backups(state)
        .flat_map(|(application, service, backups)| {
            let is_disposable = previews::is_disposable(state, application);
            let keeps_replaced = !is_disposable || application.busy_with().is_some() || backups.wanted.is_some();
            let expired = backups.kept.iter().filter(move |backup| {
                let is_old =
                    backup.expires.is_some_and(|at| at <= now) && !has_unaccepted_writes(state, application, backup);
                let is_unwanted = (is_disposable && is_scheduled(backup))
                    || (!keeps_replaced && backup.is_replaced_data() && backup.requested_by.is_none());
                backup.left_on.is_none() && (is_old || is_unwanted)
            });
            expired.map(|backup| DeleteBackup {
                application: application.id,
                service: service.clone(),
                number: backup.number,
            })
        })
        .collect()
}

/// True for a backup that the cluster has made by itself, on a schedule or for its own backup.
fn is_scheduled(backup: &Backup) -> bool {
    let is_plain = backup.requested_by.is_none() && backup.occasion.is_none() && backup.expires.is_none();
    backup.set.map_or(is_plain, |set| set.is_for_cluster)
}

/// Data next to the live data that must be deleted, with the orders that put it there.
pub fn discarded_data(state: &State) -> Vec<DueOrder> {
    nightly::all_backups(state)
        .flat_map(|(application, service, backups)| {
            backups.discarded.iter().map(move |order| DueOrder {
                application: application.id,
                service: service.clone(),
                order: BackupOrder::backup(*order),
            })
        })
        .collect()
}
