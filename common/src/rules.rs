//! The rules that routers apply to the requests of an application.
//!
//! A manifest gives each instance type a [`RulesSpec`], and commands add rules to the application. The pacemaker
//! combines both into the [`RouteRules`] of each route, which is all that a router sees.

pub mod compression;
pub mod redirect;
pub mod tcp;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::tcp::TcpService;
use crate::digest::Digest;
use crate::id::{ApplicationId, ApplicationName, HostPattern, InstanceTypeName};
use crate::network::Network;
use crate::secret::Secret;
use crate::time::Span;

/// The most address ranges in a list. A large CDN publishes about two hundred.
pub const NETWORKS_MAX: usize = 1000;

/// The largest custom page. Pages are part of the replicated state and of every routing table.
pub const PAGE_MAX_BYTES: usize = 128 * 1024;

/// The statuses of the router's errors that can have a custom page.
pub const PAGE_STATUSES: [u16; 7] = [401, 403, 413, 429, 502, 503, 504];

/// The page of the console that signs a visitor in to an application.
pub const ENTER_PATH: &str = "/enter";

/// The path of an application's hostnames at which routers exchange the console's ticket for a session.
pub const TICKET_PATH: &str = "/.paasmaker/login";

/// True for a value that need not be serialized.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The rules in the manifest of an instance type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RulesSpec {
    /// The paths under the type's hostnames that are routed to other types.
    #[serde(default, skip_serializing_if = "is_default")]
    pub routes: Vec<PathRoute>,
    /// The lines of its redirects, in the format of `_redirects`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub redirects: Vec<String>,
    /// The addresses that may connect; all if empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub networks: Vec<Network>,
    /// True if visitors must sign in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub login: bool,
    /// The ports on which routers accept connections for it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tcp: Vec<TcpService>,
    /// True if routers receive a whole upload before they send it to an instance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub buffers_uploads: bool,
    /// The type's protocol, limits and other forwarding options.
    #[serde(default, skip_serializing_if = "is_default")]
    pub forwarding: Forwarding,
}

/// A path that is routed to another instance type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PathRoute {
    /// The beginning of a URL's path, which does not end with a slash.
    pub path: String,
    /// The type that gets the requests.
    pub to: InstanceTypeName,
    /// The application of that type, if it is another application in the workspace.
    #[serde(default, skip_serializing_if = "is_default")]
    pub application: Option<ApplicationName>,
    /// True if the type gets the path without this beginning.
    #[serde(default, skip_serializing_if = "is_default")]
    pub strip: bool,
}

/// The forwarding options of an instance type, which apply to all its hostnames and paths.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Forwarding {
    /// The protocol of the instances.
    #[serde(default, skip_serializing_if = "is_default")]
    pub protocol: BackendProtocol,
    /// The limits at each router.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limits: RequestLimits,
    /// True if each visitor stays with one instance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sticky: bool,
    /// True if routers compress the responses.
    #[serde(default, skip_serializing_if = "is_default")]
    pub compress: bool,
    /// The other applications that may route paths to this type.
    #[serde(default, skip_serializing_if = "is_default")]
    pub routes_from: Vec<ApplicationName>,
}

/// The protocol that instances speak on their port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BackendProtocol {
    /// HTTP/1.1.
    #[default]
    Http1,
    /// HTTP/2 without TLS, as gRPC servers speak it.
    Http2,
    /// Anything other than HTTP.
    Tcp,
}

/// The variable in which a PHP site gets `limits.body`, in bytes.
pub const UPLOAD_LIMIT_VARIABLE: &str = "PM_UPLOAD_LIMIT";

/// The limits on the requests to an instance type, at each router.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct RequestLimits {
    /// The requests of one address.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rate: Option<RequestRate>,
    /// The largest body of a request, in bytes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub body: Option<u64>,
    /// The requests in progress.
    #[serde(default, skip_serializing_if = "is_default")]
    pub concurrent: Option<u32>,
    /// The number of requests that may wait for a running request to end.
    #[serde(default, skip_serializing_if = "is_default")]
    pub queue: u32,
}

/// A number of requests per period. All of them may arrive at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct RequestRate {
    /// The number of requests.
    pub count: u32,
    /// The period.
    pub per: Span,
}

/// The rules of a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteRules {
    /// The hostname to which all requests are redirected.
    #[serde(default, skip_serializing_if = "is_default")]
    pub redirect_to: Option<HostPattern>,
    /// The redirects of the instance type, in the format of `_redirects`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub redirects: Vec<String>,
    /// The conditions that a visitor must meet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restrictions: Restrictions,
    /// The custom pages for the router's errors, as keys of the table's `pages`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pages: Vec<ErrorPage>,
    /// For the route of a path: the beginning that the instances do not get, which may be empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub strip: Option<String>,
    /// If the path is routed to another application, the hostname of that application's route.
    #[serde(default, skip_serializing_if = "is_default")]
    pub link: Option<String>,
    /// Set for the route of a TCP port.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tcp: Option<TcpService>,
    /// The forwarding options of the type that gets the requests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub forwarding: Forwarding,
}

/// The custom page for a status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorPage {
    /// The HTTP status.
    pub status: u16,
    /// The digest of the page.
    pub page: Digest,
}

/// The conditions of a route. They can come from several types, releases and applications, and all must be met.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Restrictions {
    /// Lists that must each contain the visitor's address.
    #[serde(default, skip_serializing_if = "is_default")]
    pub networks: Vec<Vec<Network>>,
    /// The addresses that are refused.
    #[serde(default, skip_serializing_if = "is_default")]
    pub blocked: Vec<Network>,
    /// The applications to which the visitor must authenticate.
    #[serde(default, skip_serializing_if = "is_default")]
    pub guards: Vec<Guard>,
    /// The maintenance in progress.
    #[serde(default, skip_serializing_if = "is_default")]
    pub maintenance: Vec<Maintenance>,
}

impl Restrictions {
    /// Adds the conditions of another route.
    pub fn add(&mut self, other: &Self) {
        fn add_new<T: Clone + PartialEq>(items: &mut Vec<T>, others: &[T]) {
            for other in others {
                if !items.contains(other) {
                    items.push(other.clone());
                }
            }
        }

        add_new(&mut self.networks, &other.networks);
        add_new(&mut self.blocked, &other.blocked);
        add_new(&mut self.guards, &other.guards);
        add_new(&mut self.maintenance, &other.maintenance);
    }
}

/// The ways to authenticate to an application. One of them is enough.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Guard {
    /// The application.
    pub application: ApplicationId,
    /// The signature of each user's password.
    #[serde(default, skip_serializing_if = "is_default")]
    pub passwords: BTreeMap<String, Secret>,
    /// Set if the cluster's users can sign in. Sessions end when this number changes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub login: Option<u64>,
    /// The user behind each of the latest increases of `login`, oldest first. Other users' sessions survive those.
    #[serde(default, skip_serializing_if = "is_default")]
    pub revoked_users: Vec<String>,
    /// The paths that need no password or login, with everything below them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub open_paths: Vec<String>,
    /// True if CORS preflights need no password or login.
    #[serde(default, skip_serializing_if = "is_default")]
    pub preflights: bool,
}

/// The maintenance of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Maintenance {
    /// The addresses that still reach the application.
    #[serde(default, skip_serializing_if = "is_default")]
    pub allow: Vec<Network>,
    /// The longest time that a request waits for the maintenance to end.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hold: Option<Span>,
    /// The value of `Retry-After`.
    pub retry_after: Span,
    /// The digest of the page that visitors get.
    #[serde(default, skip_serializing_if = "is_default")]
    pub page: Option<Digest>,
}
