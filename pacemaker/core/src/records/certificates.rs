//! The records of certificates and authorities.

use std::collections::{BTreeMap, BTreeSet};

use common::api::dns::DnsProvider;
use common::id::Generation;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::records::settings::Sealed;

/// The certificates of hostnames, and how they are obtained.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificates {
    /// The log index of the last change that affects routers.
    pub generation: Generation,
    /// The authority that signs certificates for hostnames automatically, if any.
    pub authority: Option<Authority>,
    /// The highest number in use so far.
    pub last: u64,
    /// By number.
    pub known: BTreeMap<u64, KnownCertificate>,
    /// Why hostnames have no certificate, until they get one.
    pub failures: BTreeMap<String, CertificateFailure>,
    /// When the authority signed the first certificate of each generated hostname, for the last week.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub first_signed: BTreeMap<String, Timestamp>,
    /// The cluster's own authority while another authority signs. Browsers will still trust it when it signs
    /// again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_own: Option<OwnAuthority>,
    /// The DNS zones in which the cluster can create records, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub zones: BTreeMap<String, DnsZone>,
}

/// The access to a DNS zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsZone {
    /// The provider.
    pub provider: DnsProvider,
    /// The DNS provider's token or key.
    pub secret: Sealed,
    /// The URL of the DNS provider's API, if that is not the usual one.
    pub endpoint: Option<String>,
}

/// An authority that signs certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Authority {
    /// An authority that supports ACME (RFC 8555), such as Let's Encrypt.
    Acme(Acme),
    /// The cluster itself. Browsers have to be configured to trust it.
    Own(OwnAuthority),
}

/// An authority that supports ACME.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acme {
    /// The URL of its directory.
    pub directory: String,
    /// The e-mail address for its notices.
    pub email: Option<String>,
    /// The root certificates of its own server, in PEM. None if every system knows them.
    pub roots: Option<String>,
    /// The port at which it verifies that a hostname is ours: 80, except for private authorities.
    pub port: u16,
    /// The customer account that some authorities require.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub customer: Option<ExternalAccount>,
    /// The cluster's account, once it exists.
    pub account: Option<Account>,
}

/// An existing customer account at an authority (external account binding).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ExternalAccount {
    /// The ID of its key.
    pub key_id: String,
    /// The key, in base64url as authorities show it.
    pub key: Sealed,
}

/// The cluster's account at an authority.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Account {
    /// The account's credentials, with its key.
    pub credentials: Sealed,
    /// The thumbprint of its public key, with which routers answer challenges.
    pub thumbprint: String,
}

/// The cluster's own authority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnAuthority {
    /// When it was created.
    pub since: Timestamp,
    /// The certificate in PEM.
    pub certificate: String,
    /// The private key in PEM.
    pub key: Sealed,
}

/// A certificate with its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownCertificate {
    /// The hostnames that it covers, in lower case. `*.example.com` covers one more label.
    pub names: BTreeSet<String>,
    /// The certificate chain in PEM, the hostname's own certificate first.
    pub chain: String,
    /// The private key in PEM.
    pub key: Sealed,
    /// The beginning of its validity.
    pub from: Timestamp,
    /// The certificate's expiry.
    pub until: Timestamp,
    /// Who provided the certificate.
    pub origin: Origin,
    /// The [name](Authority::name) of the authority that signed it. None for an administrator's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signer: Option<String>,
    /// True if its authority has asked for an early renewal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_due_early: bool,
}

/// Who provided a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// An administrator, who also provides the next certificate.
    Administrator,
    /// The authority, which is asked again before the certificate expires.
    Authority,
}

/// Why a hostname has no certificate, or no newer one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateFailure {
    /// The reason, for people.
    pub why: String,
    /// How many times in a row an authority has refused the hostname.
    pub count: u32,
    /// When the next attempt is due.
    pub again: Timestamp,
    /// True if nothing answered at the hostname. The next attempt follows as soon as a router does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unreachable: bool,
    /// The time since which the authority has answered only with a rate limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limited_since: Option<Timestamp>,
}

/// The prefix of the names of the cluster's own authorities.
const CLUSTER_AUTHORITY_PREFIX: &str = "the cluster";

