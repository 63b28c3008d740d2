//! The cluster's certificate authority, which signs the certificates of nodes.
//!
//! `ca.pem` is on every node. `ca.key` is only on pacemakers, and each of them can sign. A pacemaker gives the key
//! only to another pacemaker that joins, in the answer to its join. A certificate names its node in one URI
//! ([`Subject`]). For programs other than ours, it also has a hostname that all nodes share ([`SERVER_NAME`]). Of a
//! signing request, only the key is used.
//!
//! The authority never logs a key, and does not decide who may have a certificate.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use common::digest::Digest;
use common::time::{Span, Timestamp};
use node::tls::{self, BACKDATED, NodeIdentity, NodeKey, Subject, TlsError};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType, SerialNumber,
    date_time_ymd,
};

const CERTIFICATE_FILE: &str = "ca.pem";
const KEY_FILE: &str = "ca.key";
/// The authority lasts as long as its cluster, and so outlives the machines. It is never replaced.
const LIFETIME: Span = Span::seconds(30 * 365 * 24 * 3600);
/// The hostname in the certificate of every node. Prometheus and curl check it, and nodes have no hostname that lasts.
/// Nodes check only the URI.
const SERVER_NAME: &str = "paasmaker";
/// A signing request for a P-256 key has about 400 bytes.
const REQUEST_MAX_BYTES: usize = 4_096;

