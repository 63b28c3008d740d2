//! A node's identity and its files: `ca.pem`, `node.key` and `node.pem`.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use common::id::NodeId;
use common::node::Role;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::tls::certificate;
use crate::tls::error::TlsError;

const AUTHORITY_FILE: &str = "ca.pem";
const KEY_FILE: &str = "node.key";
const CERTIFICATE_FILE: &str = "node.pem";

/// The identity of a node, with its certificate and key.
#[derive(Clone, PartialEq, Eq)]
pub struct NodeIdentity {
    /// The cluster's ID.
    pub cluster: String,
    /// The node's number.
    pub node: NodeId,
    /// The node's roles.
    pub roles: BTreeSet<Role>,
    /// The node's certificate, as PEM.
    pub certificate: String,
    /// The node's key, as PEM.
    pub key: String,
    /// The authority's certificate, as PEM.
    pub authority: String,
}

// Leaves out the key.
common::debug_fields!(NodeIdentity, cluster, node, roles);

impl NodeIdentity {
    /// Creates an identity; cluster, number and roles are taken from the certificate.
    ///
    /// # Errors
    /// If the certificate does not belong to a node.
    pub fn new(certificate: String, key: String, authority: String) -> Result<Self, TlsError> {
        let contents = certificate::read(&read_certificate(&certificate)?)?;
        Ok(Self {
            cluster: contents.subject.cluster,
            node: contents.subject.node,
            roles: contents.subject.roles,
            certificate,
            key,
            authority,
        })
    }

    /// Reads the identity in a directory; none if the directory has no certificate. Blocks.
    ///
    /// # Errors
    /// If a file cannot be read or is not valid.
    pub fn load(directory: &Path) -> Result<Option<Self>, TlsError> {
        let path = directory.join(CERTIFICATE_FILE);
        let certificate = match fs::read_to_string(&path) {
            Ok(certificate) => certificate,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(TlsError::File { path, source }),
        };

        let read = |name| {
            let path = directory.join(name);
            fs::read_to_string(&path).map_err(|source| TlsError::File { path, source })
        };
        Self::new(certificate, read(KEY_FILE)?, read(AUTHORITY_FILE)?).map(Some)
    }

    /// Writes the identity to a directory that only its owner can read. Blocks.
    ///
    /// An older certificate that belongs to another key is deleted first, and the new certificate is written last. So
    /// an interruption leaves either a complete identity or none.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn store(&self, directory: &Path) -> Result<(), TlsError> {
        let file_error = |source| TlsError::File { path: directory.to_owned(), source };
        let write = |name, text: &str| host::write_private(&directory.join(name), text.as_bytes()).map_err(file_error);
        let is_stored = |name, text: &str| fs::read_to_string(directory.join(name)).is_ok_and(|stored| stored == text);

        if !is_stored(KEY_FILE, &self.key) || !is_stored(AUTHORITY_FILE, &self.authority) {
            host::remove_file_if_present(&directory.join(CERTIFICATE_FILE)).map_err(file_error)?;
            write(KEY_FILE, &self.key)?;
            write(AUTHORITY_FILE, &self.authority)?;
        }
        write(CERTIFICATE_FILE, &self.certificate)
    }

    /// The certificate and key for rustls.
    pub(crate) fn parts(&self) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>), TlsError> {
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).map_err(|_| TlsError::NoKey)?;
        Ok((read_certificate(&self.certificate)?, key))
    }
}

/// The first certificate in a PEM text.
pub(crate) fn read_certificate(pem: &str) -> Result<CertificateDer<'static>, TlsError> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| TlsError::NoCertificate)
}
