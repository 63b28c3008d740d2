//! Finds the data that instances have left on their nodes, in changes that never stop for files: rollbacks, failovers
//! and shutdowns.

use std::collections::BTreeMap;

use common::application::written::{FileRecovery, RetainedData, SetAsideFiles};
use common::assignment::{HeartReport, InstanceReport};
use common::id::{ApplicationId, InstanceId, NodeId};
use common::instance::InstanceState;
use pacemaker_core::State;
use pacemaker_core::lookups::previews;
use pacemaker_core::node_reports::NodeReports;

use crate::kept_paths::written::{WrittenFilesRule, was_kept};

/// The files that were set aside, by application.
pub fn set_aside_files(state: &State, reports: &NodeReports) -> BTreeMap<ApplicationId, Vec<SetAsideFiles>> {
    let mut by_application = BTreeMap::<ApplicationId, Vec<SetAsideFiles>>::new();
    for (node, heart) in reports.hearts.iter().filter(|(node, _)| state.node(**node).is_some()) {
        let mut retained = heart.report.retained.clone();
        if state.is_silent(*node) {
            retained.extend(data_of_lost_instances(state, &heart.report));
        }

        for data in &retained {
            if let Some(files) = missing_files(state, *node, data) {
                by_application.entry(data.application).or_default().push(files);
            }
        }
    }
    by_application
}

/// The data in the last report of a silent node, which cannot say that its instances have been replaced.
fn data_of_lost_instances(state: &State, report: &HeartReport) -> Vec<RetainedData> {
    let data_of = |instance: &InstanceReport| {
        let paths = &instance.usage.as_ref()?.written.irreplaceable;
        if paths.is_empty() {
            return None;
        }
        let application = owner_if_replaced(state, instance.id)?;
        Some(RetainedData { application, instance: instance.id, paths: paths.clone() })
    };
    report.instances.iter().filter_map(data_of).collect()
}

/// The application of an instance that is lost or has been removed.
fn owner_if_replaced(state: &State, id: InstanceId) -> Option<ApplicationId> {
    let owner = state.applications().values().find(|application| {
        let is_lost = state
            .instances_of_application(application)
            .any(|instance| instance.id == id && instance.seen.state == InstanceState::Lost);
        is_lost || application.gone.iter().any(|gone| gone.id == id)
    });
    owner.map(|application| application.id)
}

/// The part of an instance's data that is not carried over, although no user has chosen to drop it.
fn missing_files(state: &State, node: NodeId, data: &RetainedData) -> Option<SetAsideFiles> {
    let application = state.applications().get(&data.application)?;
    let current = application.current_version()?;
    let rule = WrittenFilesRule::between(state, application, current, current)?;
    if previews::preview_source(state, application).is_some() {
        return None;
    }

    let is_data_node = application.data_node == Some(node);
    let mut paths = data.paths.clone();
    paths.retain(|path| {
        let path = path.to_string();
        if current.spec.persists(&path) {
            // Only the files on the node with the kept paths are carried over.
            return !is_data_node;
        }
        !rule.is_disposable(&path) && !was_kept(application, &path)
    });

    let recovery = if application.has_files && !is_data_node {
        FileRecovery::Copy
    } else if state.is_silent(node) || state.is_draining(node) {
        FileRecovery::KeepWhenNodeReturns
    } else {
        FileRecovery::Keep
    };
    (!paths.is_empty()).then_some(SetAsideFiles { instance: data.instance, node, paths, recovery })
}
