//! Data that was lost with its node. Whatever uses the data waits until a user decides how to continue.
//!
//! ```text
//! RemoveNode ─► lost ─┬─ pm service restore ─────────► another node, with a backup
//!                     ├─ pm service restore --empty ─► another node, without data
//!                     └─ pm node readmit ────────────► the same node, with its data
//! ```
//! The empty server of a database runs during its restore, but the application only learns its address afterwards.

use common::api::nodes::StoredData;
use common::id::{ApplicationId, NodeId, ServiceName, VersionNumber};

use crate::applications::files::{reassign_files, touch_owner};
use crate::data::file_copies;
use crate::lookups::data_owners::{self, LostData};
use crate::lookups::stored_data::stored_data;
use crate::lookups::{file_nodes, losses, takeovers};
use crate::records::applications::Application;
use crate::records::backups::Backup;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::services::Rotation;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Directories have no password, so their rotation counts names instead.
fn rename_directory(application: &mut Application, name: &ServiceName, number: u32) {
    let rotation = Rotation { number, since: VersionNumber(0), retired: number };
    application.rotations.insert(name.clone(), rotation);
}

/// The services whose data was lost with a removed node and is still missing.
pub fn lost_with(state: &State, node: NodeId) -> Vec<StoredData> {
    lost_directories(state)
        .filter(|lost| lost.node == node)
        .filter_map(|lost| stored_data(state, lost.owner, lost.name))
        .collect()
}

/// True if the data of a service is lost, even if it is being restored.
pub fn is_lost(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    state
        .applications
        .get(&application)
        .is_some_and(|application| data_owners::lost_directory(state, application, service).is_some())
}

/// True for a stored backup, and for a copy that an incomplete restore has left on the new node. Earlier copies were
/// forgotten when that node was chosen.
pub(crate) fn can_replace_lost_data(
    state: &State,
    application: &Application,
    service: &ServiceName,
    source: &Backup,
) -> bool {
    if source.is_stored() {
        return true;
    }

    let has_new_node = data_owners::lost_directory(state, application, service)
        .is_some_and(|lost| lost.owner.data_node.is_some_and(|node| state.is_node(node)));
    state.follows(ReplayRule::IncompleteRestores) && source.copy.is_some() && has_new_node
}

/// Refuses to replace lost data if no node could take it. Also refuses if a standby has the data, because that
/// standby would follow the older data.
pub(crate) fn check_new_node(state: &State, application: &Application, service: &ServiceName) -> Result<(), Rejection> {
    let Some(LostData { owner, .. }) = data_owners::lost_directory(state, application, service) else { return Ok(()) };

    if let Some(advice) = takeovers::describe_last_copy(state, owner) {
        let argument = state.application_argument(application.id);
        return Err(RejectionCode::Invalid.with(format!(
            "{advice}; to give that copy up instead, run `pm service standby {argument} {service} --off` first"
        )));
    }

    let is_node_removed = owner.data_node.is_some_and(|node| !state.is_node(node));
    if is_node_removed && file_nodes::new_node_for(state, owner).is_none() {
        let name = &owner.name;
        let reason = format!("no node can run `{name}`: `pm why {name}` says what each one lacks");
        return Err(RejectionCode::NotOffered.with(reason));
    }
    Ok(())
}

/// Refuses to readmit a removed node while a backup replaces its data.
pub(crate) fn check_not_restoring(state: &State, node: NodeId) -> Result<(), Rejection> {
    let restoring = lost_directories(state)
        .filter(|lost| lost.node == node)
        .filter_map(|lost| data_owners::owning_service(state, lost.owner, lost.name))
        .find(|(application, name)| losses::is_restoring(application, name));
    let Some((application, service)) = restoring else { return Ok(()) };

    let application = &application.name;
    let reason = format!("a backup of `{service}` of `{application}` is being restored: wait until it has finished");
    Err(RejectionCode::Busy.with(reason))
}

