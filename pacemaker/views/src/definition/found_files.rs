//! Chooses the time at which found files are kept for the nightly backup, which only reads kept paths.
//! `dropped_files` decides which files those are.

use common::application::image::VOLUMES;
use common::application::keep;
use common::id::{ApplicationId, ServiceName};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;

use crate::data::backups::nightly::{FIRST_BACKUP_AFTER, is_backup_near};
use crate::definition::dropped_files::CheckedChange;

/// The applications whose found files should be kept now, because their nightly backup is near. `utc_offset` is the
/// offset of the leader's time zone, in seconds.
pub fn due_tonight(state: &State, now: Timestamp, utc_offset: i32) -> Vec<ApplicationId> {
    let is_due = |application: &Application| {
        let Some(current) = application.current_version() else { return false };
        let store = if current.spec.images().next().is_some() { VOLUMES } else { keep::SERVICE };
        let Ok(store) = ServiceName::parse(store) else { return false };

        let is_off = application.backups.get(&store).is_some_and(|backups| backups.is_off);
        let is_settled = now.since(current.created) >= FIRST_BACKUP_AFTER
            && application.busy_with().is_none()
            && application.rules.trial.is_none()
            && application.orders().next().is_none();
        !is_off
            && is_settled
            && is_backup_near(application.id, &store, now, utc_offset)
            && CheckedChange::of_nightly_backup(state, application.id).is_some()
    };

    state.applications().values().filter(|application| is_due(application)).map(|application| application.id).collect()
}
