//! Finds the application and the service that own data on a node, checks whether it is moving, and describes it.

use common::api::nodes::StoredData;
use common::id::{ApplicationId, NodeId, ServiceName, WorkspaceStub};
use common::workspace::DEFAULT_WORKSPACE;

use crate::lookups::file_nodes;
use crate::lookups::service_kinds::check_service;
use crate::records::applications::Application;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;

/// A directory whose data is lost.
#[derive(Debug)]
pub struct LostData<'a> {
    /// The application that has the directory: the service's server, if it has one.
    pub owner: &'a Application,
    /// The name of the directory in its owner.
    pub name: &'a ServiceName,
    /// The node that had the data.
    pub node: NodeId,
}

/// The flag that a command needs for an application outside the default workspace.
pub fn workspace_flag(workspace: &WorkspaceStub) -> String {
    match workspace.as_str() {
        DEFAULT_WORKSPACE => String::new(),
        stub => format!(" --workspace {stub}"),
    }
}

/// Names the data of a service, such as "`db` of `shop` in workspace `staging`".
pub fn describe_data(data: &StoredData) -> String {
    format!("`{}` of `{}` in workspace `{}`", data.service, data.application, data.workspace)
}

/// The lost directory of one service.
pub fn lost_directory<'a>(
    state: &'a State,
    application: &'a Application,
    service: &ServiceName,
) -> Option<LostData<'a>> {
    let (owner, (name, lost)) = match state.server_of(application.id, service) {
        Some(server) => (server, server.lost.first_key_value()?),
        None => (application, application.lost.get_key_value(service)?),
    };
    Some(LostData { owner, name, node: lost.node })
}

/// The command that moves the data of one service. It names a target if a node is better than the present one.
pub(crate) fn command_to_move(state: &State, data: &StoredData) -> Option<String> {
    let (owner, _) = owner_of_files(state, owner_of_data(state, data)?, &data.service).ok()?;
    let target = file_nodes::new_node_for(state, owner).filter(|node| Some(*node) != owner.data_node);
    let target = target.map_or_else(|| "NODE".to_owned(), |node| node.to_string());
    Some(format!(
        "`pm service move {} {} --to {target}{}`",
        data.application,
        data.service,
        workspace_flag(&data.workspace)
    ))
}

/// The application that has the service.
pub fn owner_of_data<'a>(state: &'a State, data: &StoredData) -> Option<&'a Application> {
    state.application_by_name(state.workspace_by_stub(&data.workspace)?.id, &data.application)
}

/// The service that a directory belongs to. The directory of a managed server belongs to a database of another
/// application.
pub(crate) fn owning_service<'a>(
    state: &'a State,
    owner: &'a Application,
    directory: &'a ServiceName,
) -> Option<(&'a Application, &'a ServiceName)> {
    let Some(serves) = &owner.serves else {
        return Some((owner, directory));
    };
    let application = state.applications.get(&serves.application)?;
    Some((application, &serves.service))
}

/// Refuses a service whose files are being moved.
pub(crate) fn check_not_moving(
    state: &State,
    application: &Application,
    service: &ServiceName,
) -> Result<(), Rejection> {
    if !is_moving(state, application, service) {
        return Ok(());
    }
    let reason = format!("`{service}` is being moved to another machine or upgraded: wait until it has finished");
    Err(RejectionCode::Busy.with(reason))
}

/// The application that has the files of a service, and the service's name there.
///
/// # Errors
/// If there is no such service, or its files are not on a node.
pub fn owner_of_files<'a>(
    state: &'a State,
    application: &'a Application,
    name: &ServiceName,
) -> Result<(&'a Application, &'a ServiceName), Rejection> {
    check_service(application, name)?;

    let server = state.server_of(application.id, name);
    let owner = server.unwrap_or(application);
    let directory =
        owner.services.iter().find(|service| service.is_directory() && (server.is_some() || service.name == *name));
    let Some(directory) = directory else {
        let reason = format!("`{name}` is not on a machine of the cluster, but on a separate server");
        return Err(RejectionCode::Invalid.with(reason));
    };

    Ok((owner, &directory.name))
}

/// True while the files of a service, or of its server, are moving to another node or being upgraded.
pub fn is_moving(state: &State, application: &Application, service: &ServiceName) -> bool {
    let server = state.server_of(application.id, service);
    let is_moving = |owner: &Application| {
        let is_held_without_order = owner.is_held && !owner.has_holding_order();
        owner.outgoing_move().is_some() || is_held_without_order
    };
    is_moving(application) || server.is_some_and(is_moving)
}

/// The service by which users know the files of an application, and the application that it belongs to.
pub fn service_with_files(state: &State, id: ApplicationId) -> Option<(ApplicationId, &ServiceName)> {
    let owner = state.applications.get(&id)?;
    let (application, service) = owning_service(state, owner, owner.directory_names().next()?)?;
    Some((application.id, service))
}
