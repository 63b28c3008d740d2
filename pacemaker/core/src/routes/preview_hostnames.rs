//! The short hostnames of previews, such as `p12.previews.example.com`.
//!
//! They have one level, so that one wildcard covers them all. They are numbered, so that a certificate can be ordered
//! before its previews exist. No number is used again, because browsers keep the cookies and service workers of a name.

use common::application::VersionSpec;
use common::protocol::Feature;

use crate::lookups::previews::roles::pull_request_of;
use crate::records::applications::Application;
use crate::state::State;

/// The label between the name of a preview and the cluster's hostname.
const PARENT_LABEL: &str = "previews";

/// The hostname with a number.
pub fn hostname(number: u64, cluster: &str) -> String {
    format!("p{number}.{PARENT_LABEL}.{cluster}")
}

/// The wildcard that covers all these hostnames.
pub fn wildcard(cluster: &str) -> String {
    format!("*.{PARENT_LABEL}.{cluster}")
}

/// The number in such a hostname.
pub fn number_in(name: &str, cluster: &str) -> Option<u64> {
    let (label, _) = name.split_once('.')?;
    let number = label.strip_prefix('p')?.parse().ok()?;
    (hostname(number, cluster) == name).then_some(number)
}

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
