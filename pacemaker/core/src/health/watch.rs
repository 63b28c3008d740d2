//! The rollback of a release whose requests fail after the switch.
//!
//! Only a switch that compared pages begins a watch, and a rollback is no such switch. So releases never alternate.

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

/// Rolls back a release that is worse than the one before it.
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
        change.retreat(self.watch.version, target, truncate_message(&self.reason))?;
        if let Some(application) = change.application(self.application) {
            application.watch = None;
        }
        Ok(Outcome::Done)
    }
}

impl State {
    /// The watch of an application, while it could go back.
    pub fn watch_of(&self, id: ApplicationId) -> Option<ReleaseWatch> {
        let application = self.applications.get(&id)?;
        let watch = application.watch?;
        let (current, baseline) = (application.current_version()?, application.versions.get(&watch.baseline)?);
        (application.busy_with().is_none()
            && application.warm?.version == watch.baseline
            && !self.would_reopen(current, baseline))
        .then_some(watch)
    }

    /// An instance of the watched baseline that still runs a type.
    fn baseline_source(&self, id: ApplicationId, name: &InstanceTypeName) -> Option<PageSource> {
        self.source_in(self.applications.get(&id)?.versions.get(&self.watch_of(id)?.baseline)?, name)
    }

    /// The requests that show whether the baseline would do better: those that have just failed in the current release,
    /// or else its front pages. Empty if the baseline does not run.
    pub fn counter_checks(&self, id: ApplicationId, reports: &NodeReports) -> Vec<(PageSource, String)> {
        let Some(current) = self.current_version_of(id) else {
            return Vec::new();
        };
        let failing = troubles(reports).filter(|one| current.instances.contains(&one.instance));
        let failing =
            failing.filter_map(|one| Some((&self.instances.get(&one.instance)?.instance_type, &one.failed_paths)));
        let mut pages: Vec<_> = failing
            .flat_map(|(of, paths)| paths.iter().map(move |path| (of, path.as_str())))
            .take(CHECKS_MAX)
            .collect();
        if pages.is_empty() {
            pages.extend(current.quantities.keys().map(|of| (of, "/")));
        }
        pages.into_iter().filter_map(|(of, path)| Some((self.baseline_source(id, of)?, path.to_owned()))).collect()
    }
}
