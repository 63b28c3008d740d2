//! The rules that commands set at the routers: access, maintenance, error pages and weights.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, JobStarted, Json, NoQuery};
use crate::id::{ApplicationId, VersionNumber};
use crate::network::Network;
use crate::rights::UserRole;
use crate::rules::{Maintenance, is_default};
use crate::secret::Secret;
use crate::time::Span;

/// Read the rules of an application.
pub const VIEW: Endpoint<ApplicationId, NoQuery, (), Json<RulesView>> = Endpoint::get(
    "/v1/applications/{application}/rules",
    "read the rules",
    "Read the rules that commands have set for an application at the routers",
)
.linearizable();

/// Change a rule of an application.
pub const CHANGE: Endpoint<ApplicationId, NoQuery, Json<RuleChange>, Json<RulesView>> = Endpoint::post(
    "/v1/applications/{application}/rules",
    "change the rule",
    "Change the access, maintenance or error pages of an application, and wait for the routers",
)
.role(UserRole::Developer)
.with_dry_run();

/// Give a release a share of the visitors.
pub const SET_WEIGHT: Endpoint<ApplicationId, NoQuery, Json<Weight>, Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/weight",
    "set the weight",
    "Start a release, and send a share of the visitors to it",
)
.role(UserRole::Developer)
.with_dry_run();

/// Get a ticket for an application behind a login.
pub const CREATE_TICKET: Endpoint<(), NoQuery, Json<EntryRequest>, Json<EntryTicket>> = Endpoint::post(
    "/v1/entry-tickets",
    "sign in to the application",
    "Get the URL that signs the caller's browser in to an application behind a login",
)
.without_idempotency_key()
.role(UserRole::Viewer)
.in_any_scope();

/// A change of one rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "rule", rename_all = "snake_case", deny_unknown_fields)]
pub enum RuleChange {
    /// Replaces the list of addresses that may connect.
    Networks {
        /// The address ranges; all addresses if empty.
        networks: Vec<Network>,
    },
    /// Sets or removes the password of a user.
    Password {
        /// The name that the visitor types.
        user: String,
        /// The password; omitted to remove the user.
        password: Option<Secret>,
    },
    /// Turns the login with the cluster's accounts on or off.
    Login {
        /// True if visitors must sign in.
        is_on: bool,
    },
    /// Blocks addresses, or unblocks them.
    Block {
        /// The address ranges.
        networks: Vec<Network>,
        /// True to unblock them.
        #[serde(default)]
        remove: bool,
    },
    /// Exempts paths from passwords and the login, or protects them again.
    Open {
        /// The paths, such as `/hooks`.
        paths: Vec<String>,
        /// True to protect them again.
        #[serde(default)]
        remove: bool,
    },
    /// Exempts CORS preflights from passwords and the login, or protects them again.
    Preflights {
        /// True to exempt them.
        is_on: bool,
    },
    /// Begins maintenance, or changes its options.
    MaintenanceOn {
        /// The addresses that still reach the application.
        #[serde(default)]
        allow: Vec<Network>,
        /// The longest time that a request waits for the maintenance to end.
        hold: Option<Span>,
        /// The value of `Retry-After`; five minutes if omitted.
        retry_after: Option<Span>,
        /// The HTML that visitors get.
        page: Option<String>,
    },
    /// Ends maintenance.
    MaintenanceOff {},
    /// Sets or removes the page for errors of the router.
    ErrorPage {
        /// The statuses of the errors.
        statuses: Vec<u16>,
        /// The HTML; omitted to remove the page.
        page: Option<String>,
    },
}

/// The rules that commands have set for an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RulesView {
    /// The addresses that may connect; all if empty.
    pub networks: Vec<Network>,
    /// The users with a password.
    pub users: Vec<String>,
    /// True if the cluster's users can sign in.
    pub login: bool,
    /// True while it needs the login because its first page leads to an installer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_installer: bool,
    /// The addresses that are refused.
    #[serde(default, skip_serializing_if = "is_default")]
    pub blocked: Vec<Network>,
    /// The paths that need no password or login, with everything below them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub open_paths: Vec<String>,
    /// True if CORS preflights need no password or login.
    #[serde(default, skip_serializing_if = "is_default")]
    pub preflights: bool,
    /// The instance types whose current manifest restricts access too.
    pub restricted_types: Vec<String>,
    /// True if other applications can connect to its instances past these rules, because they are not isolated.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_open_to_neighbors: bool,
    /// The maintenance in progress.
    pub maintenance: Option<Maintenance>,
    /// The statuses with a custom page.
    pub error_pages: Vec<u16>,
    /// True if a router did not confirm the change in time.
    pub is_pending: bool,
}

/// A release's share of the visitors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Weight {
    /// The release.
    pub version: VersionNumber,
    /// The share, from 1 to 99.
    pub percent: u32,
}

/// A request for a ticket. A router passes these parameters when it redirects a browser to the console.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EntryRequest {
    /// The application that asks for a login.
    pub application: ApplicationId,
    /// The scheme, hostname and port at which the browser reached it.
    pub origin: String,
    /// The path to return to.
    pub next: String,
    /// The value that ties the ticket to this browser. Omit it to get a link that works in any client for an hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
}

/// The way into an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EntryTicket {
    /// The URL to open. With a `state`, it works only in the browser that the router sent.
    pub url: String,
}
