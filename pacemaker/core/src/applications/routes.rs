//! The routing table, derived from the state: which hostname leads to which instances.
//!
//! An application's names are `<version>.<type>.<application>.<workspace>.<cluster>` for each version that runs, and
//! `<type>.<application>.<workspace>.<cluster>` with the manifest's hostnames for the current version. During a
//! switchover, the latter lead to both versions.
//!
//! **Invariant:** a backend is an instance that runs and is not withdrawn. If any instances of its version and type
//! are healthy, only those are backends. If none is, all stay: a response that shows the problem is better than none.
//! The one exception: an instance whose node is silent stays while no other of its version and type runs, because a
//! pacemaker that hears nothing has no reason to remove the last backends.

mod paths;
mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use common::api::definitions::Stopped;
use common::application::InstanceTypeSpec;
use common::id::{
    ApplicationId, ApplicationName, Generation, InstanceId, InstanceTypeName, VersionNumber, WorkspaceStub,
};
use common::instance::InstanceState;
use common::routing_table::{API_LABEL, Backend, Route, RoutingTable, Sleep, WeightedRoute};
use common::rules::{BackendProtocol, tcp};

use super::domains::{in_manifest, type_that_answers};
use crate::records::applications::{Application, SwitchPhase, Version};
use crate::records::instances::{Exposure, Instance};
use crate::records::rules::Canary;
use crate::state::State;

impl State {
    /// The routing table of this state.
    pub fn routes(&self) -> RoutingTable {
        let routes = self.table.values().flatten();
        let pages = self.applications.values().flat_map(|application| application.rules.pages.clone());

        RoutingTable {
            cluster: self.cluster_id(),
            generation: self.routes_generation,
            has_rules: routes.clone().any(|(_, route)| route.has_rules()),
            routes: routes.map(|(pattern, route)| (pattern.clone(), self.with_links(route))).collect(),
            pages: pages.collect(),
            api: self.api_hostname(),
            former_apis: self.api_hostnames().skip(1).collect(),
        }
    }

    /// The hostname at which routers expose the API.
    pub fn api_hostname(&self) -> Option<String> {
        self.api_hostnames().next()
    }

    /// The API's hostname, followed by its names under the cluster's former hostnames.
    pub(crate) fn api_hostnames(&self) -> impl Iterator<Item = String> {
        self.cluster_hostnames().map(|hostname| format!("{API_LABEL}.{hostname}"))
    }

    /// The changes of the table since a generation, for a client that has the table of that generation. They contain
    /// the complete routes of each application with any change, but not applications that were removed since.
    ///
    /// Only the scheduler's benchmark calls this. The index behind it stays, because released snapshots contain it.
    pub fn routes_since(&self, after: Generation) -> impl Iterator<Item = (ApplicationId, &BTreeMap<String, Route>)> {
        let next = Generation(after.0.saturating_add(1));
        self.changed_routes
            .range((next, ApplicationId(0))..)
            .filter_map(|(_, application)| Some((*application, self.table.get(application)?)))
    }

