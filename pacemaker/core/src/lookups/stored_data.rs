//! Describes a directory by the service that users know, and gives the command that moves it.

use common::api::data_copies::CopyKind;
use common::api::nodes::StoredData;
use common::id::ServiceName;

use crate::lookups::copies::copies_of;
use crate::lookups::data_owners;
use crate::records::applications::Application;
use crate::replay::ReplayRule;
use crate::state::State;

/// The command that moves the data of an application to another node.
pub fn move_command(state: &State, owner: &Application) -> Option<String> {
    let data = stored_data(state, owner, owner.directory_names().next()?)?;
    data_owners::command_to_move(state, &data)
}

/// Describes the content of a directory by the service that its users know.
pub fn stored_data(state: &State, owner: &Application, directory: &ServiceName) -> Option<StoredData> {
    let (application, service) = data_owners::owning_service(state, owner, directory)?;
    let backups = application.backups.get(service);
    let node = owner.lost.get(directory).map(|lost| lost.node).or(owner.data_node);
    let fallback = copies_of(state, application, service)
        .into_iter()
        .filter(|copy| copy.kind != CopyKind::Archive || state.follows(ReplayRule::ArchiveIndex))
        .find(|copy| node.is_none_or(|node| copy.survives(node)));

    Some(StoredData {
        fallback,
        workspace: state.workspaces.get(&application.workspace)?.stub.clone(),
        application: application.name.clone(),
        service: service.clone(),
        // Data that a restore replaced is on the same machine.
        backup: backups
            .and_then(|backups| Some(backups.by_preference().find(|backup| backup.expires.is_none())?.view())),
    })
}
