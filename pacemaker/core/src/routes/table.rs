//! The routing table, derived from the state: which hostname leads to which instances.
//!
//! An application's names are `<version>.<type>.<application>.<workspace>.<cluster>` for each version that runs, and
//! `<type>.<application>.<workspace>.<cluster>` with the manifest's hostnames for the current version. During a
//! switchover, the latter lead to both versions. The name of any other version needs the login.
//!
//! **Invariant:** a backend is an instance that runs and is not withdrawn. If any instances of its version and type
//! are healthy, only those are backends. If none is, all stay: a response that shows the problem is better than none.
//! The one exception: an instance whose node is silent stays while no other of its version and type runs, because a
//! pacemaker that hears nothing has no reason to remove the last backends.

pub mod paths;
mod rules;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use common::api::definitions::Stopped;
use common::application::InstanceTypeSpec;
use common::id::VersionNumber;
use common::instance::InstanceState;
use common::protocol::Feature;
use common::routing_table::{API_LABEL, Backend, Route, Sleep, WeightedRoute};
use common::rules::tcp;

use crate::lookups::losses;
use crate::records::applications::{Application, SwitchPhase, Version};
use crate::records::instances::{Exposure, Instance};
use crate::records::rules::Canary;
use crate::routes::domains;
use crate::routes::hostnames::{cluster_hostnames, current_hostnames, routed_types, version_hostname};
use crate::state::State;

/// The API's hostname, followed by its names under the cluster's former hostnames.
pub fn api_hostnames(state: &State) -> impl Iterator<Item = String> {
    cluster_hostnames(state).map(|hostname| format!("{API_LABEL}.{hostname}"))
}

/// The routes of one application, computed from scratch.
pub(crate) fn routes_of(state: &State, application: &Application) -> BTreeMap<String, Route> {
    // Only the leader requests the pages of a rehearsal's copy, through the hearts.
    if application.copy_of.is_some() {
        return BTreeMap::new();
    }

    // A canary that is being promoted serves anyway.
    let canary = application
        .running_canary()
        .map(|(canary, _)| canary)
        .filter(|canary| serving_versions(application).all(|serving| serving.number != canary.version));

    // Each version has its own names. Some versions also answer the names that all versions share.
    let mut routes = BTreeMap::new();
    let mut shared: BTreeMap<VersionNumber, Vec<(String, Route)>> = BTreeMap::new();
    for version in application.versions.values() {
        let is_serving = serving_versions(application).any(|serving| serving.number == version.number);
        let is_shared = is_serving || canary.is_some_and(|canary| canary.version == version.number);
        if !is_shared && version.instances.is_empty() {
            continue;
        }

        for instance_type in routed_types(version) {
            let mut route = paths::route_with_paths(state, application, version, instance_type);
            if is_shared {
                let named_routes = shared_routes(state, application, version, instance_type, &route);
                shared.entry(version.number).or_default().extend(named_routes);
            }
            if !route.backends.is_empty()
                && let Some(name) = version_hostname(state, application, version, instance_type)
            {
                if !is_serving && state.supports(Feature::PrivateReleases) {
                    let login = rules::login_only(state, application);
                    route.change_all(&|route| route.rules.restrictions.add(&login));
                }
                routes.insert(name, route);
            }
        }
    }

    let mut merged = BTreeMap::new();
    for (name, route) in serving_versions(application).filter_map(|version| shared.remove(&version.number)).flatten() {
        merged.entry(name).and_modify(|earlier| merge(earlier, &route)).or_insert(route);
    }
    routes.extend(merged);

    if let Some(Canary { version, percent, .. }) = canary {
        for (name, route) in shared.remove(&version).unwrap_or_default() {
            let can_share_requests = !route.backends.is_empty() && route.rules.tcp.is_none();
            if can_share_requests && let Some(current) = routes.get_mut(&name) {
                current.weighted = Some(Box::new(WeightedRoute { version, percent, route }));
            }
        }
    }

    routes
}

