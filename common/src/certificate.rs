//! The TLS certificates that routers use.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::changes::{Continuity, Followed, Mismatch, fingerprint};
use crate::id::Generation;
use crate::secret::Secret;
use crate::shared::Shared;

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
    /// The certificates, sorted by number.
    pub certificates: Vec<Shared<Certificate>>,
    /// The certificates that are left out, because the router already has them.
    #[serde(default, skip_serializing_if = "crate::rules::is_default")]
    pub continuity: Continuity,
    /// A hash of the numbers and names of all certificates. A known certificate may have lost a name to a new one.
    #[serde(default)]
    pub checksum: u64,
}

impl Certificates {
    /// The [`checksum`](Self::checksum) of certificates with these numbers and names.
    pub fn checksum_of<'a>(certificates: impl Iterator<Item = (u64, &'a BTreeSet<String>)>) -> u64 {
        fingerprint(&Vec::from_iter(certificates))
    }
}

impl Followed for Certificates {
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
        let known = previous.certificates.iter().filter(|known| unchanged.binary_search(&known.number).is_ok());
        self.certificates.extend(known.cloned());
        self.certificates.sort_by_key(|certificate| certificate.number);

        let names = self.certificates.iter().map(|certificate| (certificate.number, &certificate.names));
        if Self::checksum_of(names) == self.checksum { Ok(()) } else { Err(Mismatch) }
    }
}

/// A certificate with its private key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Certificate {
    /// Its number in the cluster, which no other certificate gets.
    #[serde(default)]
    pub number: u64,
    /// The hostnames that it is used for, in lower case. `*.example.com` covers exactly one more label.
    pub names: BTreeSet<String>,
    /// The certificate chain in PEM, beginning with the hostname's own certificate.
    pub chain: String,
    /// The private key in PEM.
    pub key: Secret,
}
