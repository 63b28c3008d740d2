//! The rollback of a release whose requests fail after the switch.
//!
//! Only a switch that compared pages begins a watch, and a rollback compares none. So releases never alternate.

use common::id::{ApplicationId, InstanceTypeName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::{PageSource, troubles};
use crate::log_command::{AuditMessage, LogCommand};
use crate::node_reports::NodeReports;
use crate::records::applications::VersionTarget;
use crate::records::health::ReleaseWatch;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The most failed requests that are repeated at the baseline.
const CHECKS_MAX: usize = 5;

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
    const NEEDS: Option<Feature> = Some(Feature::ReleaseComparison);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("rolled back release {}", self.watch.version);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if change.state.watch_of(self.application) != Some(self.watch) {
            return Err(stale("the release has changed since it was measured"));
        }

        let target = VersionTarget::new(self.application, self.watch.baseline);
        change.roll_back_automatically(self.watch.version, target, truncate_message(&self.reason))?;
        if let Some(application) = change.application(self.application) {
            application.watch = None;
        }
        Ok(Outcome::Done)
    }
}

/// A request that shows whether the baseline would do better.
#[derive(Clone, Debug)]
pub struct BaselineCheck {
    /// An instance of the baseline.
    pub source: PageSource,
    /// The path to request.
    pub path: String,
}

impl State {
    /// The watch of an application, while the application could go back to its baseline.
    pub fn watch_of(&self, id: ApplicationId) -> Option<ReleaseWatch> {
        let application = self.applications.get(&id)?;
        let watch = application.watch?;
        let current = application.current_version()?;
        let baseline = application.versions.get(&watch.baseline)?;

        let is_baseline_warm = application.warm.is_some_and(|warm| warm.version == watch.baseline);
        let can_go_back =
            application.busy_with().is_none() && is_baseline_warm && !self.would_reopen(current, baseline);
        can_go_back.then_some(watch)
    }

    /// An instance of the watched baseline that still runs a type.
    fn baseline_source(&self, id: ApplicationId, name: &InstanceTypeName) -> Option<PageSource> {
        let baseline = self.watch_of(id)?.baseline;
        self.source_in(self.applications.get(&id)?.versions.get(&baseline)?, name)
    }

    /// The requests that show whether the baseline would do better: the requests that have just failed in the current
    /// release, or else its front pages. Empty if the baseline does not run.
    pub fn counter_checks(&self, id: ApplicationId, reports: &NodeReports) -> Vec<BaselineCheck> {
        let Some(current) = self.current_version_of(id) else {
            return Vec::new();
        };

        let mut pages: Vec<_> = troubles(reports)
            .filter(|trouble| current.instances.contains(&trouble.instance))
            .filter_map(|trouble| Some((&self.instances.get(&trouble.instance)?.instance_type, &trouble.failed_paths)))
            .flat_map(|(instance_type, paths)| paths.iter().map(move |path| (instance_type, path.as_str())))
            .take(CHECKS_MAX)
            .collect();
        if pages.is_empty() {
            pages.extend(current.quantities.keys().map(|instance_type| (instance_type, "/")));
        }

        pages
            .into_iter()
            .filter_map(|(instance_type, path)| {
                Some(BaselineCheck { source: self.baseline_source(id, instance_type)?, path: path.to_owned() })
            })
            .collect()
    }
}