    /// The routes of one application, computed from scratch.
    pub(crate) fn routes_of(&self, application: &Application) -> BTreeMap<String, Route> {
        // A canary that is being promoted serves anyway.
        let canary = application
            .running_canary()
            .map(|(canary, _)| canary)
            .filter(|canary| serving_versions(application).all(|serving| serving.number != canary.version));

        // Each version has its own names. Some versions also answer the names that all versions share.
        let mut routes = BTreeMap::new();
        let mut shared: BTreeMap<VersionNumber, Vec<(String, Route)>> = BTreeMap::new();
        for version in application.versions.values() {
            let is_shared = serving_versions(application).any(|serving| serving.number == version.number)
                || canary.is_some_and(|canary| canary.version == version.number);
            if !is_shared && version.instances.is_empty() {
                continue;
            }

            for instance_type in routed_types(version) {
                let route = self.route_with_paths(application, version, instance_type);
                if is_shared {
                    let named_routes = self.shared_routes(application, version, instance_type, &route);
                    shared.entry(version.number).or_default().extend(named_routes);
                }
                if !route.backends.is_empty()
                    && let Some(name) = self.version_hostname(application, version, instance_type)
                {
                    routes.insert(name, route);
                }
            }
        }

        let mut merged = BTreeMap::new();
        for (name, route) in
            serving_versions(application).filter_map(|version| shared.remove(&version.number)).flatten()
        {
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
        &self,
        application: &Application,
        version: &Version,
        instance_type: &InstanceTypeSpec,
        route: &Route,
    ) -> Vec<(String, Route)> {
        let hostnames = self.current_hostnames(application, version, instance_type).into_iter().map(|name| {
            let mut route = route.clone();
            route.rules.redirect_to = application.redirect_of(&name);
            (name, route)
        });
        let ports = instance_type.rules.tcp.iter().map(|service| {
            let mut route = self.route(application, version, instance_type);
            route.rules.tcp = Some(*service);
            (tcp::route_name(service.port), route)
        });

        hostnames.chain(ports).collect()
    }

    /// The route to one type of one version, without paths.
    fn route(&self, application: &Application, version: &Version, instance_type: &InstanceTypeSpec) -> Route {
        let mut backends = self.backends(version, instance_type);
        let awaits_page_check = instance_type.exclusive
            && application.awaits_pages()
            && application.exclusive_owner == Some(version.number);
        if application.is_updating() || awaits_page_check {
            backends.clear();
        }

        let is_exclusive_paused = instance_type.exclusive && (application.handover || application.is_held);
        let is_paused = application.is_resuming
            || application.is_updating()
            || application.stopped == Some(Stopped::Publishing)
            || is_exclusive_paused;

        Route {
            paths: BTreeMap::new(),
            rules: Box::new(self.route_rules(application, instance_type)),
            weighted: None,
            application: application.id,
            application_name: application.name.to_string(),
            workspace: self
                .workspaces
                .get(&application.workspace)
                .map(|workspace| workspace.stub.to_string())
                .unwrap_or_default(),
            instance_type: instance_type.name.clone(),
            hold: is_paused && backends.is_empty(),
            lacks_data: backends.is_empty() && self.is_missing_data(application),
            timeouts: instance_type.timeouts,
            https: instance_type.https,
            backends,
        }
    }

    /// The backends of one type of one version, sorted by instance.
    pub(crate) fn backends(&self, version: &Version, instance_type: &InstanceTypeSpec) -> Vec<Backend> {
        self.serving_instances(version, instance_type)
            .into_iter()
            .filter_map(|instance| self.backend(instance, instance_type))
            .collect()
    }

    /// The instances of a type that should get new connections.
    pub(crate) fn serving_instances(&self, version: &Version, instance_type: &InstanceTypeSpec) -> Vec<&Instance> {
        let exposed: Vec<&Instance> = self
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

    /// The heart to ask before an instance gets a request; none if it never sleeps.
    pub fn sleep_of(&self, instance: InstanceId) -> Option<Sleep> {
        let instance = self.instances.get(&instance)?;
        self.sleep(instance, self.type_of(instance)?.1)
    }

    fn sleep(&self, instance: &Instance, instance_type: &InstanceTypeSpec) -> Option<Sleep> {
        Some(Sleep {
            after: instance_type.sleep?,
            node: instance.node,
            api: self.nodes.get(&instance.node)?.node.description.api.clone(),
        })
    }

    /// True for an instance that its heart has stopped until the next request. It still counts as running.
    pub(crate) fn is_asleep(&self, instance: &Instance) -> bool {
        instance.seen.state == InstanceState::Running
            && instance.seen.pid.is_none()
            && self.sleep_of(instance.id).is_some()
    }

    pub(crate) fn backend(&self, instance: &Instance, instance_type: &InstanceTypeSpec) -> Option<Backend> {
        let address = self.node_summary(instance.node)?.address;
        Some(Backend {
            instance: instance.id,
            version: instance.version,
            address: SocketAddr::new(address, instance.seen.port?),
            is_overloaded: instance.is_overloaded(),
            sleep: self.sleep(instance, instance_type),
        })
    }

    /// `<version>.<type>.<application>.<workspace>.<cluster>`.
    pub(crate) fn version_hostname(
        &self,
        application: &Application,
        version: &Version,
        instance_type: &InstanceTypeSpec,
    ) -> Option<String> {
        let name = self.type_hostname(application, &instance_type.name)?;
        Some(format!("{}.{name}", version.number))
    }

    /// `<type>.<application>.<workspace>.<cluster>`.
    pub(crate) fn type_hostname(&self, application: &Application, instance_type: &InstanceTypeName) -> Option<String> {
        self.type_hostnames(application, instance_type).next()
    }

    /// The type's hostname, followed by its names under the cluster's former hostnames.
    pub(crate) fn type_hostnames(
        &self,
        application: &Application,
        instance_type: &InstanceTypeName,
    ) -> impl Iterator<Item = String> {
        let workspace = self.workspaces.get(&application.workspace);
        self.cluster_hostnames().filter_map(move |hostname| {
            let stub = &workspace?.stub;
            Some(generated_hostname(instance_type, &application.name, stub, hostname))
        })
    }

    /// The hostnames that are routed to a version when it is current: the generated ones first, then the manifest's,
    /// then the application's domains.
    pub(crate) fn current_hostnames(
        &self,
        application: &Application,
        version: &Version,
        instance_type: &InstanceTypeSpec,
    ) -> Vec<String> {
        // The manifest takes precedence for the same name.
        let domain_names = application
            .domains
            .iter()
            .filter(|(name, type_name)| {
                type_that_answers(version, type_name) == Some(&instance_type.name) && !in_manifest(version, name)
            })
            .map(|(name, _)| name.to_string());

        self.type_hostnames(application, &instance_type.name)
            .chain(instance_type.hostnames.iter().map(ToString::to_string))
            .chain(domain_names)
            .collect()
    }

    /// Every name that a version can ever be routed under. They are claimed while the version is kept.
    pub(crate) fn names_of(&self, application: &Application, version: &Version) -> Vec<String> {
        routed_types(version)
            .flat_map(|instance_type| {
                self.version_hostname(application, version, instance_type)
                    .into_iter()
                    .chain(self.current_hostnames(application, version, instance_type))
                    .chain(instance_type.rules.tcp.iter().map(|service| tcp::route_name(service.port)))
            })
            .collect()
    }

    /// The hostnames at which a browser reaches a version, without wildcards and former names.
    pub(crate) fn reachable_hostnames(&self, application: &Application, version: &Version) -> Vec<String> {
        let mut seen = BTreeSet::new();
        routed_types(version)
            .filter(|instance_type| instance_type.rules.forwarding.protocol != BackendProtocol::Tcp)
            .flat_map(|instance_type| {
                if application.current == Some(version.number) {
                    let mut names = self.current_hostnames(application, version, instance_type);
                    for old_name in self.type_hostnames(application, &instance_type.name).skip(1) {
                        names.retain(|name| *name != old_name);
                    }
                    names
                } else {
                    self.version_hostname(application, version, instance_type).into_iter().collect()
                }
            })
            .filter(|name| !name.starts_with("*.") && seen.insert(name.clone()))
            .collect()
    }
}

/// `<type>.<application>.<workspace>.<cluster>`, all lower case.
pub(crate) fn generated_hostname(
    instance_type: &InstanceTypeName,
    application: &ApplicationName,
    workspace: &WorkspaceStub,
    cluster: &str,
) -> String {
    format!("{instance_type}.{application}.{workspace}.{cluster}").to_ascii_lowercase()
}

fn routed_types(version: &Version) -> impl Iterator<Item = &InstanceTypeSpec> {
    version.types().filter(|instance_type| instance_type.is_public())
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
    use common::id::InstanceId;
    use common::time::Span;

    use super::*;

    #[test]
    fn generated_hostnames_are_lower_case() {
        let name = generated_hostname(
            &InstanceTypeName::parse("Web").unwrap(),
            &ApplicationName::parse("My.App").unwrap(),
            &WorkspaceStub::parse("test").unwrap(),
            "example.com",
        );

        assert_eq!(name, "web.my.app.test.example.com");
    }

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
            timeouts: TimeoutsSpec::default(),
            https: HttpsSpec::default(),
            paths: [].into(),
            rules: Box::default(),
            weighted: None,
        }
    }
}
