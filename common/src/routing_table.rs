//! The routing table: which instances receive the requests for each hostname.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::application::{HttpsSpec, TimeoutsSpec};
use crate::id::{
    ApplicationId, Generation, HostPattern, InstanceId, InstanceTypeName, NodeId, VersionNumber,
};
use crate::time::Span;

/// The prefix that turns the cluster's hostname into that of the API.
pub const API_LABEL: &str = "paasmaker";

/// Everything that a router needs to forward requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RoutingTable {
    /// The cluster's ID; empty if the pacemaker does not send it.
    #[serde(default)]
    pub cluster: String,
    /// The log index of its last change. Routers accept only newer tables.
    pub generation: Generation,
    /// The routes by hostname or wildcard, in lower case (the text of a [`HostPattern`]).
    pub routes: BTreeMap<String, Route>,
    /// The hostname at which routers forward users to the API, unless an application uses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    /// The same under the cluster's former hostnames.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_apis: Vec<String>,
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
    /// Other routes for paths of this hostname, by their beginning, which does not end with a slash.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub paths: BTreeMap<String, Self>,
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
    /// True while its queue of connections is full. It is silent like a dead machine then, but it answers what it has
    /// accepted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_overloaded: bool,
    /// Set if it sleeps while it gets no requests.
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

/// True if a URL's path is `prefix`, or below it.
#[must_use]
pub fn is_below(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl RoutingTable {
    /// Finds the route for a hostname: an exact match first, then the most specific wildcard.
    ///
    /// `host` must be in lower case, without a port or a trailing dot. `*.example.com` matches every name that ends
    /// with `.example.com`, at any depth, but not `example.com` itself.
    #[must_use]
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
