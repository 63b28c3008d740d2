//! Showing a variable or the credentials of a service to a user, which the audit log records.

use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use common::settings::VariableName;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Records that a user is about to be shown a variable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevealVariable {
    /// The application.
    pub application: ApplicationId,
    /// The variable.
    pub name: VariableName,
}

impl LogCommand for RevealVariable {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("read the value of `{}`", self.name);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?.check_not_managed()?;
        Ok(Outcome::Done)
    }
}

/// Records that a user is about to be shown the credentials of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevealCredentials {
    /// The application.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

impl LogCommand for RevealCredentials {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::RevealedCredentials)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::application(self.application, format!("read the credentials of `{}`", self.service)))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?.check_not_managed()?;
        Ok(Outcome::Done)
    }
}
