//! Stopping and starting an application. Its instances stay on their nodes, with all that they have written.

use common::api::definitions::Stopped;
use common::id::ApplicationId;
use common::job::{JobKind, StepName};
use serde::{Deserialize, Serialize};

use crate::crons::{assigned, versions};
use crate::jobs::lifecycle::begin_job;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::VersionTarget;
use crate::records::outcome::{Outcome, Rejection};
use crate::services::renewal::idle_current_version;
use crate::state::State;
use crate::transition::Transition;

/// Stops or starts the instances and crons of an application. Its managed servers keep running, for backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetStopped {
    /// The application.
    pub application: ApplicationId,
    /// False to start it.
    pub is_stopped: bool,
}

impl LogCommand for SetStopped {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::application(self.application, if self.is_stopped { "stopped" } else { "started" }))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        application.check_scrubbed()?;
        let version = idle_current_version(application)?.number;
        let target = VersionTarget::new(self.application, version);

        set_stopped(change, self.application, self.is_stopped.then_some(Stopped::All));
        Ok(if self.is_stopped {
            begin_job(change, JobKind::Stop, target, &[StepName::Stop])
        } else {
            begin_job(change, JobKind::Start, target, &[StepName::Start, StepName::Healthy])
        })
    }
}

/// Stops or starts an application. Its crons do not make up for the time in which it was stopped.
pub(crate) fn set_stopped(change: &mut Transition<'_>, id: ApplicationId, stopped: Option<Stopped>) {
    if let Some(application) = change.application(id) {
        // Routers hold requests until the instances run.
        application.is_resuming |= application.stopped.is_some() && application.stopped != stopped;
        application.stopped = stopped;
        application.has_older_queue &= stopped == Some(Stopped::Background);
    }
    if stopped == Some(Stopped::All) {
        assigned::abort_commands(change, id, "the application was stopped");
    }
    versions::adopt_crons(change, id);
}
