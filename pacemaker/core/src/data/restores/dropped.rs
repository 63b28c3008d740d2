//! Databases that are missing on a working server, because they were dropped or the server has lost its files.
//!
//! Unlike data that was lost with its node, this stops nothing: the application may create its database again.

use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::backups::final_backups;
use crate::data::backups::plans::backups_mut;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::backups;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

/// Records whether the server of a service lacks its database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordDropped {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the service's last order before the server was asked.
    pub last_order: u64,
    /// False if the database exists again.
    pub is_dropped: bool,
}

impl LogCommand for RecordDropped {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if last_order_if_idle(change.state, self.application, &self.service) != Some(self.last_order) {
            return Err(stale("the database may have been restored since"));
        }
        if let Some(backups) = backups_mut(change, self.application, &self.service) {
            backups.is_dropped = self.is_dropped;
        }
        Ok(Outcome::Done)
    }
}

/// The number of a service's last order. None while its database may be missing for a reason that the cluster
/// knows.
pub fn last_order_if_idle(state: &State, id: ApplicationId, service: &ServiceName) -> Option<u64> {
    let application = state.applications.get(&id)?;
    let backups = application.backups.get(service);
    let is_idle = backups::can_back_up(state, id, service)
        && !final_backups::is_being_deleted(state, application)
        && !application.needs_release
        && backups.is_none_or(|backups| backups.wanted.is_none());
    is_idle.then(|| backups.map_or(0, |backups| backups.orders))
}

/// Asks for a release, which creates a dropped database again and runs the release commands in it.
pub(crate) fn recreate_dropped(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.application(id) else {
        return;
    };

    application.needs_release = true;
    if let Some(version) = application.current.and_then(|current| application.versions.get_mut(&current)) {
        version.is_released = false;
    }
}