impl KnownCertificate {
    /// True if the cluster itself signed it.
    pub fn is_cluster_signed(&self) -> bool {
        self.signer.as_ref().is_some_and(|signer| signer.starts_with(CLUSTER_AUTHORITY_PREFIX))
    }
}

impl Authority {
    /// The name that distinguishes it from other authorities.
    pub fn name(&self) -> String {
        match self {
            Self::Acme(acme) => acme.directory.clone(),
            Self::Own(own) => format!("{CLUSTER_AUTHORITY_PREFIX}, since {}", own.since),
        }
    }
}

impl Certificates {
    /// True if no certificate or authority was ever recorded.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The cluster's own authority, whether or not another authority signs.
    pub fn own_authority(&self) -> Option<&OwnAuthority> {
        match &self.authority {
            Some(Authority::Own(own)) => Some(own),
            Some(Authority::Acme(_)) | None => self.former_own.as_ref(),
        }
    }

    /// The certificate that the present authority signed for exactly this name.
    pub fn signed_for(&self, name: &str) -> Option<&KnownCertificate> {
        let signer = self.authority.as_ref()?.name();
        self.known
            .values()
            .rfind(|certificate| certificate.signer.as_ref() == Some(&signer) && certificate.names.contains(name))
    }

    /// The certificates that routers need, each with its number and the names that it serves.
    pub fn in_use(&self) -> Vec<(u64, BTreeSet<String>, &KnownCertificate)> {
        let by_name = self.by_name();
        self.known
            .iter()
            .map(|(number, certificate)| (*number, by_name.names_of(certificate), certificate))
            .filter(|(_, names, _)| !names.is_empty())
            .collect()
    }

    /// The best certificate of each hostname.
    pub fn by_name(&self) -> ByName<'_> {
        let signer = self.authority.as_ref().map(Authority::name);
        let mut best_by_name: BTreeMap<&str, RankedCertificate<'_>> = BTreeMap::new();

        for certificate in self.known.values() {
            // A certificate of the former authority serves until the present one has signed another.
            let has_old_signer = signer.is_some() && certificate.signer.is_some() && certificate.signer != signer;
            let ranked = RankedCertificate { certificate, has_old_signer };
            for name in &certificate.names {
                let best = best_by_name.entry(name).or_insert(ranked);
                if best.rank() < ranked.rank() {
                    *best = ranked;
                }
            }
        }

        ByName(best_by_name)
    }
}

/// A certificate that competes with others for the same name.
#[derive(Clone, Copy, Debug)]
pub struct RankedCertificate<'state> {
    /// The certificate.
    pub certificate: &'state KnownCertificate,
    /// True if another authority has replaced its signer.
    pub has_old_signer: bool,
}

/// The rank of a certificate. For each name, the highest is served. The signer outweighs the time of expiry.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CertificateRank {
    has_current_signer: bool,
    until: Timestamp,
}

impl RankedCertificate<'_> {
    fn rank(&self) -> CertificateRank {
        CertificateRank { has_current_signer: !self.has_old_signer, until: self.certificate.until }
    }
}

/// Finds the certificate of a hostname.
#[derive(Debug)]
pub struct ByName<'state>(BTreeMap<&'state str, RankedCertificate<'state>>);

impl<'state> ByName<'state> {
    /// Returns the certificate that covers a hostname or wildcard and expires last.
    pub fn of(&self, name: &str) -> Option<RankedCertificate<'state>> {
        let wildcard = name.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        [Some(name), wildcard.as_deref()]
            .into_iter()
            .flatten()
            .filter_map(|name| self.0.get(name).copied())
            .max_by_key(RankedCertificate::rank)
    }

    /// The names that routers serve with this certificate. A certificate for the name itself takes precedence over a
    /// certificate for its wildcard.
    fn names_of(&self, certificate: &KnownCertificate) -> BTreeSet<String> {
        let served = |name: &String| self.0.get(name.as_str());
        let is_best = |name: &&String| served(name).is_some_and(|best| std::ptr::eq(best.certificate, certificate));
        certificate.names.iter().filter(is_best).cloned().collect()
    }
}

impl KnownCertificate {
    /// True if it covers this hostname or wildcard.
    pub fn covers(&self, name: &str) -> bool {
        self.names.contains(name)
            || name.split_once('.').is_some_and(|(_, parent)| self.names.contains(&format!("*.{parent}")))
    }
}