/// The route of a type under each hostname and port that it has while its version is current.
fn shared_routes(
    state: &State,
    application: &Application,
    version: &Version,
    instance_type: &InstanceTypeSpec,
    route: &Route,
) -> Vec<(String, Route)> {
    let hostnames = current_hostnames(state, application, version, instance_type).into_iter().map(|name| {
        let mut route = route.clone();
        route.rules.redirect_to = domains::redirect_of(application, &name);
        (name, route)
    });
    let ports = instance_type.rules.tcp.iter().map(|service| {
        let mut route = route_of(state, application, version, instance_type);
        route.rules.tcp = Some(*service);
        (tcp::route_name(service.port), route)
    });

    hostnames.chain(ports).collect()
}

/// The route to one type of one version, without paths.
fn route_of(state: &State, application: &Application, version: &Version, instance_type: &InstanceTypeSpec) -> Route {
    let mut backends = backends(state, version, instance_type);
    let awaits_page_check =
        instance_type.exclusive && application.awaits_pages() && application.exclusive_owner == Some(version.number);
    let holds_requests =
        application.is_updating() || application.awaits_installer_check() || application.awaits_exchange();
    if holds_requests || awaits_page_check {
        backends.clear();
    }

    let is_exclusive_paused = instance_type.exclusive && (application.handover || application.is_held);
    let is_paused = application.is_resuming
        || holds_requests
        || application.stopped == Some(Stopped::Publishing)
        || is_exclusive_paused;

    Route {
        paths: BTreeMap::new(),
        rules: Box::new(rules::route_rules(state, application, instance_type)),
        weighted: None,
        application: application.id,
        application_name: application.name.to_string(),
        workspace: state
            .workspaces
            .get(&application.workspace)
            .map(|workspace| workspace.stub.to_string())
            .unwrap_or_default(),
        instance_type: instance_type.name.clone(),
        hold: is_paused && backends.is_empty(),
        lacks_data: backends.is_empty() && losses::is_missing_data(state, application),
        timeouts: instance_type.timeouts,
        https: instance_type.https,
        buffers_uploads: instance_type.rules.buffers_uploads,
        backends,
    }
}

/// The backends of one type of one version, sorted by instance.
pub fn backends(state: &State, version: &Version, instance_type: &InstanceTypeSpec) -> Vec<Backend> {
    serving_instances(state, version, instance_type)
        .into_iter()
        .filter_map(|instance| backend(state, instance, instance_type))
        .collect()
}

/// The instances of a type that should get new connections.
pub fn serving_instances<'a>(
    state: &'a State,
    version: &Version,
    instance_type: &InstanceTypeSpec,
) -> Vec<&'a Instance> {
    let exposed: Vec<&Instance> = state
        .instances_of(version)
        .filter(|instance| {
            instance.instance_type == instance_type.name
                && instance.exposure == Exposure::In
                && (instance.seen.port.is_some() || instance_type.standalone)
        })
        .collect();

    let is_running = |instance: &&&Instance| instance.seen.state == InstanceState::Running;
    let is_lost = |instance: &&&Instance| instance.seen.state == InstanceState::Lost;
    let is_ready = |instance: &&&Instance| is_running(instance) && instance.seen.unready.is_none();

    // Ready instances are the first choice, running instances the second, and lost instances the last.
    let choices = [
        exposed.iter().filter(is_ready).collect::<Vec<_>>(),
        exposed.iter().filter(is_running).collect(),
        exposed.iter().filter(is_lost).collect(),
    ];
    choices.into_iter().find(|choice| !choice.is_empty()).unwrap_or_default().into_iter().copied().collect()
}

/// Tells routers when an instance may sleep, and which node wakes it. None if its type never sleeps.
pub fn sleep(state: &State, instance: &Instance, instance_type: &InstanceTypeSpec) -> Option<Sleep> {
    Some(Sleep {
        after: instance_type.sleep?,
        node: instance.node,
        api: state.nodes.get(&instance.node)?.node.description.api.clone(),
    })
}

/// An instance as a backend of a route. None if its node or its port is unknown.
pub fn backend(state: &State, instance: &Instance, instance_type: &InstanceTypeSpec) -> Option<Backend> {
    let address = state.node_summary(instance.node)?.address;
    Some(Backend {
        instance: instance.id,
        version: instance.version,
        address: SocketAddr::new(address, instance.seen.port?),
        is_overloaded: instance.is_overloaded(),
        sleep: sleep(state, instance, instance_type),
    })
}

