//! The rollback of a release whose requests fail after the switch.
//!
//! Only a switch that compared pages begins a watch, and a rollback compares none. So releases never alternate.

use common::id::ApplicationId;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{VersionGoal, VersionTarget};
use crate::records::health::ReleaseWatch;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::releases::auto_rollback;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Rolls back a release that is worse than its predecessor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailRelease {
    /// The application.
    pub application: ApplicationId,
    /// Fence: the releases that were compared.
    pub watch: ReleaseWatch,
    /// The evidence, in words.
    pub reason: String,
}

impl LogCommand for FailRelease {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let text = if auto_rollback::needs_consent(state, VersionTarget::new(self.application, self.watch.baseline)) {
            format!("did not roll back release {}, because that needs consent", self.watch.version)
        } else {
            format!("rolled back release {}", self.watch.version)
        };
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if watch_of(change.state, self.application) != Some(self.watch) {
            return Err(stale("the release has changed since it was measured"));
        }

        let target = VersionTarget::new(self.application, self.watch.baseline);
        auto_rollback::roll_back_automatically(change, self.watch.version, target, truncate_message(&self.reason))?;
        if let Some(application) = change.application(self.application) {
            application.watch = None;
        }
        Ok(Outcome::Done)
    }
}

/// The watch of an application, while the application could go back to its baseline.
pub fn watch_of(state: &State, id: ApplicationId) -> Option<ReleaseWatch> {
    let application = state.applications.get(&id)?;
    let watch = application.watch?;
    let current = application.current_version()?;
    let baseline = application.versions.get(&watch.baseline)?;

    let is_baseline_warm = application.warm.is_some_and(|warm| warm.version == watch.baseline);
    // A baseline that a user has started or deregistered since the switch is theirs.
    let can_start_baseline = state.supports(Feature::StoppedPreviousReleases)
        && baseline.goal == VersionGoal::Registered
        && auto_rollback::fallback_version(application).is_some_and(|version| version.number == watch.baseline);

    let can_go_back = application.busy_with().is_none()
        && (is_baseline_warm || can_start_baseline)
        && !auto_rollback::is_ruled_out(state, current, baseline);
    can_go_back.then_some(watch)
}
