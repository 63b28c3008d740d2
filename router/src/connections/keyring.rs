//! The cluster's certificates, parsed and ready to use. Pure.
//!
//! Certificates are parsed once when they change, never per connection. An invalid one is left out, and its hostnames
//! use another certificate if there is one.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use common::certificate::{Certificate, Certificates, OWN_AUTHORITY_PREFIX};
use common::id::Generation;
use common::shared::Shared;
use common::time::Timestamp;
use node::rule_key::RuleKey;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

/// Why a certificate cannot be used. Errors never quote the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum UnusableCertificate {
    #[error("the certificate chain is empty or not in PEM format")]
    Chain,
    #[error("the key is not in PEM format, or has an unknown type")]
    Key,
    #[error("the key belongs to another certificate")]
    OtherKey,
}

/// One generation of the certificates that routers use.
#[derive(Default)]
pub(crate) struct Keyring {
    pub(crate) generation: Generation,
    /// The thumbprint of the cluster's ACME account key.
    pub(crate) thumbprint: Option<Box<str>>,
    /// The key for the passwords and cookies of visitors.
    pub(crate) rule_key: Option<Arc<RuleKey>>,
    exact: HashMap<Box<str>, Arc<CertificateWithKey>>,
    /// Keyed by the part after `*.`.
    wildcards: HashMap<Box<str>, Arc<CertificateWithKey>>,
    /// Each certificate by its number, as it has arrived and as it was parsed.
    parsed: HashMap<u64, (Shared<Certificate>, Arc<CertificateWithKey>)>,
}

/// A certificate with its key.
struct CertificateWithKey {
    certified: Arc<CertifiedKey>,
    /// Seconds since 1970.
    expires_at: i64,
    /// False if it is self-signed, or signed by the cluster's own authority. Browsers warn about both.
    has_outside_issuer: bool,
}

impl CertificateWithKey {
    fn is_trusted(&self, now: Timestamp) -> bool {
        let is_valid = i64::try_from(now.0 / 1000).is_ok_and(|seconds| seconds < self.expires_at);
        self.has_outside_issuer && is_valid
    }
}

/// Omits the keys.
impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring")
            .field("generation", &self.generation)
            .field("names", &self.len())
            .finish_non_exhaustive()
    }
}

impl Keyring {
    /// Parses the certificates that the `previous` keyring lacks.
    pub(crate) fn read(source: &Certificates, provider: &CryptoProvider, previous: &Self) -> Self {
        let mut keyring = Self {
            generation: source.generation,
            thumbprint: source.thumbprint.as_deref().map(Box::from),
            rule_key: (!source.tickets.reveal().is_empty()).then(|| Arc::new(RuleKey::new(&source.tickets))),
            ..Self::default()
        };

        for certificate in &source.certificates {
            let parsed = match previous.parsed.get(&certificate.number) {
                Some((known, entry)) if known == certificate => Ok(Arc::clone(entry)),
                Some(_) | None => parse_certificate(certificate, provider).map(Arc::new),
            };
            match parsed {
                Ok(entry) => {
                    keyring.add(certificate, &entry);
                    keyring.parsed.insert(certificate.number, (certificate.clone(), entry));
                }
                Err(error) => tracing::error!(
                    names = ?certificate.names,
                    %error,
                    "ignored a certificate that cannot be used"
                ),
            }
        }

        keyring
    }

    /// If two certificates cover the same name, the one that is valid longer wins.
    fn add(&mut self, certificate: &Certificate, entry: &Arc<CertificateWithKey>) {
        for name in &certificate.names {
            let (names, name) = match name.strip_prefix("*.") {
                Some(parent) => (&mut self.wildcards, parent),
                None => (&mut self.exact, name.as_str()),
            };
            if names.get(name).is_none_or(|existing| existing.expires_at < entry.expires_at) {
                names.insert(name.into(), Arc::clone(entry));
            }
        }
    }

    /// Finds the certificate of a hostname in lower case: an exact match first, then a wildcard one level up.
    pub(crate) fn find(&self, name: &str) -> Option<&Arc<CertifiedKey>> {
        self.entry(name).map(|entry| &entry.certified)
    }

    /// True if browsers accept the certificate of a hostname, as far as a router can tell.
    pub(crate) fn is_trusted(&self, name: &str, now: Timestamp) -> bool {
        self.entry(name).is_some_and(|entry| entry.is_trusted(now))
    }

    /// True if browsers accept the certificate of at least one hostname.
    pub(crate) fn has_trusted(&self, now: Timestamp) -> bool {
        self.exact.values().chain(self.wildcards.values()).any(|entry| entry.is_trusted(now))
    }

    fn entry(&self, name: &str) -> Option<&Arc<CertificateWithKey>> {
        let parent = || name.split_once('.').map(|(_, parent)| parent);
        self.exact.get(name).or_else(|| self.wildcards.get(parent()?))
    }

    /// The number of hostnames and wildcards with a certificate.
    pub(crate) fn len(&self) -> usize {
        self.exact.len() + self.wildcards.len()
    }

    /// When the first of these certificates expires, in seconds since 1970.
    pub(crate) fn earliest_expiry(&self) -> Option<i64> {
        self.exact.values().chain(self.wildcards.values()).map(|entry| entry.expires_at).min()
    }
}

fn parse_certificate(
    certificate: &Certificate,
    provider: &CryptoProvider,
) -> Result<CertificateWithKey, UnusableCertificate> {
    let chain = CertificateDer::pem_slice_iter(certificate.chain.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|_| UnusableCertificate::Chain)?;
    let first = chain.first().ok_or(UnusableCertificate::Chain)?;
    let (_, parsed) = x509_parser::parse_x509_certificate(first).map_err(|_| UnusableCertificate::Chain)?;
    let expires_at = parsed.validity().not_after.timestamp();
    let is_self_signed = parsed.issuer().as_raw() == parsed.subject().as_raw();
    let is_cluster_signed = parsed
        .issuer()
        .iter_common_name()
        .any(|name| name.as_str().is_ok_and(|name| name.starts_with(OWN_AUTHORITY_PREFIX)));
    let has_outside_issuer = !is_self_signed && !is_cluster_signed;

    let key =
        PrivateKeyDer::from_pem_slice(certificate.key.reveal().as_bytes()).map_err(|_| UnusableCertificate::Key)?;
    let key = provider.key_provider.load_private_key(key).map_err(|_| UnusableCertificate::Key)?;

    let certified = CertifiedKey::new(chain, key);
    certified.keys_match().map_err(|_| UnusableCertificate::OtherKey)?;
    Ok(CertificateWithKey { certified: Arc::new(certified), expires_at, has_outside_issuer })
}

#[cfg(test)]
mod tests;
