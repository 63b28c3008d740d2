//! DNS providers, at which the cluster creates the records that wildcard certificates need.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery};
use crate::id::HostPattern;
use crate::secret::Secret;

/// The time to create and remove the test record. At Hetzner, the cluster waits half a minute for each step.
const PROBE_TIMEOUT: Duration = Duration::from_secs(120);

/// List the zones.
pub const LIST: Endpoint<(), NoQuery, (), Json<Vec<DnsZoneView>>> = Endpoint::get(
    "/v1/hostnames/zones",
    "list the DNS zones",
    "List the DNS zones in which the cluster can create records",
)
.linearizable();

/// Set the provider of a zone.
pub const SET: Endpoint<HostPattern, NoQuery, Json<DnsZoneRequest>, ()> = Endpoint::put(
    "/v1/hostnames/zones/{hostname}",
    "set the DNS provider",
    "Set the provider of a DNS zone, after creating and removing a record there as a test",
)
.waits_up_to(PROBE_TIMEOUT);

/// Forget the provider of a zone.
pub const REMOVE: Endpoint<HostPattern, NoQuery, (), ()> = Endpoint::delete(
    "/v1/hostnames/zones/{hostname}",
    "remove the DNS provider",
    "Forget the provider of a DNS zone, and its secret",
);

/// The provider of a DNS zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
pub enum DnsProvider {
    /// Cloudflare. The secret is an API token.
    Cloudflare {},
    /// Hetzner's Cloud API. The secret is an API token.
    Hetzner {},
    /// Amazon Route 53. The secret is the secret access key.
    Route53 {
        /// The ID of the access key.
        key_id: String,
    },
    /// A name server that accepts signed updates. The secret is the TSIG key, in base64.
    Rfc2136 {
        /// The primary name server, as `host` or `host:port`.
        server: String,
        /// The name of the key.
        key_id: String,
        /// `hmac-sha256`, `hmac-sha384` or `hmac-sha512`.
        algorithm: String,
    },
}

impl DnsProvider {
    /// The provider's name, as in `pm domain cert dns`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Cloudflare {} => "cloudflare",
            Self::Hetzner {} => "hetzner",
            Self::Route53 { .. } => "route53",
            Self::Rfc2136 { .. } => "rfc2136",
        }
    }
}

/// A request to set the provider of a zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsZoneRequest {
    /// The provider.
    pub provider: DnsProvider,
    /// The DNS provider's token or key.
    pub secret: Secret,
    /// The URL of the DNS provider's API, if that is not the usual one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
}

/// A zone and its provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DnsZoneView {
    /// The zone, such as `example.com`.
    pub zone: String,
    /// The provider's name.
    pub provider: String,
}
