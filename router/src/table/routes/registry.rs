//! Compiles routing tables, and keeps the backends and counters that outlive them.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use common::application::{HttpsSpec, TimeoutsSpec};
use common::id::{ApplicationId, Generation, InstanceId, InstanceTypeName, VersionNumber};
use common::routing_table::{API_LABEL, Route, RoutingTable};
use common::rules::BackendProtocol;
use common::statistics::Subject;
use common::time::Span;
use http::HeaderValue;
use pacemaker_client::{AssetClient, Waker};
use tokio::sync::Notify;

use super::{CompiledRoute, CompiledTable, CompiledWeight, HttpsRedirect};
use crate::config::ApiProxy;
use crate::connections::keyring::Keyring;
use crate::rules::RuleCompiler;
use crate::statistics::tally::{Tallies, TallySender};
use crate::statistics::{RetiredCounters, RouteLabels, RouteStatistics};
use crate::upstream::assets::AssetRegistry;
use crate::upstream::backend::Backend;
use crate::upstream::sleep::AwakeLease;

/// The timeout for the API. It checks everything that is pushed before it starts to respond, and an import reads
/// nothing while it waits for a lock in the database.
const API_TIMEOUT: Span = Span::seconds(3_600);

fn hsts(span: Span) -> HeaderValue {
    let text = format!("max-age={}", span.duration().as_secs());
    HeaderValue::try_from(text).expect("a word and a number are allowed in a header")
}

fn https_redirect(table: &RoutingTable, pattern: &str, route: &Route) -> HttpsRedirect {
    if route.https.redirect {
        return HttpsRedirect::Requested;
    }
    if !table.https_by_default.contains(pattern) {
        return HttpsRedirect::Never;
    }
    if route.asks_for_password() { HttpsRedirect::ForPassword } else { HttpsRedirect::IfTrusted }
}

/// The route to the API, in the form of an application's route with ID 0.
fn to_api(api_proxy: SocketAddr) -> Route {
    Route {
        application: ApplicationId(0),
        application_name: API_LABEL.to_owned(),
        workspace: String::new(),
        instance_type: InstanceTypeName::parse("api").expect("three letters are a name"),
        backends: vec![common::routing_table::Backend {
            instance: InstanceId(0),
            version: VersionNumber(0),
            address: api_proxy,
            is_overloaded: false,
            sleep: None,
        }],
        paths: BTreeMap::new(),
        rules: Box::default(),
        weighted: None,
        hold: false,
        lacks_data: false,
        buffers_uploads: false,
        timeouts: TimeoutsSpec { answer: Some(API_TIMEOUT), idle: None },
        https: HttpsSpec::default(),
    }
}

/// Compiles tables, and keeps the backends and counters that outlive them. Not used while handling requests.
#[derive(Debug)]
pub(crate) struct Registry {
    workers: usize,
    report: Arc<Notify>,
    /// Receives request counts for the node's statistics.
    tally_sender: TallySender,
    backends: HashMap<(InstanceId, SocketAddr), KnownBackend>,
    statistics: HashMap<(ApplicationId, InstanceTypeName), Arc<RouteStatistics>>,
    retired: RetiredCounters,
    rules: RuleCompiler,
    assets: AssetRegistry,
    free_slots: Vec<usize>,
    slots: usize,
    numbers: u64,
    /// The local API proxy.
    api_proxy: Option<ApiProxy>,
    /// Wakes the backends that sleep.
    pub(crate) waker: Option<Waker>,
    /// The certificates that decide which hostnames redirect to HTTPS.
    pub(crate) keyring: Arc<Keyring>,
}

#[derive(Debug)]
struct KnownBackend {
    backend: Arc<Backend>,
    /// The first table that does not name the backend; `None` while the newest table names it.
    removed_in: Option<Generation>,
}

impl Registry {
    pub(crate) fn new(workers: usize, report: Arc<Notify>, tally_sender: TallySender) -> Self {
        Self {
            workers,
            report,
            tally_sender,
            backends: HashMap::new(),
            statistics: HashMap::new(),
            retired: RetiredCounters::default(),
            rules: RuleCompiler::default(),
            assets: AssetRegistry::default(),
            free_slots: Vec::new(),
            slots: 0,
            numbers: 0,
            api_proxy: None,
            waker: None,
            keyring: Arc::default(),
        }
    }

    /// Adds a route to the API to all tables that are compiled from now on.
    pub(crate) fn set_api_proxy(&mut self, api_proxy: Option<ApiProxy>) {
        self.api_proxy = api_proxy;
    }

