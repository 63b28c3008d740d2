//! Numbers the short hostnames of previews: see `common::previews::hostnames`.

use common::application::VersionSpec;
use common::protocol::Feature;

use crate::lookups::previews::roles::pull_request_of;
use crate::records::applications::Application;
use crate::state::State;

/// Gives each public type of a preview's new release a number, unless it has one.
pub(crate) fn allocate(state: &State, application: &mut Application, spec: &VersionSpec) {
    if !state.supports(Feature::SafePreviews) || pull_request_of(state, application).is_none() {
        return;
    }

    let mut last = state.counters.preview_hostname;
    for instance_type in spec.instance_types.iter().filter(|instance_type| instance_type.is_public()) {
        application.preview_records.hostnames.entry(instance_type.name.clone()).or_insert_with(|| {
            last = last.saturating_add(1);
            last
        });
    }
}
