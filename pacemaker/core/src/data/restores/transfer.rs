//! Exports from a service and imports into it, whose data does not go through the log.

use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::previews;
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Records who exported data from a service or imported data into it. The state itself does not see a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordTransfer {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// True for an import, false for an export.
    pub is_import: bool,
}

impl LogCommand for RecordTransfer {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        // The entry is written before the data is copied, so it cannot say that the copy has succeeded.
        let action = match (self.is_import, state.supports(Feature::History)) {
            (true, true) => "began an import into",
            (false, true) => "began an export from",
            (true, false) => "imported data into",
            (false, false) => "exported data from",
        };
        let text = format!("{action} `{}`", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    /// Only adds an entry to the audit log, or refuses an export.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if !self.is_import
            && let Some(application) = change.state.applications.get(&self.application)
        {
            previews::check_data_may_leave(change.state, application)?;
        }
        Ok(Outcome::Done)
    }
}
