//! Starts the stopped previous release for a short time, to see whether it does better than a release that looks bad.
//!
//! The statistics from before the switch cannot decide that alone: a scanner or a dead database may have appeared
//! since. The leader only asks for a start when they already speak for a rollback. The release then runs like a warm
//! release, without workers and visitors, and `releases::warm` stops it again.

use common::api::VersionState;
use common::application::InstanceTypeSpec;
use common::id::ApplicationId;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::applications::checks::{check_instances, wanted_instances};
use crate::health::pages::has_pages;
use crate::health::watch::watch_of;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Version, VersionGoal, Warm};
use crate::records::health::{ReleaseWatch, Symptom};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::releases::versions::{set_version_goal, set_version_state};
use crate::releases::warm::COMPARISON_PERIOD;
use crate::state::State;
use crate::transition::Transition;

/// Starts the baseline of a watch for a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartBaseline {
    /// The application.
    pub application: ApplicationId,
    /// Fence: the releases to compare.
    pub watch: ReleaseWatch,
    /// What the current release is suspected of.
    pub symptom: Symptom,
}

impl StartBaseline {
    /// The baseline, if it may be started. Each symptom starts it only once, because its timers run meanwhile.
    pub fn stopped_baseline<'a>(&self, state: &'a State) -> Option<&'a Version> {
        let application = state.applications.get(&self.application)?;
        let is_watched = watch_of(state, self.application) == Some(self.watch);
        if !is_watched || application.warm.is_some() || application.baseline_starts.contains_key(&self.symptom) {
            return None;
        }

        let baseline = application.versions.get(&self.watch.baseline)?;
        let is_comparable =
            |spec: &InstanceTypeSpec| has_pages(spec) && !spec.exclusive && !baseline.untouched.contains(&spec.name);
        baseline.types().any(is_comparable).then_some(baseline)
    }
}

impl LogCommand for StartBaseline {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::StoppedPreviousReleases)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let ReleaseWatch { version, baseline, .. } = self.watch;
        let text = format!("started release {baseline} to compare it with release {version}");
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Some(baseline) = self.stopped_baseline(change.state) else {
            return Err(stale(format!("release {} cannot be started for a comparison", self.watch.baseline)));
        };
        check_instances(change.state, wanted_instances(baseline))?;

        let now = change.now();
        if change.state.find_application(self.application)?.fallback_until.is_none_or(|until| until <= now) {
            return Err(stale("the watch window has ended"));
        }

        let version = baseline.number;
        let start_timeout = baseline.types().map(|spec| spec.start_timeout).max().unwrap_or_default();
        let until = now.after(start_timeout).after(COMPARISON_PERIOD);

        set_version_goal(change, self.application, version, VersionGoal::Running);
        set_version_state(change, self.application, version, VersionState::Running);
        if let Some(application) = change.application(self.application) {
            application.warm = Some(Warm { version, until });
            application.baseline_starts.insert(self.symptom, now);
        }
        Ok(Outcome::Done)
    }
}
