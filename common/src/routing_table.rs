//! The routing table: which instances receive the requests for each hostname.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::application::{HttpsSpec, TimeoutsSpec};
use crate::assets::AssetSource;
use crate::changes::{Continuity, Followed, Mismatch};
use crate::digest::Digest;
use crate::id::{ApplicationId, Generation, HostPattern, InstanceId, InstanceTypeName, NodeId, VersionNumber};
use crate::network::Network;
use crate::rules::{RouteRules, is_default};
use crate::time::Span;

/// The prefix that turns the cluster's hostname into the API's hostname.
pub const API_LABEL: &str = "paasmaker";

/// Everything that a router needs to forward requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RoutingTable {
    /// The cluster's ID; empty if the pacemaker does not send it.
    #[serde(default)]
    pub cluster: String,
    /// The log index of its last change. Routers accept only newer tables.
    pub generation: Generation,
    /// The applications whose routes are left out, because the router already has them. It then has the pages too.
    #[serde(default, skip_serializing_if = "is_default")]
    pub continuity: Continuity,
    /// The routes by hostname or wildcard, in lower case (the text of a [`HostPattern`]), and by `tcp:PORT`.
    pub routes: BTreeMap<String, Route>,
    /// The hostname at which routers forward users to the API, unless an application uses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    /// The same under the cluster's former hostnames.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_apis: Vec<String>,
    /// The custom pages that routes refer to.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pages: BTreeMap<Digest, String>,
    /// True if a route has rules. Routers of earlier releases save their tables without this, and without the rules.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_rules: bool,
    /// The keys of `routes` whose owners have not set `https.redirect`. They redirect to HTTPS once they have a
    /// certificate that browsers trust, or any certificate if they ask for a password.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub https_by_default: BTreeSet<String>,
    /// The proxies that a router trusts unless its node has its own list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trusted_clients: Vec<Network>,
    /// The releases whose hashed files are served if a route's instances lack them, the newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_assets: Vec<AssetSource>,
}

/// Where to send the requests for a hostname.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Route {
    /// The application that the hostname belongs to.
    pub application: ApplicationId,
    /// The application's name, for logs.
    pub application_name: String,
    /// The workspace's stub, for logs.
    pub workspace: String,
    /// The instance type that receives the requests.
    pub instance_type: InstanceTypeName,
    /// The available instances, sorted by ID. If there are none, routers respond with 503, or wait if `hold` is set.
    pub backends: Vec<Backend>,
    /// True while an exclusive type is being replaced. Routers hold the requests meanwhile.
    #[serde(default)]
    pub hold: bool,
    /// True if nothing is running because the application's data was lost with a removed machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_data: bool,
    /// How long routers wait for the instances.
    #[serde(default, skip_serializing_if = "TimeoutsSpec::is_usual")]
    pub timeouts: TimeoutsSpec,
    /// How routers make browsers use HTTPS.
    #[serde(default, skip_serializing_if = "HttpsSpec::is_usual")]
    pub https: HttpsSpec,
    /// True if routers receive a whole upload before they send it to an instance.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub buffers_uploads: bool,
    /// Other routes for paths of this hostname, by their beginning, which does not end with a slash.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub paths: BTreeMap<String, Self>,
    /// The rules for its requests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rules: Box<RouteRules>,
    /// The route for some of the visitors, to a release that is not current yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub weighted: Option<Box<WeightedRoute>>,
}

/// The route to a release that gets a share of the visitors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WeightedRoute {
    /// The release.
    pub version: VersionNumber,
    /// The route's share of the visitors, from 1 to 99.
    pub percent: u32,
    /// The route, with the rules of that release.
    pub route: Route,
}

impl Route {
    /// True if `test` holds for this route, for the route of one of its paths, or for a weighted route.
    pub fn any(&self, test: &impl Fn(&Self) -> bool) -> bool {
        let weighted = self.weighted.iter().map(|weighted| &weighted.route);
        test(self) || self.paths.values().chain(weighted).any(|route| route.any(test))
    }

