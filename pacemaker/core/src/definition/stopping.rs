//! Stopping and starting an application. Its instances stay on their nodes, with all that they have written.

use common::api::definitions::Stopped;
use common::application::InstanceTypeSpec;
use common::id::ApplicationId;
use common::job::{JobKind, StepName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::update::is_background;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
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
    const NEEDS: Option<Feature> = Some(Feature::Definitions);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::application(self.application, if self.is_stopped { "stopped" } else { "started" }))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        application.check_scrubbed()?;
        let version = crate::services::renewal::idle_current_version(application)?.number;
        let target = VersionTarget::new(self.application, version);

        change.set_stopped(self.application, self.is_stopped.then_some(Stopped::All));
        Ok(if self.is_stopped {
            change.begin_job(JobKind::Stop, target, &[StepName::Stop])
        } else {
            change.begin_job(JobKind::Start, target, &[StepName::Start, StepName::Healthy])
        })
    }
}

impl Transition<'_> {
    /// Stops or starts an application. Its crons do not make up for the time in which it was stopped.
    pub(crate) fn set_stopped(&mut self, id: ApplicationId, stopped: Option<Stopped>) {
        if let Some(application) = self.application(id) {
            // Routers hold requests until the instances run.
            application.is_resuming |= application.stopped.is_some() && application.stopped != stopped;
            application.stopped = stopped;
        }
        self.adopt_crons(id);
    }
}

impl Application {
    /// True if the instances of a type do not run, because the application is stopped.
    pub fn has_stopped(&self, spec: &InstanceTypeSpec) -> bool {
        self.stopped.is_some_and(|stopped| stopped != Stopped::Background || spec.standalone)
    }

    /// Refuses changes to a preview whose data is still the original's.
    pub(crate) fn check_scrubbed(&self) -> Result<(), Rejection> {
        if self.stopped == Some(Stopped::Unscrubbed) {
            return Err(RejectionCode::VersionState.with("the data of this preview has not been scrubbed"));
        }
        Ok(())
    }
}

impl State {
    /// True for a private image, such as a database, without which the rest of a stopped application cannot run.
    pub(crate) fn runs_although_stopped(
        &self,
        application: &Application,
        version: &Version,
        spec: &InstanceTypeSpec,
    ) -> bool {
        let is_needed = application.stopped == Some(Stopped::Background)
            && self.supports(Feature::PrivateServers)
            && spec.runtime.image().is_some()
            && !is_background(version, spec);
        is_needed || self.serves_scrub(application, version, spec)
    }

    /// The sentence about a stopped application.
    pub(crate) fn describe_stopped(&self, application: &Application) -> Option<String> {
        let name = self.application_argument(application.id);
        Some(match application.stopped? {
            Stopped::All => format!("the application is stopped: `pm start {name}` starts it"),
            Stopped::Background => {
                format!("its workers and crons are stopped: `pm start {name}` starts them")
            }
            other @ (Stopped::Publishing | Stopped::Unscrubbed) => {
                format!("the application is {}", other.describe())
            }
        })
    }
}