    /// Compiles `table`, and marks the backends that it does not name as leaving.
    pub(crate) fn compile(&mut self, table: &RoutingTable) -> CompiledTable {
        let generation = table.generation;
        for entry in self.backends.values_mut() {
            entry.removed_in.get_or_insert(generation);
        }

        let mut compiled = CompiledTable {
            cluster: table.cluster.as_str().into(),
            generation,
            exact: HashMap::with_capacity(table.routes.len()),
            api: table.api.clone(),
            previous_apis: table.former_apis.clone(),
            has_default_redirects: !table.https_by_default.is_empty(),
            trusted_clients: table.trusted_clients.clone(),
            has_rules: table.has_rules,
            has_unnumbered_rules: table
                .routes
                .iter()
                .any(|(name, route)| route.has_rules() && !super::is_numbered(name)),
            ..CompiledTable::default()
        };

        self.rules.begin(table);
        if let Some(waker) = &self.waker {
            self.assets.update(&table.earlier_assets, &AssetClient::new(waker.clone()));
        }
        let mut statistics = HashMap::new();
        for (pattern, route) in &table.routes {
            let tcp = route.rules.tcp;
            let route = Arc::new(CompiledRoute {
                https_redirect: https_redirect(table, pattern, route),
                ..self.compile_route(route, route.has_rules(), &mut statistics)
            });
            match (tcp, pattern.strip_prefix("*.")) {
                (Some(service), _) => compiled.ports.insert(service.port, route),
                (None, Some(parent)) => compiled.wildcards.insert(parent.into(), route),
                (None, None) => compiled.exact.insert(pattern.as_str().into(), route),
            };
        }

        let api_hosts = table.api.iter().chain(&table.former_apis).filter(|host| !table.routes.contains_key(*host));
        for (host, api_proxy) in api_hosts.zip(self.api_proxy.clone().iter().cycle()) {
            let mut route = self.compile_route(&to_api(api_proxy.address), false, &mut statistics);
            route.proxy_secret = HeaderValue::from_str(api_proxy.secret.reveal()).ok();
            // On the visitor's own machine, the console accepts passwords without HTTPS.
            if !host.ends_with(".localhost") {
                route.https_redirect = HttpsRedirect::ForConsole;
            }
            compiled.exact.insert(host.as_str().into(), Arc::new(route));
        }

        let previous = std::mem::replace(&mut self.statistics, statistics);
        let removed = previous.into_iter().filter(|(key, _)| !self.statistics.contains_key(key));
        self.retired.retire(removed.map(|(_, counters)| counters));

        for entry in self.backends.values() {
            entry.backend.set_draining(entry.removed_in.is_some());
        }
        compiled.backends = self
            .backends
            .values()
            .filter(|entry| entry.removed_in.is_none())
            .map(|entry| Arc::clone(&entry.backend))
            .collect();
        compiled.decide_redirects(&self.keyring);
        compiled
    }

    fn compile_route(
        &mut self,
        route: &Route,
        has_rules: bool,
        statistics: &mut HashMap<(ApplicationId, InstanceTypeName), Arc<RouteStatistics>>,
    ) -> CompiledRoute {
        let backends = route.backends.iter().map(|backend| self.backend(route, backend)).collect();
        let paths = route
            .paths
            .iter()
            .rev()
            .map(|(prefix, route)| (prefix.as_str().into(), Arc::new(self.compile_route(route, has_rules, statistics))))
            .collect();
        let weighted = route.weighted.as_ref().map(|weighted| CompiledWeight {
            version: weighted.version,
            percent: weighted.percent.into(),
            route: Arc::new(self.compile_route(&weighted.route, has_rules, statistics)),
        });

        let key = (route.application, route.instance_type.clone());
        let earlier_assets = self.assets.releases(&key);
        let counters = statistics.entry(key).or_insert_with_key(|key| {
            self.statistics.get(key).cloned().unwrap_or_else(|| {
                let no_backend = self.tallies(route, None);
                let labels = RouteLabels::of(route);
                Arc::new(RouteStatistics::new(labels, no_backend, self.workers))
            })
        });

        let speaks_http1 = route.rules.forwarding.protocol == BackendProtocol::Http1;
        CompiledRoute {
            backends,
            hold: route.hold,
            is_data_missing: route.lacks_data,
            timeouts: route.timeouts,
            speaks_http1,
            buffers_uploads: route.buffers_uploads && speaks_http1,
            statistics: Arc::clone(counters),
            https_redirect: HttpsRedirect::Never,
            redirects: AtomicBool::new(false),
            hsts: route.https.hsts.map(hsts),
            proxy_secret: None,
            paths,
            application: route.application,
            rules: has_rules.then(|| self.rules.compile(route)),
            weighted,
            earlier_assets,
        }
    }

