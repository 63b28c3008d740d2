//! The advice of `pm why` when slow uploads hold an application's instances.

use std::collections::BTreeMap;

use common::id::InstanceTypeName;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::Application;

use super::recent_router_reports;

/// One line for each type of the current release that has had slow uploads, and that does not buffer them.
pub(crate) fn describe_slow_uploads(state: &State, application: &Application, reports: &NodeReports) -> Vec<String> {
    let Some(version) = application.current_version() else {
        return Vec::new();
    };

    let mut counts: BTreeMap<&InstanceTypeName, u64> = BTreeMap::new();
    for (id, count) in recent_router_reports(reports).flat_map(|report| &report.slow_uploads) {
        if let Some(instance) = state.instances().get(id)
            && instance.application == application.id
        {
            let total = counts.entry(&instance.instance_type).or_default();
            *total = total.saturating_add(*count);
        }
    }

    let argument = state.application_argument(application.id);
    version
        .types()
        .filter(|spec| !spec.rules.buffers_uploads)
        .filter_map(|spec| Some(advice(&argument, &spec.name, *counts.get(&spec.name)?)))
        .collect()
}

fn advice(application: &str, instance_type: &InstanceTypeName, count: u64) -> String {
    let uploads = if count == 1 { "a slow upload has".to_owned() } else { format!("{count} slow uploads have") };
    format!(
        "{uploads} recently kept `{instance_type}` waiting. If its server needs a worker for each request, let the \
         router receive uploads first: `pm set {application} --type {instance_type} buffer_uploads=true`"
    )
}
