//! Finds the data that a restore or an import replaced, once it has expired or must be deleted from its server.

use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::DeleteBackup;
use pacemaker_core::data::backups::nightly;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::records::backups::orders::BackupOrder;

/// Replaced data that has been kept long enough.
pub fn expired_backups(state: &State, now: Timestamp) -> Vec<DeleteBackup> {
    nightly::all_backups(state)
        .flat_map(|(application, service, backups)| {
            let expired = backups
                .kept
                .iter()
                .filter(|backup| backup.left_on.is_none() && backup.expires.is_some_and(|at| at <= now));
            expired.map(|backup| DeleteBackup {
                application: application.id,
                service: service.clone(),
                number: backup.number,
            })
        })
        .collect()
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
