//! A node's key, and the request to sign it.

use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ECDSA_P256_SHA256};

use crate::tls::error::TlsError;

/// A private key (ECDSA P-256). It never leaves the machine, and is stored only in its file.
pub struct NodeKey(KeyPair);

// Leaves out the key.
common::debug_fields!(NodeKey);

impl NodeKey {
    /// Creates a key.
    ///
    /// # Errors
    /// If the operating system provides no random numbers.
    pub fn generate() -> Result<Self, TlsError> {
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map(Self).map_err(TlsError::Key)
    }

    /// Parses a key.
    ///
    /// # Errors
    /// If the text is not a private key.
    pub fn from_pem(pem: &str) -> Result<Self, TlsError> {
        KeyPair::from_pem(pem).map(Self).map_err(TlsError::Key)
    }

    /// The key as PEM.
    pub fn to_pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// A PEM request to sign this key. It contains no name, because the authority knows the node.
    ///
    /// # Errors
    /// If the key cannot sign.
    pub fn signing_request(&self) -> Result<String, TlsError> {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = DistinguishedName::new();
        parameters.serialize_request(&self.0).and_then(|request| request.pem()).map_err(TlsError::Key)
    }
}
