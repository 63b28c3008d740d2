//! Storing the header with which an application's rehearsals log in.

use common::id::ApplicationId;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::records::rehearsals::SealedLogin;
use crate::state::State;
use crate::transition::Transition;

/// Stores or removes the login of an application's rehearsals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetRehearsalLogin {
    /// The application.
    pub application: ApplicationId,
    /// The login. None removes it.
    pub login: Option<SealedLogin>,
}

impl LogCommand for SetRehearsalLogin {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::RehearsalEvidence)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let verb = if self.login.is_some() { "stored" } else { "removed" };
        Some(AuditMessage::application(self.application, format!("{verb} the login for rehearsals")))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?.check_not_managed()?;

        if let Some(application) = change.application(self.application) {
            application.rehearsal_login.clone_from(&self.login);
        }
        Ok(Outcome::Done)
    }
}
