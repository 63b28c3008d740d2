//! The TLS certificates that routers use.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::Generation;
use crate::secret::Secret;

/// The path at which a router identifies its cluster, at any hostname of an application: the cluster's ID, a space,
/// and the [thumbprint](Certificates::thumbprint) if there is one. Certificate authorities do not request it.
pub const CHECK_PATH: &str = "/.well-known/acme-challenge/paasmaker";

/// The beginning of the common name of a cluster's own authority. Routers recognize its certificates by this.
pub const OWN_AUTHORITY_PREFIX: &str = "Paasmaker ";

/// The cluster's TLS certificates, with everything that a router needs to serve them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Certificates {
    /// The log index of their last change. Routers accept only newer ones.
    pub generation: Generation,
    /// A secret from which routers derive the key for the passwords and cookies of visitors. Earlier versions derive
    /// the keys of TLS sessions from it.
    pub tickets: Secret,
    /// The thumbprint of the cluster's account at the certificate authority, which is part of the responses to HTTP-01
    /// challenges. None if there is no account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub thumbprint: Option<String>,
    /// The certificates, without duplicates.
    pub certificates: Vec<Certificate>,
}

/// A certificate with its private key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Certificate {
    /// The hostnames that it is used for, in lower case. `*.example.com` covers exactly one more label.
    pub names: BTreeSet<String>,
    /// The certificate chain in PEM, beginning with the hostname's own certificate.
    pub chain: String,
    /// The private key in PEM.
    pub key: Secret,
}
