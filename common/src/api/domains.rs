//! Domains: the hostnames of an application.

use std::net::IpAddr;

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, HostPattern, InstanceTypeName};
use crate::rights::UserRole;
use crate::time::Timestamp;

/// The time for a slow DNS and a port that drops connections, with room to spare.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// List the domains of an application.
pub const LIST: Endpoint<ApplicationId, NoQuery, (), Json<Vec<DomainView>>> = Endpoint::get(
    "/v1/applications/{application}/domains",
    "list the domains",
    "List the hostnames of an application, with their certificates",
)
.linearizable();

/// Add a domain to an application.
pub const ADD: Endpoint<(ApplicationId, HostPattern), NoQuery, Json<AddDomain>, ()> = Endpoint::put(
    "/v1/applications/{application}/domains/{domain}",
    "add the domain",
    "Add a hostname to an application, in addition to those in its manifest",
)
.role(UserRole::Developer)
.with_dry_run();

/// Remove a domain from an application.
pub const REMOVE: Endpoint<(ApplicationId, HostPattern), NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/domains/{domain}",
    "remove the domain",
    "Remove a hostname from an application",
)
.role(UserRole::Developer)
.with_dry_run();

/// Check whether a domain resolves to the cluster's routers.
pub const CHECK: Endpoint<(ApplicationId, HostPattern), NoQuery, (), Json<DomainChecked>> = Endpoint::post(
    "/v1/applications/{application}/domains/{domain}/check",
    "check the domain",
    "Check whether a domain of an application resolves to the cluster's routers",
)
.waits_up_to(CHECK_TIMEOUT)
.without_idempotency_key()
.role(UserRole::Developer);

/// A request to add a domain.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddDomain {
    /// The instance type that receives the requests. If omitted, the only one that can, or `web`.
    pub instance_type: Option<InstanceTypeName>,
    /// The hostname to which routers redirect its requests.
    pub redirect_to: Option<HostPattern>,
    /// True to make it the URL of its type, from the next release on.
    /// If omitted, only a type's first domain becomes that.
    pub primary: Option<bool>,
}

/// A hostname of an application.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DomainView {
    /// The hostname or wildcard.
    pub name: String,
    /// The instance type that receives the requests.
    pub instance_type: InstanceTypeName,
    /// Where the domain comes from.
    pub source: DomainSource,
    /// The hostname to which routers redirect its requests.
    pub redirect_to: Option<HostPattern>,
    /// When the domain's certificate expires; omitted if it has none.
    pub certified_until: Option<Timestamp>,
    /// Why it has no certificate, or why the certificate could not be renewed.
    pub failure: Option<String>,
    /// True if the current version lacks the instance type that should receive the requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unanswered: bool,
    /// True if it is the URL of its type in new releases.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_primary: bool,
    /// For a primary domain, the way to a release that uses it; omitted if the current release does.
    pub needs: Option<UrlUpdate>,
}

/// The way in which an application gets its new URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UrlUpdate {
    /// Only its processes read the URL.
    Restart,
    /// Its build reads the URL too.
    Rebuild,
}

impl UrlUpdate {
    /// The command that does it.
    pub fn command(self, application: &str) -> String {
        match self {
            Self::Restart => format!("pm restart {application}"),
            Self::Rebuild => format!("pm deploy --rebuild {application}"),
        }
    }
}

/// Where a domain of an application comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DomainSource {
    /// The cluster generated the domain; each instance type gets one.
    Cluster,
    /// The manifest names it.
    Manifest,
    /// A user added it.
    Added,
}

/// The result of checking a domain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DomainChecked {
    /// The addresses that it resolves to.
    pub addresses: Vec<IpAddr>,
    /// The addresses that its DNS records should have; empty if it already reaches the routers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routers: Vec<IpAddr>,
    /// What must be changed before the domain reaches the routers; omitted if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
}
