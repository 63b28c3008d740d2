//! Setting the schedule on which an application's recovery is proven. The leader begins the rehearsals that are due.

use common::id::ApplicationId;
use common::time::Span;
use serde::{Deserialize, Serialize};

use crate::limits::PROOF_INTERVAL_MIN;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::ProofSchedule;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Sets how often the recovery of an application is proven.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleProofs {
    /// The application.
    pub application: ApplicationId,
    /// The time between two proofs. None removes the schedule.
    pub every: Option<Span>,
}

impl LogCommand for ScheduleProofs {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = match self.every {
            Some(every) => format!("scheduled a proof of its recovery every {every}"),
            None => "stopped the scheduled proofs of its recovery".to_owned(),
        };
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?.check_not_managed()?;
        if self.every.is_some_and(|every| every < PROOF_INTERVAL_MIN) {
            let reason = format!("the time between two proofs must be at least {PROOF_INTERVAL_MIN}");
            return Err(RejectionCode::Invalid.with(reason));
        }

        let now = change.now();
        if let Some(application) = change.application(self.application) {
            // Setting the schedule again must not hide that a proof is overdue.
            let since = application.proof_schedule.map_or(now, |schedule| schedule.since);
            application.proof_schedule = self.every.map(|every| ProofSchedule { every, since });
        }
        Ok(Outcome::Done)
    }
}
