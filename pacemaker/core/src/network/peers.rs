//! Renews the assignments of the instances that reach an application by name, after that application has changed.

use std::collections::BTreeSet;

use common::application::InstanceTypeSpec;
use common::id::{ApplicationId, NodeId};

use crate::crons::assigned::commands_of;
use crate::data::standbys::postgres;
use crate::lookups::services;
use crate::records::applications::{Application, Version};
use crate::state::State;
use crate::transition::Transition;

/// The applications that any version of an application allows, so that they also learn of a withdrawal.
fn allowed_callers<'a>(state: &'a State, application: &Application) -> Vec<&'a Application> {
    let names: BTreeSet<_> = application
        .versions
        .values()
        .flat_map(|version| &version.spec.instance_types)
        .flat_map(|spec| &spec.sandbox.allow_from)
        .collect();
    if names.is_empty() {
        return Vec::new();
    }

    state
        .applications
        .values()
        .filter(|other| other.workspace == application.workspace && names.contains(&other.name))
        .collect()
}

/// Renews the assignments of the instances that may reach an application by name: its own instances, those of the
/// applications that it allows, and those that use it as their managed server.
pub(crate) fn renew_peers(change: &mut Transition<'_>, id: ApplicationId) {
    let state = &*change.state;
    let changed = state.applications.get(&id);
    let served = changed.and_then(|application| application.serves.as_ref());
    let owner = served.map_or(id, |service| service.application);

    let mut callers: Vec<&Application> = state.applications.get(&owner).into_iter().collect();
    if served.is_some() {
        callers.extend(services::borrowers(state, owner).map(|(borrower, _)| borrower));
    }
    if let Some(changed) = changed {
        callers.extend(allowed_callers(state, changed));
    }

    let has_network = |version: &Version| {
        version.has_failover()
            || state.instances_of(version).any(|instance| instance.confinement.network)
            || version.types().any(InstanceTypeSpec::wants_network)
    };
    let caller_versions = callers
        .iter()
        .flat_map(|caller| caller.versions.values())
        .filter(|version| !version.instances.is_empty() && has_network(version));

    // The heart of a server must learn that a deployment is about to add a standby.
    let server_versions = changed
        .into_iter()
        .flat_map(|application| &application.servers)
        .filter(|(service, _)| postgres::is_adding_standby(state, id, service))
        .filter_map(|(_, server)| state.applications.get(server))
        .flat_map(|server| server.versions.values());

    let command_nodes =
        callers.iter().flat_map(|caller| commands_of(state, caller)).filter_map(|run| Some(run.command.as_ref()?.node));

    let nodes: BTreeSet<NodeId> = caller_versions
        .chain(server_versions)
        .flat_map(|version| state.instances_of(version))
        .map(|instance| instance.node)
        .chain(command_nodes)
        .collect();
    let index = change.index();
    for node in nodes {
        if let Some(node) = change.node(node) {
            node.assignment_generation = index;
        }
    }
}
