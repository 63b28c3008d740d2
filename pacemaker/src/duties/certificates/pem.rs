//! Reads certificates and their keys in PEM, as people and authorities provide them.
//!
//! People save them in any order, with an unneeded root, in one file or two. The result has the key's own certificate
//! first, then the certificates that lead to an authority.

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
pub(crate) struct ParsedCertificate {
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
        "there is no key: give its file with `--key`; it begins with -----BEGIN PRIVATE KEY-----, or with RSA or EC \
         before PRIVATE"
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
pub(crate) fn read(chain: &str, key: &str) -> Result<ParsedCertificate, PemError> {
    if chain.len() > TEXT_MAX_BYTES || key.len() > TEXT_MAX_BYTES {
        return Err(PemError::TooLong);
    }

    let chain = &normalize(chain);
    let key = &normalize(key);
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
        CertifiedKey::new(vec![(*certificate).clone()], signer.clone()).keys_match().is_ok()
    };
    let leaf = certificates.iter().find(matches_key).ok_or(PemError::OtherKey)?;

    let parsed = parse(leaf)?;
    let names = names(&parsed);
    if names.is_empty() {
        return Err(PemError::NoName);
    }

    let at = |seconds: i64| Timestamp(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000));
    let validity = parsed.validity();
    Ok(ParsedCertificate {
        names,
        chain: ordered_chain(leaf, &certificates)?,
        key: Secret::new(key_pem(&key)),
        from: at(validity.not_before.timestamp()),
        until: at(validity.not_after.timestamp()),
    })
}

/// Removes what editors insert at the beginning of a file or a line.
fn normalize(text: &str) -> String {
    common::text::decode_lossy(text.as_bytes()).lines().map(str::trim).flat_map(|line| [line, "\n"]).collect()
}

fn read_key(text: &str) -> Result<PrivateKeyDer<'static>, PemError> {
    if text.contains("ENCRYPTED") {
        return Err(PemError::Encrypted);
    }
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| PemError::NoKey)
}

fn parse<'der>(certificate: &'der CertificateDer<'_>) -> Result<X509Certificate<'der>, PemError> {
    X509Certificate::from_der(certificate).map(|(_, parsed)| parsed).map_err(|_| PemError::Damaged)
}

fn names(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    extension
        .into_iter()
        .flat_map(|extension| &extension.value.general_names)
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        })
        .collect()
}

/// The key's own certificate, followed by the certificate of its issuer, and so on. The root is left out, because every
/// client has it.
fn ordered_chain(leaf: &CertificateDer<'_>, certificates: &[CertificateDer<'static>]) -> Result<String, PemError> {
    let mut text = certificate_pem(leaf);
    let mut last = parse(leaf)?;

    for _ in 0..certificates.len() {
        let issuer = certificates.iter().filter_map(|der| Some((der, parse(der).ok()?))).find(|(_, candidate)| {
            let is_root = candidate.subject() == candidate.issuer();
            candidate.subject() == last.issuer() && !is_root && *candidate != last
        });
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
    let encoded = base64::engine::general_purpose::STANDARD.encode(bytes);

    let mut text = format!("-----BEGIN {label}-----\n");
    for line in encoded.as_bytes().chunks(64) {
        text.push_str(&String::from_utf8_lossy(line));
        text.push('\n');
    }
    text.push_str(&format!("-----END {label}-----\n"));
    text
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
        let other_key = KeyPair::generate().unwrap().serialize_pem();
        let generate = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let parameters = CertificateParams::new(names).unwrap();
            parameters.self_signed(&key).unwrap().pem()
        };
        let good = generate(&["a.test"]);
        let key = key.serialize_pem();
        let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");

        for (chain, key, error) in [
            ("", &*key, PemError::NoCertificate),
            ("hello", &key, PemError::NoCertificate),
            (&good, "", PemError::NoKey),
            (&good, &encrypted, PemError::Encrypted),
            (&good, &other_key, PemError::OtherKey),
            (&generate(&[]), &key, PemError::NoName),
            (&good.repeat(20), &key, PemError::TooLong),
        ] {
            assert_eq!(read(chain, key), Err(error), "{error}");
        }
    }
}