/// Every lost directory, with its application and the node that had it.
pub fn lost_directories(state: &State) -> impl Iterator<Item = LostData<'_>> {
    state
        .applications
        .values()
        .flat_map(|owner| owner.lost.iter().map(move |(name, lost)| LostData { owner, name, node: lost.node }))
}

/// Chooses another node for lost data, unless that has already happened.
pub(crate) fn place_lost_data(
    change: &mut Transition<'_>,
    application: ApplicationId,
    service: &ServiceName,
) -> Result<(), Rejection> {
    let record = change.state.find_application(application)?;
    let current = record.current;
    let Some(LostData { owner, .. }) = data_owners::lost_directory(change.state, record, service) else {
        return Ok(());
    };
    let id = owner.id;
    check_new_node(change.state, record, service)?;
    let Some(removed_node) = owner.data_node.filter(|node| !change.state.is_node(*node)) else {
        return Ok(());
    };

    file_copies::update_file_standby(change, id, |record| record.target = None);
    reassign_files(change, id, removed_node);

    // The number is a time in seconds, so that no node has an older directory of this name.
    let number = u32::try_from(change.now().0 / 1000).unwrap_or(u32::MAX);
    if let Some(owner) = change.application(id) {
        let names: Vec<ServiceName> = owner.lost.keys().cloned().collect();
        for name in names {
            rename_directory(owner, &name, number);
        }
    }

    if change.state.follows(ReplayRule::SetAsideCopies) {
        file_copies::update_set_aside(change, id, |backups| backups.retain(Backup::outlives_live_data));
    }
    if let Some(record) = change.application(application)
        && let Some(backups) = record.backups.get_mut(service)
    {
        // The data that earlier restores replaced is on the lost machine.
        backups.kept.retain(Backup::outlives_live_data);
        backups.discarded.clear();
    }

    // Release commands run again: an empty database needs its tables, and an old backup may lack some tables.
    if let Some(current) = current
        && let Some(version) = change.version(application, current)
    {
        version.is_released = false;
    }

    Ok(())
}

/// Ends the loss of data that was restored or given up, so that whatever uses the data may run.
pub(crate) fn clear_loss(change: &mut Transition<'_>, application: ApplicationId, service: &ServiceName) {
    let Some(record) = change.state.applications.get(&application) else { return };
    let Some(LostData { owner, name, .. }) = data_owners::lost_directory(change.state, record, service) else { return };
    let id = owner.id;
    let name = name.clone();

    let is_on_managed_server = id != application;
    let has_release_command = record.current_version().is_some_and(|version| version.spec.release.is_some());
    let needs_release = change.state.follows(ReplayRule::DataJobs)
        && is_on_managed_server
        && (!losses::is_restoring(record, service) || has_release_command);

    if let Some(owner) = change.application(id) {
        owner.lost.remove(&name);
    }
    if needs_release && let Some(record) = change.application(application) {
        record.needs_release = true;
    }

    touch_owner(change, id);
}

/// Makes the data of a readmitted node available again. Applications whose data was partly restored elsewhere stay
/// there.
pub(crate) fn reinstate_data(change: &mut Transition<'_>, node: NodeId) {
    let is_wholly_on_node = |application: &&Application| {
        !application.lost.is_empty()
            && application
                .directory_names()
                .all(|name| application.lost.get(name).is_some_and(|lost| lost.node == node))
    };
    let reinstated: Vec<ApplicationId> =
        change.state.applications.values().filter(is_wholly_on_node).map(|application| application.id).collect();
    let key = change.state.nodes.get(&node).map(|record| record.node.description.key.clone());

    for id in reinstated {
        if let Some(application) = change.application(id) {
            for (name, lost) in std::mem::take(&mut application.lost) {
                rename_directory(application, &name, lost.number);
            }
            application.data_node = Some(node);
            for version in application.versions.values_mut() {
                version.pin_to_data_node(key.as_deref());
            }
        }
        touch_owner(change, id);
    }
}
