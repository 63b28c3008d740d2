//! Chooses the requests that show whether a rollback would help a release that fails after the switch.

use common::id::{ApplicationId, InstanceTypeName};
use pacemaker_core::State;
use pacemaker_core::health::watch::watch_of;
use pacemaker_core::node_reports::NodeReports;

use crate::health::{PageSource, source_in, troubles};

/// The most failed requests that are repeated at the baseline.
const CHECKS_MAX: usize = 5;

/// A request that shows whether the baseline would do better.
#[derive(Clone, Debug)]
pub struct BaselineCheck {
    /// An instance of the baseline.
    pub source: PageSource,
    /// The path to request.
    pub path: String,
}

/// An instance of the watched baseline that still runs a type.
fn baseline_source(state: &State, id: ApplicationId, name: &InstanceTypeName) -> Option<PageSource> {
    let baseline = watch_of(state, id)?.baseline;
    source_in(state, state.applications().get(&id)?.versions.get(&baseline)?, name)
}

/// The requests that show whether the baseline would do better: the requests that have just failed in the current
/// release, or else its front pages. Empty if the baseline does not run.
pub fn counter_checks(state: &State, id: ApplicationId, reports: &NodeReports) -> Vec<BaselineCheck> {
    let Some(current) = state.current_version_of(id) else {
        return Vec::new();
    };

    let mut pages: Vec<_> = troubles(reports)
        .filter(|trouble| current.instances.contains(&trouble.instance))
        .filter_map(|trouble| Some((&state.instances().get(&trouble.instance)?.instance_type, &trouble.failed_paths)))
        .flat_map(|(instance_type, paths)| paths.iter().map(move |path| (instance_type, path.as_str())))
        .take(CHECKS_MAX)
        .collect();
    if pages.is_empty() {
        pages.extend(current.quantities.keys().map(|instance_type| (instance_type, "/")));
    }

    pages
        .into_iter()
        .filter_map(|(instance_type, path)| {
            Some(BaselineCheck { source: baseline_source(state, id, instance_type)?, path: path.to_owned() })
        })
        .collect()
}