    /// The request counts of an instance, or of requests for which the route had none.
    fn tallies(&self, route: &Route, backend: Option<&common::routing_table::Backend>) -> Tallies {
        let subject = Subject {
            application: route.application,
            instance_type: Some(route.instance_type.clone()),
            version: backend.map(|backend| backend.version),
            instance: backend.map(|backend| backend.instance),
        };
        Tallies::new(subject, self.workers, self.tally_sender.clone())
    }

    fn backend(&mut self, route: &Route, source: &common::routing_table::Backend) -> Arc<Backend> {
        let key = (source.instance, source.address);
        if let Some(entry) = self.backends.get_mut(&key) {
            entry.removed_in = None;
            entry.backend.update(source);
            return Arc::clone(&entry.backend);
        }

        let slot = self.free_slots.pop().unwrap_or_else(|| {
            self.slots += 1;
            self.slots - 1
        });
        self.numbers += 1;

        let tallies = self.tallies(route, Some(source));
        let mut backend = Backend::new(self.numbers, slot, source, tallies, Arc::clone(&self.report));
        let sleep = source.sleep.clone().zip(self.waker.clone());
        backend.lease = sleep.map(|(sleep, waker)| Box::new(AwakeLease::new(sleep, waker)));
        let backend = Arc::new(backend);

        self.backends.insert(key, KnownBackend { backend: Arc::clone(&backend), removed_in: None });
        backend
    }

    /// Requests in flight to instances that are missing in the table `applied`, which every worker uses.
    ///
    /// Also removes backends without requests that no worker can choose any more.
    pub(crate) fn draining(&mut self, applied: Generation) -> BTreeMap<InstanceId, u64> {
        let mut counts = BTreeMap::new();
        let free_slots = &mut self.free_slots;
        self.backends.retain(|_, entry| {
            let Some(removed_in) = entry.removed_in else {
                return true;
            };
            let in_flight = entry.backend.in_flight();
            if in_flight > 0 {
                *counts.entry(entry.backend.instance).or_insert(0) += in_flight;
                return true;
            }
            if removed_in > applied {
                return true;
            }
            free_slots.push(entry.backend.slot);
            false
        });

        for entry in self.backends.values().filter(|entry| entry.removed_in.is_none()) {
            counts.remove(&entry.backend.instance);
        }
        counts
    }

    /// The counters of every instance type that the newest table names.
    pub(crate) fn statistics(&self) -> Vec<Arc<RouteStatistics>> {
        let mut statistics: Vec<_> = self.statistics.values().cloned().collect();
        statistics.sort_by(|left, right| left.labels.cmp(&right.labels));
        statistics
    }

    /// The counters of all instance types since the router started, including those that have left the table.
    pub(crate) fn statistics_of_all_time(&self) -> Vec<Arc<RouteStatistics>> {
        self.statistics.values().chain(self.retired.iter()).cloned().collect()
    }

    /// The backends that might fall asleep although they have requests in flight.
    pub(crate) fn to_keep_awake(&self) -> Vec<Arc<Backend>> {
        self.backends
            .values()
            .map(|entry| &entry.backend)
            .filter(|backend| backend.in_flight() > 0 && backend.may_sleep())
            .cloned()
            .collect()
    }

