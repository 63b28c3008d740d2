//! The routing table for routers: complete, or only what has changed.
//!
//! `pacemaker_core::routes::table` derives the routes of each application, and decides which instances are backends.

mod assets;
pub(crate) mod paths;

use std::collections::{BTreeMap, BTreeSet};

use common::application::InstanceTypeSpec;
use common::changes::{Basis, Continuity, Followed as _, fingerprint};
use common::id::InstanceId;
use common::instance::InstanceState;
use common::routing_table::{Route, RoutingTable, Sleep};
use common::rules::BackendProtocol;
use pacemaker_core::State;
use pacemaker_core::instances::leases;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::instances::Instance;
use pacemaker_core::routes::hostnames::short_hostnames;
use pacemaker_core::routes::hostnames::{current_hostnames, routed_types, type_hostnames, version_hostname};
use pacemaker_core::routes::table::{self, api_hostnames};

use crate::changes::Watcher;
use crate::routes::https;
use crate::routes::primary_domains::primary_domain;

/// The complete routing table.
pub fn routes(state: &State) -> RoutingTable {
    with_continuity(state, Continuity::default())
}

/// Like [`routes`], but without the applications whose routes a router already has.
pub fn route_changes(state: &State, router: Watcher) -> RoutingTable {
    let pages = state.applications().values().flat_map(|application| application.rules.pages.keys());
    let context = fingerprint(&(router.source, Vec::from_iter(pages)));
    with_continuity(state, router.continuity(state, Basis { position: state.applied().0, context }))
}

fn with_continuity(state: &State, continuity: Continuity) -> RoutingTable {
    let mut table = RoutingTable {
        cluster: state.cluster_id(),
        generation: state.routes_generation(),
        has_rules: state.route_table().values().flat_map(BTreeMap::values).any(Route::has_rules),
        routes: BTreeMap::new(),
        pages: BTreeMap::new(),
        api: api_hostname(state),
        former_apis: api_hostnames(state).skip(1).collect(),
        https_by_default: BTreeSet::new(),
        trusted_clients: state.network().trusted_clients.clone(),
        earlier_assets: assets::sources(state),
        continuity,
    };
    if table.is_whole() {
        table.pages.extend(state.applications().values().flat_map(|application| application.rules.pages.clone()));
    }

    for (id, routes) in state.route_table().iter().filter(|(_, routes)| !routes.is_empty()) {
        let Some(application) = state.applications().get(id) else { continue };
        // A link follows the routes of another application.
        let has_links = routes.values().any(|route| route.any(&|route| route.rules.link.is_some()));
        let changed = state.route_changes().get(id).map_or(application.changed, |own| application.changed.max(*own));
        if has_links || !table.continuity.leaves_out(id.0, changed.0) {
            table.routes.extend(routes.iter().map(|(name, route)| (name.clone(), paths::with_links(state, route))));
            table.https_by_default.extend(https::default_hostnames(application, routes));
        }
    }
    table
}

/// The hostname at which routers expose the API.
pub fn api_hostname(state: &State) -> Option<String> {
    api_hostnames(state).next()
}

/// The heart to ask before an instance gets a request; none if it never sleeps.
pub fn sleep_of(state: &State, instance: InstanceId) -> Option<Sleep> {
    let instance = state.instances().get(&instance)?;
    table::sleep(state, instance, leases::type_of(state, instance)?.1)
}

/// True for an instance that its heart has stopped until the next request. It still counts as running.
pub(crate) fn is_asleep(state: &State, instance: &Instance) -> bool {
    instance.seen.state == InstanceState::Running
        && instance.seen.pid.is_none()
        && sleep_of(state, instance.id).is_some()
}

/// True if an instance of the current release runs for visitors, or any instance if the release has no public type.
pub fn is_awake(state: &State, application: &Application) -> bool {
    let Some(version) = application.current_version() else { return false };
    let has_public_type = routed_types(version).next().is_some();

    let watched = version.types().filter(|spec| spec.is_public() || !has_public_type);
    watched
        .flat_map(|spec| state.assigned_of_type(version, spec))
        .any(|instance| instance.seen.state == InstanceState::Running && !is_asleep(state, instance))
}

/// The hostnames at which a browser reaches a version, each with its type. Wildcards and former names are left out.
pub(crate) fn reachable_hostnames<'a>(
    state: &State,
    application: &Application,
    version: &'a Version,
) -> Vec<(String, &'a InstanceTypeSpec)> {
    let mut seen = BTreeSet::new();
    routed_types(version)
        .filter(|instance_type| instance_type.rules.forwarding.protocol != BackendProtocol::Tcp)
        .flat_map(|instance_type| {
            let names = if application.current == Some(version.number) {
                let mut names = current_hostnames(state, application, version, instance_type);
                let generated = short_hostnames(state, application, &instance_type.name).chain(type_hostnames(
                    state,
                    application,
                    &instance_type.name,
                ));
                for other_name in generated.skip(1) {
                    names.retain(|name| *name != other_name);
                }
                let primary = primary_domain(application, version, instance_type);
                names.sort_by_key(|name| primary.is_none_or(|primary| primary.as_str() != name));
                names
            } else {
                version_hostname(state, application, version, instance_type).into_iter().collect()
            };
            names.into_iter().map(move |name| (name, instance_type))
        })
        .filter(|(name, _)| !name.starts_with("*.") && seen.insert(name.clone()))
        .collect()
}