/// Signs the certificates of one cluster.
pub struct Authority {
    /// PEM.
    certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

// Leaves out the key.
common::debug_fields!(Authority);

/// Why the authority cannot be used, or did not sign.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// A file of the authority could not be read or written.
    #[error("could not use {}", path.display())]
    File {
        /// The file, or its directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The authority's certificate and key are damaged, or do not belong together.
    #[error("could not read the certificate and the key of the cluster's authority")]
    Damaged(#[source] rcgen::Error),
    /// The certificate belongs to another key.
    #[error("the key does not belong to the authority's certificate")]
    OtherKey,
    /// The signing request is not valid.
    #[error("could not read the signing request: expected a PKCS #10 request for an ECDSA P-256 key, as PEM")]
    Request,
    /// Signing failed.
    #[error("could not sign a certificate")]
    Sign(#[source] rcgen::Error),
    /// The system provided no random numbers.
    #[error("could not create a serial number")]
    Random(#[source] getrandom::Error),
    /// The new certificate cannot be used.
    #[error("could not use the new certificate")]
    Identity(#[from] TlsError),
}

impl Authority {
    /// Creates the authority of a new cluster.
    ///
    /// # Errors
    /// When the system provides no random numbers.
    pub fn create(cluster: &str, now: Timestamp) -> Result<Self, AuthorityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(AuthorityError::Sign)?;
        let mut parameters = base_params(now, LIFETIME)?;
        parameters.distinguished_name.push(DnType::CommonName, format!("Paasmaker cluster {cluster}"));
        // The authority may sign nodes, but no other authorities.
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

        let certificate = parameters.self_signed(&key).map_err(AuthorityError::Sign)?;
        Ok(Self { certificate: certificate.pem(), issuer: Issuer::new(parameters, key) })
    }

    /// Reads the certificate and key that another pacemaker gave.
    ///
    /// # Errors
    /// When the texts are not the certificate and the key of one authority.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Self, AuthorityError> {
        let key = KeyPair::from_pem(key).map_err(AuthorityError::Damaged)?;
        if !belongs_to_key(certificate, &key) {
            return Err(AuthorityError::OtherKey);
        }

        let issuer = Issuer::from_ca_cert_pem(certificate, key).map_err(AuthorityError::Damaged)?;
        Ok(Self { certificate: certificate.to_owned(), issuer })
    }

    /// Reads the authority from a directory; `None` on nodes that are not pacemakers. Blocks.
    ///
    /// # Errors
    /// When a file cannot be read, or is damaged.
    pub fn load(directory: &Path) -> Result<Option<Self>, AuthorityError> {
        let read = |name| {
            let path = directory.join(name);
            fs::read_to_string(&path).map_err(|source| AuthorityError::File { path, source })
        };
        let key = match read(KEY_FILE) {
            Err(AuthorityError::File { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                return Ok(None);
            }
            key => key?,
        };

        Self::from_pem(&read(CERTIFICATE_FILE)?, &key).map(Some)
    }

    /// Stores the authority in a directory that only its owner can read. Blocks.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn store(&self, directory: &Path) -> Result<(), AuthorityError> {
        let wrap = |source| AuthorityError::File { path: directory.to_owned(), source };
        let write = |name, text: &str| host::write_private(&directory.join(name), text.as_bytes()).map_err(wrap);
        write(CERTIFICATE_FILE, &self.certificate)?;
        // The key comes last, because `load` looks for it first.
        write(KEY_FILE, &self.key_pem())
    }

    /// The certificate as PEM, which anyone may have.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// The key as PEM, for pacemakers only.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// The fingerprint by which a join token identifies the cluster.
    ///
    /// # Errors
    /// When its certificate is damaged.
    pub fn fingerprint(&self) -> Result<Digest, AuthorityError> {
        Ok(tls::fingerprint(&self.certificate)?)
    }

    /// Signs the key in a request for a node, for `ttl` from now on. Returns the certificate as PEM.
    ///
    /// # Errors
    /// Refuses anything that is not a signing request, and keys of another type than nodes have.
    pub fn sign(
        &self,
        signing_request: &str,
        subject: &Subject,
        now: Timestamp,
        ttl: Span,
    ) -> Result<String, AuthorityError> {
        let mut request = read_request(signing_request)?;
        request.params = base_params(now, ttl)?;

        let uri = SanType::URI(subject.to_string().try_into().map_err(AuthorityError::Sign)?);
        let name = SanType::DnsName(SERVER_NAME.try_into().map_err(AuthorityError::Sign)?);
        request.params.subject_alt_names = vec![uri, name];
        request.params.is_ca = IsCa::ExplicitNoCa;
        request.params.use_authority_key_identifier_extension = true;
        request.params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        request.params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];

        let certificate = request.signed_by(&self.issuer).map_err(AuthorityError::Sign)?;
        Ok(certificate.pem())
    }

    /// Checks whether [`Authority::sign`] would accept this request.
    ///
    /// # Errors
    /// The same as [`Authority::sign`].
    #[expect(clippy::unused_self, reason = "accepting a request is up to the authority")]
    pub(crate) fn check_request(&self, signing_request: &str) -> Result<(), AuthorityError> {
        read_request(signing_request).map(|_| ())
    }

    /// Issues an identity with a new key for this machine.
    ///
    /// # Errors
    /// When the system provides no random numbers.
    pub fn issue(&self, subject: &Subject, now: Timestamp, ttl: Span) -> Result<NodeIdentity, AuthorityError> {
        self.reissue(&NodeKey::generate()?.to_pem(), subject, now, ttl)
    }

    /// Issues a new certificate for this machine's own key.
    ///
    /// # Errors
    /// When the key is damaged.
    pub fn reissue(
        &self,
        key: &str,
        subject: &Subject,
        now: Timestamp,
        ttl: Span,
    ) -> Result<NodeIdentity, AuthorityError> {
        let request = NodeKey::from_pem(key)?.signing_request()?;
        let certificate = self.sign(&request, subject, now, ttl)?;
        let authority = self.certificate.clone();
        Ok(NodeIdentity::new(certificate, key.to_owned(), authority)?)
    }
}

/// Reads a request for a key of the type that nodes have. Its signature proves that the sender has the key.
fn read_request(signing_request: &str) -> Result<CertificateSigningRequestParams, AuthorityError> {
    if signing_request.len() > REQUEST_MAX_BYTES {
        return Err(AuthorityError::Request);
    }

    let request = CertificateSigningRequestParams::from_pem(signing_request).map_err(|_| AuthorityError::Request)?;
    if *request.public_key.algorithm() != PKCS_ECDSA_P256_SHA256 {
        return Err(AuthorityError::Request);
    }
    Ok(request)
}

/// A certificate without a subject yet, valid for `lifetime` from now on.
fn base_params(now: Timestamp, lifetime: Span) -> Result<CertificateParams, AuthorityError> {
    let mut serial = [0; 16];
    getrandom::fill(&mut serial).map_err(AuthorityError::Random)?;

    let at = |time: Timestamp| date_time_ymd(1970, 1, 1) + Duration::from_millis(time.0);
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.serial_number = Some(SerialNumber::from_slice(&serial));
    // In the past, for machines whose clocks are behind.
    parameters.not_before = at(Timestamp(now.since(Timestamp(BACKDATED.0)).0));
    parameters.not_after = at(now.after(lifetime));

    Ok(parameters)
}

/// True if the certificate belongs to this key.
fn belongs_to_key(certificate: &str, key: &KeyPair) -> bool {
    let Ok((_, pem)) = x509_parser::pem::parse_x509_pem(certificate.as_bytes()) else {
        return false;
    };
    pem.parse_x509().is_ok_and(|parsed| parsed.public_key().subject_public_key.data == key.public_key_raw())
}

#[cfg(test)]
mod tests;
