//! Reads from a release's manifest whether it was planned, and whether it is observed.
//!
//! Until protocol version 8, variables in the manifest recorded that. They only count in those versions' entries.

use common::application::VersionSpec;
use common::protocol::Feature;

use crate::state::State;

/// True if the release's deployment is observed, and its first start is corrected.
pub fn is_observed(state: &State, spec: &VersionSpec) -> bool {
    if state.supports(Feature::OnePlan) { spec.is_observed } else { had_second_generation(spec) }
}

/// True if the manifest was concluded with the second generation of rules or a later one.
pub(crate) fn had_second_generation(spec: &VersionSpec) -> bool {
    let mut values = spec.instance_types.iter().filter_map(|spec| spec.env.get("PAASMAKER_PLAN"));
    values.any(|value| value == "2" || value == "3")
}

/// True if the manifest was concluded with the fourth generation of rules.
pub(crate) fn had_fourth_generation(spec: &VersionSpec) -> bool {
    spec.instance_types.iter().any(|spec| spec.env.contains_key("PAASMAKER_GENERATION"))
}
