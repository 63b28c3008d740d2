//! The command that deletes a managed server with its data.

use common::id::{ApplicationId, ServiceName};
use common::job::JobKind;
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_busy;
use crate::applications::delete::DeleteApplication;
use crate::job_steps::abort::AbortJob;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Deletes a managed server with its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveServer {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

impl LogCommand for RemoveServer {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Some(server) = change.state.server_of(self.application, &self.service) else {
            return Ok(Outcome::Done);
        };
        let id = server.id;

        if let Some(running) = server.job.and_then(|job| change.state.job(job)) {
            if running.kind == JobKind::Delete {
                return Ok(Outcome::Done);
            }
            let abort = AbortJob { job: running.id };
            abort.apply(change)?;
        }

        check_busy(change.state.find_application(id)?)?;
        DeleteApplication { application: id }.begin(change, &[])
    }
}
