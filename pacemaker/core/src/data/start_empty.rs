//! The command that gives up data that was lost with its node. `lost` describes the alternatives.

use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::lost::{clear_loss, place_lost_data};
use crate::data::restores::dropped::recreate_dropped;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{copies, losses};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Gives up lost data: whatever uses the data starts without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartEmpty {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

impl LogCommand for StartEmpty {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("gave up the lost data of `{}`", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Self { application, service } = self;
        let record = change.state.find_application(*application)?;
        if losses::is_restoring(record, service) {
            let reason = format!("a backup of `{service}` is being restored: wait until it has finished");
            return Err(RejectionCode::Busy.with(reason));
        }

        if losses::loss_of(change.state, record, service).is_none() {
            if copies::is_dropped(change.state, *application, service) {
                recreate_dropped(change, *application);
                return Ok(Outcome::Done);
            }
            let reason = format!("`{service}` was not lost: it still has its data");
            return Err(RejectionCode::Invalid.with(reason));
        }

        place_lost_data(change, *application, service)?;
        clear_loss(change, *application, service);
        self.record_time(change);
        Ok(Outcome::Done)
    }
}

impl StartEmpty {
    /// Makes a new backup due. The user has given up on the older ones, often because they cannot be read.
    fn record_time(&self, change: &mut Transition<'_>) {
        if !change.state.follows(ReplayRule::RestoreHolds) {
            return;
        }

        let now = change.now();
        if let Some(record) = change.application(self.application)
            && let Some(backups) = record.backups.get_mut(&self.service)
        {
            backups.emptied_at = Some(now);
        }
    }
}
