//! Decides how the processes of an application are confined if they start now. `isolation` changes the setting.

use common::id::{ApplicationId, NodeId, VersionNumber};
use common::isolation::Confinement;

use crate::records::applications::{Application, Version};
use crate::state::State;

/// True if isolation is turned on for the cluster.
pub fn is_isolated(state: &State) -> bool {
    state.network.isolation.is_on == Some(true)
}

/// The confinement that an application's exemption gives it, or the default if it is not exempt.
pub fn exemption(state: &State, application: ApplicationId) -> Confinement {
    state.network.isolation.exempt.get(&application).copied().unwrap_or_default()
}

/// The confinement of a release's new processes while isolation is on.
pub fn confinement_if_on(state: &State, application: &Application, version: &Version) -> Confinement {
    // Users reach a server only through its protocol, except for the shell that runs beside a server in an image.
    let is_plain_server = application.serves.is_some() && version.spec.images().next().is_none();
    if is_plain_server || !version.has_sandbox {
        return Confinement::NONE;
    }
    Confinement::FULL.without(exemption(state, application.id))
}

/// The confinement of a release's new processes.
pub fn confinement(state: &State, application: &Application, version: &Version) -> Confinement {
    if is_isolated(state) { confinement_if_on(state, application, version) } else { Confinement::NONE }
}

/// The confinement of an instance that starts on a node now. A node that cannot isolate gets no new instances, but
/// may have stopped instances from before.
pub(crate) fn confinement_on(
    state: &State,
    node: NodeId,
    application: ApplicationId,
    version: VersionNumber,
) -> Confinement {
    let lookup = || {
        state.nodes.get(&node).filter(|node| !node.lacks_isolation)?;
        let application = state.applications.get(&application)?;
        Some(confinement(state, application, application.versions.get(&version)?))
    };
    lookup().unwrap_or_default()
}
