//! Decides which instances a node must get again.
//!
//! An instance follows from the records of a few applications, which have generations, and from the context: the few
//! other records that all instances share. The tests of the core compare the result with the whole after every command.

use std::collections::BTreeMap;

use common::changes::{Basis, fingerprint};
use common::id::{ApplicationId, ApplicationName, Generation, NodeId, WorkspaceId};
use pacemaker_core::State;
use pacemaker_core::lookups::previews::is_orphan;
use pacemaker_core::lookups::previews::roles::previewed_original;
use pacemaker_core::records::applications::Application;

/// The applications that let a caller reach them, by the caller's workspace and name.
pub(super) struct AllowedCallers<'a>(BTreeMap<(WorkspaceId, &'a ApplicationName), Vec<ApplicationId>>);

impl<'a> AllowedCallers<'a> {
    pub(super) fn of(state: &'a State) -> Self {
        let mut allowed = BTreeMap::<_, Vec<_>>::new();
        for application in state.applications().values() {
            for caller in application.current_types().flat_map(|spec| &spec.sandbox.allow_from) {
                allowed.entry((application.workspace, caller)).or_default().push(application.id);
            }
        }
        Self(allowed)
    }
}

/// The basis of a node's assignment. `source` stands for the inputs that are not in the state.
pub(super) fn basis(state: &State, node: NodeId, allowed: &AllowedCallers<'_>, source: u64) -> Basis {
    let nodes = state.node_records();
    let own = nodes.get(&node).map(|record| &record.node.description);
    let others =
        Vec::from_iter(nodes.iter().map(|(id, other)| (id, other.node.description.address, other.router_ports)));
    let cluster = (state.protocol(), Vec::from_iter(pacemaker_core::routes::hostnames::cluster_hostnames(state)));
    let settings = (state.workspace_records(), state.offers(), &state.network().isolation);
    // An application that stops allowing a caller is no longer among the caller's inputs.
    let allowed = Vec::from_iter(&allowed.0);

    let context = fingerprint(&(source, own, others, cluster, settings, state.certificates().generation, allowed));
    Basis { position: state.applied().0, context }
}

/// The last change of the applications from which the instances of an application follow.
pub(super) fn last_change(state: &State, application: &Application, allowed: &AllowedCallers<'_>) -> Generation {
    let owner = application.serves.as_ref().map(|served| served.application);
    let lenders = application.borrowed.values().map(|origin| origin.application);
    let allowing = allowed.0.get(&(application.workspace, &application.name)).into_iter().flatten().copied();
    let borrowers = owner
        .into_iter()
        .flat_map(|owner| pacemaker_core::lookups::services::borrowers(state, owner).map(|(borrower, _)| borrower.id));

    let related = [application.id].into_iter().chain(owner).chain(lenders).chain(allowing).chain(borrowers);
    let changes = related.map(|id| match state.applications().get(&id) {
        Some(related) if !has_lost_original(state, related) => last_change_with_servers(state, related),
        // Nothing records when an application was deleted.
        Some(_) | None => state.applied(),
    });
    changes.max().unwrap_or(application.changed)
}

fn has_lost_original(state: &State, application: &Application) -> bool {
    match application.copy_of {
        Some(rehearsed) => state.applications().get(&rehearsed).is_none_or(|rehearsed| is_orphan(state, rehearsed)),
        None => is_orphan(state, application),
    }
}

fn last_change_with_servers(state: &State, application: &Application) -> Generation {
    let servers = application.servers.values().filter_map(|server| state.applications().get(server));
    let related = servers.chain(previewed_original(state, application));
    related.map(|related| related.changed).fold(application.changed, Generation::max)
}
