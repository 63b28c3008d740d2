//! Reads certificates and their keys in PEM, as people and authorities provide them.
//!
//! People save them in any order, with an unneeded root, in one file or two. The result has the key's own certificate
//! first, then those that lead to an authority.

use std::collections::BTreeSet;

use common::secret::Secret;
use common::time::Timestamp;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// The longest text in bytes: a chain has about 6 kB.
const TEXT_MAX_BYTES: usize = 100_000;
/// The longest chain.
const LENGTH_MAX: usize = 10;

/// A certificate with its key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) names: BTreeSet<String>,
    pub(crate) chain: String,
    pub(crate) key: Secret,
    pub(crate) from: Timestamp,
    pub(crate) until: Timestamp,
}

/// Why a certificate or a key cannot be used. Each message says what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PemError {
    #[error("the certificate is not in PEM format, which begins with -----BEGIN CERTIFICATE-----")]
    NoCertificate,
    #[error(
        "there is no key: give its file with `--key`; it begins with -----BEGIN PRIVATE KEY-----, or with RSA or EC before PRIVATE"
    )]
    NoKey,
    #[error("the key has a password; remove it with `openssl pkey -in KEY -out PLAIN`")]
    Encrypted,
    #[error("browsers do not support this type of key: use RSA, ECDSA or Ed25519")]
    Kind,
    #[error("no certificate belongs to this key")]
    OtherKey,
    #[error("a certificate is damaged")]
    Damaged,
    #[error("the certificate has no hostname (subjectAltName)")]
    NoName,
    #[error("the file is too long: it only needs the certificate and those of its authorities")]
    TooLong,
}

/// Reads a chain and its key. The key may be in the file of the chain.
pub(crate) fn read(chain: &str, key: &str) -> Result<Read, PemError> {
    if chain.len() > TEXT_MAX_BYTES || key.len() > TEXT_MAX_BYTES {
        return Err(PemError::TooLong);
    }
    let (chain, key) = (&normalize(chain), &normalize(key));
    let key = read_key(key).or_else(|error| read_key(chain).map_err(|_| error))?;
    let certificates: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(chain.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|_| PemError::NoCertificate)?;
    if certificates.is_empty() {
        return Err(PemError::NoCertificate);
    }
    if certificates.len() > LENGTH_MAX {
        return Err(PemError::TooLong);
    }
    let signer = any_supported_type(&key).map_err(|_| PemError::Kind)?;
    let matches_key = |certificate: &&CertificateDer<'static>| {
        let one = CertifiedKey::new(vec![(*certificate).clone()], signer.clone());
        one.keys_match().is_ok()
    };
    let leaf = certificates.iter().find(matches_key).ok_or(PemError::OtherKey)?;
    let parsed = parse(leaf)?;
    let names = names(&parsed);
    if names.is_empty() {
        return Err(PemError::NoName);
    }
    let at = |seconds: i64| Timestamp(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000));
    let validity = parsed.validity();
    Ok(Read {
        names,
        chain: ordered_chain(leaf, &certificates)?,
        key: Secret::new(key_pem(&key)),
        from: at(validity.not_before.timestamp()),
        until: at(validity.not_after.timestamp()),
    })
}

/// Removes what editors insert at the beginning of a file or a line.
fn normalize(text: &str) -> String {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    lines.flat_map(|line| [line, "\n"]).collect()
}

fn read_key(text: &str) -> Result<PrivateKeyDer<'static>, PemError> {
    if text.contains("ENCRYPTED") {
        return Err(PemError::Encrypted);
    }
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| PemError::NoKey)
}

fn parse<'one>(certificate: &'one CertificateDer<'_>) -> Result<X509Certificate<'one>, PemError> {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map(|(_, parsed)| parsed).map_err(|_| PemError::Damaged)
}

fn names(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let names = certificate.subject_alternative_name().ok().flatten();
    let names = names.into_iter().flat_map(|names| &names.value.general_names);
    let hostnames = names.filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        _ => None,
    });
    hostnames.collect()
}

/// The key's own certificate, followed by that of its issuer, and so on. The root is left out, because every client
/// has it.
fn ordered_chain(leaf: &CertificateDer<'_>, all: &[CertificateDer<'static>]) -> Result<String, PemError> {
    let mut text = certificate_pem(leaf);
    let mut last = parse(leaf)?;
    for _ in 0..all.len() {
        let mut others = all.iter().filter_map(|one| Some((one, parse(one).ok()?)));
        let issuer =
            others.find(|(_, one)| one.subject() == last.issuer() && one.subject() != one.issuer() && *one != last);
        let Some((issuer, parsed)) = issuer else {
            break;
        };
        text.push_str(&certificate_pem(issuer));
        last = parsed;
    }
    Ok(text)
}

fn certificate_pem(certificate: &CertificateDer<'_>) -> String {
    pem("CERTIFICATE", certificate)
}

fn key_pem(key: &PrivateKeyDer<'_>) -> String {
    let label = match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    pem(label, key.secret_der())
}

fn pem(label: &str, bytes: &[u8]) -> String {
    use base64::Engine as _;
    let text = base64::engine::general_purpose::STANDARD.encode(bytes);
    let mut written = format!("-----BEGIN {label}-----\n");
    for line in text.as_bytes().chunks(64) {
        written.push_str(&String::from_utf8_lossy(line));
        written.push('\n');
    }
    written.push_str(&format!("-----END {label}-----\n"));
    written
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    use super::super::own;
    use super::*;

    #[test]
    fn common_pem_file_layouts_are_accepted() {
        let (root, root_key) = own::create("test", Timestamp(0)).unwrap();
        let names = ["example.com", "*.example.com"].map(str::to_owned).into();
        let signed = own::sign(&root, root_key.reveal(), &names, Timestamp(0)).unwrap();
        let key = signed.key.reveal();
        let leaf = &signed.chain;
        let windows = |text: &str| format!("\u{feff}Bag Attributes\r\n{}", text.replace('\n', "\r\n"));

        let marked = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n  "));

        for (chain, key) in [
            (leaf.clone(), key.to_owned()),
            (marked(leaf), marked(key)),
            (windows(leaf), windows(key)),
            (format!("{root}{leaf}"), key.to_owned()),
            (format!("{key}{leaf}"), String::new()),
            (leaf.clone(), format!("{leaf}{key}")),
        ] {
            let read = read(&chain, &key).unwrap();
            assert_eq!(read, signed);
        }
    }

    #[test]
    fn unusable_pem_files_are_rejected_with_the_reason() {
        let key = KeyPair::generate().unwrap();
        let other = KeyPair::generate().unwrap().serialize_pem();
        let generate = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let parameters = CertificateParams::new(names).unwrap();
            parameters.self_signed(&key).unwrap().pem()
        };
        let (good, key) = (generate(&["a.test"]), key.serialize_pem());
        let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");

        for (chain, key, error) in [
            ("", &*key, PemError::NoCertificate),
            ("hello", &key, PemError::NoCertificate),
            (&good, "", PemError::NoKey),
            (&good, &encrypted, PemError::Encrypted),
            (&good, &other, PemError::OtherKey),
            (&generate(&[]), &key, PemError::NoName),
            (&good.repeat(20), &key, PemError::TooLong),
        ] {
            assert_eq!(read(chain, key), Err(error), "{error}");
        }
    }
}