/// The versions that the application's shared hostnames are routed to, with the latest target last.
fn serving_versions(application: &Application) -> impl Iterator<Item = &Version> {
    let numbers: [Option<VersionNumber>; 2] = match application.switch {
        Some(switch) => match switch.phase {
            SwitchPhase::Both | SwitchPhase::Handover => [switch.from, Some(switch.to)],
            SwitchPhase::OnlyNew | SwitchPhase::Draining => [None, Some(switch.to)],
        },
        None => [None, application.current],
    };
    numbers.into_iter().flatten().filter_map(|number| application.versions.get(&number))
}

/// Merges the routes of two versions under one name. The later version determines the type.
fn merge(earlier: &mut Route, later: &Route) {
    if !rules::same_forwarding(&earlier.rules, &later.rules) {
        // One route cannot forward to both versions, so the later version takes over as soon as it can.
        if !later.backends.is_empty() || earlier.backends.is_empty() {
            earlier.clone_from(later);
        }
        return;
    }

    let earlier_rules = std::mem::replace(&mut earlier.rules, later.rules.clone());
    earlier.rules.restrictions.add(&earlier_rules.restrictions);
    earlier.instance_type = later.instance_type.clone();
    earlier.timeouts = later.timeouts;
    earlier.https = later.https;
    earlier.buffers_uploads = later.buffers_uploads;
    earlier.backends.extend(later.backends.iter().cloned());
    earlier.backends.sort_by_key(|backend| (backend.instance, backend.version));
    earlier.hold = (earlier.hold || later.hold) && earlier.backends.is_empty();
    earlier.lacks_data = earlier.lacks_data && earlier.backends.is_empty();

    for (prefix, route) in &later.paths {
        earlier
            .paths
            .entry(prefix.clone())
            .and_modify(|earlier_route| merge(earlier_route, route))
            // The earlier version answered this path, so requests wait if the later one cannot run yet.
            .or_insert_with(|| Route { hold: route.backends.is_empty(), ..route.clone() });
    }
}

#[cfg(test)]
mod tests {
    use common::application::{HttpsSpec, TimeoutsSpec};
    use common::id::{ApplicationId, InstanceId, InstanceTypeName};
    use common::time::Span;

    use super::*;

    #[test]
    fn merged_route_has_both_versions_backends_and_the_later_type() {
        let mut earlier = route("old", &[2]);
        let later =
            Route { timeouts: TimeoutsSpec { answer: Some(Span::seconds(90)), idle: None }, ..route("new", &[1, 3]) };

        merge(&mut earlier, &later);

        let instances: Vec<u64> = earlier.backends.iter().map(|backend| backend.instance.0).collect();
        assert_eq!(instances, [1, 2, 3]);
        assert_eq!(earlier.instance_type.as_str(), "new");
        assert_eq!(earlier.timeouts, later.timeouts);
    }

    #[test]
    fn merged_route_holds_requests_only_while_it_has_no_backends() {
        let holding = Route { hold: true, ..route("web", &[]) };

        let mut served = holding.clone();
        merge(&mut served, &route("web", &[1]));
        let mut unserved = holding;
        merge(&mut unserved, &route("web", &[]));

        assert!(!served.hold);
        assert!(unserved.hold);
    }

    fn route(instance_type: &str, instances: &[u64]) -> Route {
        Route {
            application: ApplicationId(1),
            application_name: "app".to_owned(),
            workspace: "test".to_owned(),
            instance_type: InstanceTypeName::parse(instance_type).unwrap(),
            backends: instances
                .iter()
                .map(|instance| Backend {
                    instance: InstanceId(*instance),
                    version: VersionNumber(1),
                    address: SocketAddr::from(([10, 0, 0, 1], 20_000)),
                    is_overloaded: false,
                    sleep: None,
                })
                .collect(),
            hold: false,
            lacks_data: false,
            buffers_uploads: false,
            timeouts: TimeoutsSpec::default(),
            https: HttpsSpec::default(),
            paths: [].into(),
            rules: Box::default(),
            weighted: None,
        }
    }
}
