//! Adding and removing log drains. Hearts do the sending.

use common::id::{ApplicationId, InstanceId, LogDrainId};
use serde::{Deserialize, Serialize};

use crate::limits::LOG_DRAINS_PER_APPLICATION_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::log_drains::LogDrain;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::settings::Sealed;
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;

/// Adds a log drain. Adding the same URL again changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddLogDrain {
    /// The application.
    pub application: ApplicationId,
    /// The receiver's URL.
    pub url: Sealed,
    /// The part of the URL that is not secret.
    pub receiver: String,
}

impl LogCommand for AddLogDrain {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("added a log drain to {}", self.receiver);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        state.find_application(self.application)?;
        check_text("the host of a log drain", &self.receiver)?;

        let existing = state.log_drains(self.application);
        if existing.iter().any(|drain| drain.url == self.url) {
            return Ok(Outcome::Done);
        }
        if existing.len() >= LOG_DRAINS_PER_APPLICATION_MAX {
            let reason = format!(
                "an application can have at most {LOG_DRAINS_PER_APPLICATION_MAX} log drains: remove one first"
            );
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        insert_log_drain(change, self.application, &self.receiver, &self.url);
        Ok(Outcome::Done)
    }
}

/// Removes a log drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveLogDrain {
    /// The application.
    pub application: ApplicationId,
    /// The drain.
    pub drain: LogDrainId,
}

impl RemoveLogDrain {
    fn find<'state>(&self, state: &'state State) -> Option<&'state LogDrain> {
        state.log_drains(self.application).iter().find(|drain| drain.id == self.drain)
    }
}

impl LogCommand for RemoveLogDrain {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let text = format!("removed the log drain to {}", self.find(state)?.receiver);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?;
        if self.find(change.state).is_none() {
            let drain = self.drain;
            let argument = change.state.application_argument(self.application);
            let reason =
                format!("the application has no log drain {drain}: `pm app log-drain list {argument}` shows them");
            return Err(RejectionCode::Invalid.with(reason));
        }

        change.remove_log_drains(self.application, |id| id == self.drain);
        Ok(Outcome::Done)
    }
}

pub(crate) fn insert_log_drain(change: &mut Transition<'_>, id: ApplicationId, receiver: &str, url: &Sealed) {
    let state = &*change.state;
    let instances = state.versions_of(id).flat_map(|version| state.instances_of(version));
    let drain = LogDrain {
        id: LogDrainId(state.log_drains.last.saturating_add(1)),
        url: url.clone(),
        receiver: receiver.to_owned(),
        added_by: change.author.clone(),
        newest_instance: InstanceId(state.counters.instance),
        added: change.now(),
        nodes: instances.map(|instance| instance.node).collect(),
    };

    change.renew_assignments(&drain);
    let log_drains = &mut change.state.log_drains;
    log_drains.last = drain.id.0;
    log_drains.by_application.entry(id).or_default().push(drain);
}
