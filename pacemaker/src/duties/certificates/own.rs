//! The cluster as an authority for hostnames. It is separate from the authority that signs the cluster's nodes, so
//! people who trust it in a browser give it no power over the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use common::certificate::OWN_AUTHORITY_PREFIX;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};

use super::pem::ParsedCertificate;

/// Long, because people have to add it to their browsers by hand.
const AUTHORITY_LIFETIME: Span = Span::seconds(10 * 365 * 24 * 3600);
/// Browsers do not accept longer lifetimes.
const LIFETIME: Span = Span::seconds(90 * 24 * 3600);
/// Certificates begin in the past, for machines whose clocks are behind.
pub(crate) const BACKDATED: Span = Span::seconds(3600);

/// Creates an authority: its certificate and its key.
pub(crate) fn create(cluster: &str, now: Timestamp) -> Result<(String, Secret), rcgen::Error> {
    let key = KeyPair::generate()?;
    let mut parameters = base_params(now, AUTHORITY_LIFETIME);
    let name = format!("{OWN_AUTHORITY_PREFIX}{cluster}");
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

    let certificate = parameters.self_signed(&key)?;
    Ok((certificate.pem(), Secret::new(key.serialize_pem())))
}

/// Signs a certificate for these hostnames, with a new key.
pub(crate) fn sign(
    authority: &str,
    authority_key: &str,
    names: &BTreeSet<String>,
    now: Timestamp,
) -> Result<ParsedCertificate, rcgen::Error> {
    let issuer = Issuer::from_ca_cert_pem(authority, KeyPair::from_pem(authority_key)?)?;
    let key = KeyPair::generate()?;

    let mut parameters = CertificateParams::new(names.iter().cloned().collect::<Vec<_>>())?;
    let CertificateParams { not_before, not_after, .. } = base_params(now, LIFETIME);
    parameters.not_before = not_before;
    parameters.not_after = not_after;
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters.is_ca = IsCa::ExplicitNoCa;
    parameters.use_authority_key_identifier_extension = true;
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];

    let certificate = parameters.signed_by(&key, &issuer)?;
    let whole_seconds = |at: Timestamp| Timestamp(at.0 / 1000 * 1000);
    Ok(ParsedCertificate {
        names: names.clone(),
        chain: certificate.pem(),
        key: Secret::new(key.serialize_pem()),
        from: whole_seconds(Timestamp(now.since(Timestamp(BACKDATED.0)).0)),
        until: whole_seconds(now.after(LIFETIME)),
    })
}

fn base_params(now: Timestamp, lifetime: Span) -> CertificateParams {
    let at = |time: Timestamp| date_time_ymd(1970, 1, 1) + Duration::from_millis(time.0);
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters.not_before = at(Timestamp(now.since(Timestamp(BACKDATED.0)).0));
    parameters.not_after = at(now.after(lifetime));
    parameters
}