    /// Requests in flight to any backend.
    pub(crate) fn in_flight(&self) -> u64 {
        self.backends.values().map(|entry| entry.backend.in_flight()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upstream::in_flight::InFlight;

    fn route(application: u64, instances: &[u64]) -> Route {
        Route {
            application: ApplicationId(application),
            application_name: format!("app{application}"),
            workspace: "test".to_owned(),
            instance_type: InstanceTypeName::parse("web").unwrap(),
            backends: instances
                .iter()
                .map(|instance| common::routing_table::Backend {
                    instance: InstanceId(*instance),
                    version: VersionNumber(1),
                    address: SocketAddr::from(([127, 0, 0, 1], 20_000)),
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

    fn table(generation: u64, routes: &[(&str, Route)]) -> RoutingTable {
        RoutingTable {
            cluster: String::new(),
            generation: Generation(generation),
            routes: routes.iter().map(|(pattern, route)| ((*pattern).to_owned(), route.clone())).collect(),
            ..RoutingTable::default()
        }
    }

    fn registry() -> Registry {
        Registry::new(1, Arc::new(Notify::new()), TallySender::pair().0)
    }

    #[test]
    fn rules_of_a_release_cost_other_hostnames_no_search() {
        let mut with_rules = route(1, &[]);
        with_rules.rules.forwarding.compress = true;

        for (pattern, host, is_always_searched) in
            [("2.a.test", "2.a.test", false), ("b.test", "b.test", true), ("*.b.test", "www.b.test", true)]
        {
            let routes = [("a.test", route(1, &[])), (pattern, with_rules.clone())];

            let compiled = registry().compile(&RoutingTable { has_rules: true, ..table(1, &routes) });

            assert_eq!(compiled.has_unnumbered_rules, is_always_searched, "{pattern}");
            assert!(compiled.lookup_with_rules(host).is_some(), "{pattern}");
            assert!(compiled.lookup_with_rules("a.test").is_none(), "{pattern}");
        }
    }

    #[test]
    fn the_most_specific_pattern_wins() {
        let table = table(
            1,
            &[("a.example.com", route(1, &[])), ("*.example.com", route(2, &[])), ("*.b.example.com", route(3, &[]))],
        );
        let compiled = registry().compile(&table);
        let owner = |host: &str| {
            let actual = compiled.lookup(host).map(|route| route.statistics.labels.application);
            let expected = table.lookup(host).map(|route| route.application);
            assert_eq!(actual, expected, "{host}");
            actual.map(|application| application.0)
        };

        assert_eq!(owner("a.example.com"), Some(1));
        assert_eq!(owner("c.example.com"), Some(2));
        assert_eq!(owner("x.y.example.com"), Some(2));
        assert_eq!(owner("x.b.example.com"), Some(3));
        assert_eq!(owner("b.example.com"), Some(2));
        assert_eq!(owner("example.com"), None);
        assert_eq!(owner("com"), None);
    }

    #[test]
    fn a_removed_backend_is_known_until_its_requests_end() {
        let mut registry = registry();
        let first = registry.compile(&table(1, &[("a.test", route(1, &[7]))]));
        let request = InFlight::begin(Arc::clone(first.lookup("a.test").unwrap()), 0);

        let second = registry.compile(&table(2, &[("a.test", route(1, &[]))]));
        assert!(second.lookup("a.test").unwrap().backends.is_empty());
        assert_eq!(registry.draining(Generation(1)), BTreeMap::from([(InstanceId(7), 1)]));
        drop(request);

        assert_eq!(registry.draining(Generation(1)), BTreeMap::new());
        assert_eq!(registry.backends.len(), 1, "a worker may still use the first table");
        assert_eq!(registry.draining(Generation(2)), BTreeMap::new());
        assert_eq!(registry.backends.len(), 0);
    }

    #[test]
    fn an_address_reused_by_another_instance_is_another_backend() {
        let mut registry = registry();
        let first = registry.compile(&table(1, &[("a.test", route(1, &[7]))]));
        let second = registry.compile(&table(2, &[("a.test", route(1, &[8]))]));
        let number = |table: &CompiledTable| table.lookup("a.test").unwrap().backends[0].number;

        assert_ne!(number(&first), number(&second));
    }

    #[test]
    fn counters_outlive_a_table() {
        let mut registry = registry();
        let first = registry.compile(&table(1, &[("a.test", route(1, &[7]))]));
        let second = registry.compile(&table(2, &[("b.test", route(1, &[8]))]));
        assert!(Arc::ptr_eq(&first.lookup("a.test").unwrap().statistics, &second.lookup("b.test").unwrap().statistics));
    }

    #[test]
    fn totals_still_include_a_deleted_application() {
        let mut registry = registry();
        let mut generation = 0;
        let mut publish = |registry: &mut Registry, applications: &[u64]| {
            generation += 1;
            let names: Vec<String> = applications.iter().map(|id| format!("{id}.test")).collect();
            let routes: Vec<_> = names.iter().zip(applications).map(|(name, id)| (&**name, route(*id, &[]))).collect();
            registry.compile(&table(generation, &routes))
        };
        let count = |table: &CompiledTable, host: &str| {
            let statistics = &table.lookup(host).unwrap().statistics;
            statistics.for_worker(0).aborted.add(1);
        };
        let sum = |registry: &Registry| -> u64 {
            registry
                .statistics_of_all_time()
                .iter()
                .map(|statistics| statistics.sum(|counters| &counters.aborted))
                .sum()
        };

        let first = publish(&mut registry, &[1, 2, 3]);
        for host in ["1.test", "2.test", "3.test"] {
            count(&first, host);
        }
        let second = publish(&mut registry, &[3]);
        // A request that started with the first table ends late.
        count(&first, "1.test");
        assert_eq!(sum(&registry), 4);
        drop((first, second));
        publish(&mut registry, &[]);

        assert_eq!(sum(&registry), 4);
        assert_eq!(registry.statistics_of_all_time().len(), 1);
        assert!(registry.statistics().is_empty());
    }
}
