//! The TLS certificates of hostnames, and the authorities that sign them.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Access, Endpoint, Json, NoQuery, Watch, WatchQuery};
use crate::certificate::Certificates;
use crate::id::HostPattern;
use crate::node::Role;
use crate::secret::Secret;
use crate::time::Timestamp;

/// Watch the certificates that routers serve.
pub const FOR_ROUTERS: Endpoint<(), WatchQuery, (), Watch<Certificates>> = Endpoint::get(
    "/v1/routers/certificates",
    "watch the certificates",
    "Watch the certificates of hostnames, with their keys; for routers",
)
.access(Access::Roles(&[Role::Router]))
.long_running();

/// List the certificates, and the hostnames without one.
pub const LIST: Endpoint<(), NoQuery, (), Json<CertificatesView>> = Endpoint::get(
    "/v1/hostnames/certificates",
    "list the certificates",
    "List the certificates of hostnames, without their keys, and the reasons for missing ones",
)
.linearizable();

/// Add a certificate.
pub const ADD: Endpoint<(), NoQuery, Json<NewCertificate>, Json<CertificateView>> = Endpoint::post(
    "/v1/hostnames/certificates",
    "add the certificate",
    "Add a certificate for the hostnames that it names, in place of their previous one",
);

/// Remove a certificate.
pub const REMOVE: Endpoint<HostPattern, NoQuery, (), ()> = Endpoint::delete(
    "/v1/hostnames/certificates/{hostname}",
    "remove the certificate",
    "Remove the certificate of a hostname",
);

/// Choose the authority that signs certificates automatically.
pub const SET_AUTHORITY: Endpoint<(), NoQuery, Json<AuthorityRequest>, ()> = Endpoint::put(
    "/v1/hostnames/authority",
    "choose the certificate authority",
    "Choose the authority that signs certificates for all hostnames, or none",
);

/// A certificate to add.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCertificate {
    /// The certificate chain in PEM, beginning with the hostname's own certificate.
    pub chain: String,
    /// The private key in PEM.
    pub key: Secret,
}

/// A request to choose the authority that signs certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AuthorityRequest {
    /// The authority. If omitted, no certificates are signed automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority: Option<NewAuthority>,
}

/// A certificate authority.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
pub enum NewAuthority {
    /// An authority that supports ACME, such as Let's Encrypt.
    Acme {
        /// The URL of its ACME directory.
        directory: String,
        /// The address that it may send messages about certificates to.
        email: Option<String>,
        /// The CA certificates, in PEM, that signed the certificate of the ACME server, if systems do not trust them
        /// already.
        roots: Option<String>,
        /// The port on which it validates hostnames; 80 if omitted.
        port: Option<u16>,
        /// The account at an authority that signs only for its customers (external account binding).
        customer: Option<NewExternalAccount>,
    },
    /// The cluster itself. Browsers must be set up to trust it.
    Cluster {},
}

/// The credentials for external account binding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NewCustomer")]
pub struct NewExternalAccount {
    /// The key ID, as shown by the authority.
    pub key_id: String,
    /// The key, in base64url, as shown by the authority.
    pub key: Secret,
}

/// The certificates of all hostnames.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificatesView {
    /// The authority that signs certificates automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority: Option<AuthorityView>,
    /// The certificates; those that expire first come first.
    pub certificates: Vec<CertificateView>,
    /// Hostnames without a certificate, or whose renewal is late.
    pub missing: Vec<MissingCertificate>,
}

/// The authority that signs certificates.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuthorityView {
    /// The URL of its ACME directory; omitted for the cluster's own authority.
    pub directory: Option<String>,
    /// The CA certificate, in PEM, that browsers must trust; omitted if they already do.
    pub certificate: Option<String>,
}

/// A certificate, without its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateView {
    /// The hostnames that it is valid for.
    pub names: BTreeSet<String>,
    /// When it expires.
    pub until: Timestamp,
    /// True if it is renewed automatically.
    pub is_renewed: bool,
}

/// The reason for a missing certificate when the cause goes away by itself within seconds. The state stores this text,
/// so it must never change.
pub const ROUTERS_NOT_READY: &str = "the routers have not received the account at the authority yet";

/// A hostname without a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingCertificate {
    /// The hostname.
    pub name: String,
    /// The reason, in words.
    pub why: String,
    /// When the next attempt is due. A time in the past means soon; omitted if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub again: Option<Timestamp>,
    /// The time since which the authority has answered only with a rate limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limited_since: Option<Timestamp>,
}
