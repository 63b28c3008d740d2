//! Records whether the requests to an application fail or are slow.

use common::api::conditions::ConditionView;
use common::id::ApplicationId;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Records that the requests to an application have begun or ceased to fail or to be slow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordTrouble {
    /// The application.
    pub application: ApplicationId,
    /// The trouble, if there is any.
    pub trouble: Option<ConditionView>,
}

impl LogCommand for RecordTrouble {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?;
        if let Some(application) = change.application(self.application) {
            application.trouble.clone_from(&self.trouble);
        }
        Ok(Outcome::Done)
    }
}