    /// Changes this route, the routes of its paths, and the weighted routes.
    pub fn change_all(&mut self, change: &impl Fn(&mut Self)) {
        change(self);
        let weighted = self.weighted.iter_mut().map(|weighted| &mut weighted.route);
        for route in self.paths.values_mut().chain(weighted) {
            route.change_all(change);
        }
    }

    /// True if visitors of its hostname may be asked for a password.
    pub fn asks_for_password(&self) -> bool {
        self.any(&|route| route.rules.restrictions.guards.iter().any(|guard| !guard.passwords.is_empty()))
    }

    /// True if routers have any rule to apply for its hostname.
    pub fn has_rules(&self) -> bool {
        self.any(&|route| route.weighted.is_some() || *route.rules != RouteRules::default())
    }
}

/// An instance that receives requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Backend {
    /// The ID of the instance.
    pub instance: InstanceId,
    /// The version that it belongs to.
    pub version: VersionNumber,
    /// The address and port that it listens on.
    pub address: SocketAddr,
    /// True while the backend's queue of connections is full. It is silent like a dead machine then, but it answers
    /// what it has accepted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_overloaded: bool,
    /// Set if the backend sleeps while it gets no requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sleep: Option<Sleep>,
}

/// The heart that must be asked to keep an instance awake before the instance gets a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sleep {
    /// The instance's node.
    pub node: NodeId,
    /// The URL of that node's API.
    pub api: String,
    /// The time without requests after which the instance sleeps.
    pub after: Span,
}

/// The route of a heart that starts a sleeping instance, and responds with 204 once it runs.
pub const WAKE_PATH: &str = "/v1/node/wake/{instance}";

/// The reason why an instance must be awake.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WakeReason {
    /// A request, after which it stays awake for its whole `sleep`.
    #[default]
    Request,
    /// Work that only keeps it awake while it lasts.
    Background,
}

/// The query of [`WAKE_PATH`].
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct WakeQuery {
    /// The reason.
    #[serde(default)]
    pub reason: WakeReason,
}

/// True if a URL's path is `prefix`, or below it.
pub fn is_below(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Followed for RoutingTable {
    fn continuity(&self) -> &Continuity {
        &self.continuity
    }

    fn continuity_mut(&mut self) -> &mut Continuity {
        &mut self.continuity
    }

    fn position(&self) -> (u64, Generation) {
        (0, self.generation)
    }

    fn add_unchanged(&mut self, previous: &Self, unchanged: &[u64]) -> Result<(), Mismatch> {
        let is_unchanged = |route: &Route| unchanged.binary_search(&route.application.0).is_ok();
        let known = previous.routes.iter().filter(|(_, route)| is_unchanged(route));
        let mut routes: BTreeMap<String, Route> = known.map(|(name, route)| (name.clone(), route.clone())).collect();
        let owners = BTreeSet::from_iter(routes.values().map(|route| route.application));
        if owners.len() != unchanged.len() {
            return Err(Mismatch);
        }

        let mut by_default: BTreeSet<String> =
            previous.https_by_default.iter().filter(|name| routes.contains_key(*name)).cloned().collect();
        self.https_by_default.append(&mut by_default);
        self.routes.append(&mut routes);
        self.pages.clone_from(&previous.pages);
        Ok(())
    }
}

impl RoutingTable {
    /// Finds the route for a hostname: an exact match first, then the most specific wildcard.
    ///
    /// `host` must be in lower case, without a port or a trailing dot. `*.example.com` matches every name that ends
    /// with `.example.com`, at any depth, but not `example.com` itself.
    pub fn lookup(&self, host: &str) -> Option<&Route> {
        if let Some(route) = self.routes.get(host) {
            return Some(route);
        }

        let mut pattern = String::with_capacity(host.len().saturating_add(1));
        let mut rest = host;
        while let Some((_, parent)) = rest.split_once('.') {
            pattern.clear();
            pattern.push_str("*.");
            pattern.push_str(parent);
            if let Some(route) = self.routes.get(pattern.as_str()) {
                return Some(route);
            }
            rest = parent;
        }

        None
    }

    /// Adds `route` for `pattern`, replacing any previous one.
    pub fn insert(&mut self, pattern: &HostPattern, route: Route) {
        self.routes.insert(pattern.as_str().to_owned(), route);
    }
}
