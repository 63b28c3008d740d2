//! Records the quantity that automatic scaling has chosen, with its reason. `pacemaker_views::scaling` decides it.

use common::id::{ApplicationId, InstanceTypeName, VersionNumber};
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_idle;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Scaling;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::scaling::scale::Scale;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Sets the quantity of a type, as its load demands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Autoscale {
    /// The application.
    pub application: ApplicationId,
    /// The version that was measured.
    pub version: VersionNumber,
    /// The type.
    pub instance_type: InstanceTypeName,
    /// The new quantity.
    pub quantity: u32,
    /// The measurement that causes the change, in words.
    pub reason: String,
    /// A description of the limit that prevents further growth.
    pub limit: Option<String>,
}

impl LogCommand for Autoscale {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        check_idle(application)?;
        if application.current != Some(self.version) {
            return Err(stale(format!("release {} is no longer current", self.version)));
        }

        let quantities = [(self.instance_type.clone(), self.quantity)].into();
        Scale { application: self.application, quantities }.apply(change)?;

        let scaling = Scaling {
            at: change.now(),
            quantity: self.quantity,
            reason: truncate_message(&self.reason),
            limit: self.limit.clone(),
        };
        if let Some(application) = change.application(self.application) {
            application.scalings.insert(self.instance_type.clone(), scaling);
        }

        Ok(Outcome::Done)
    }
}
