//! Encryption without authentication, for database servers outside the cluster.
//!
//! Their certificates are usually self-signed, or signed by a provider's private authority. As with PostgreSQL's
//! `sslmode=prefer`, the connection is safe from listeners, but not from an attacker who can redirect it.

use std::sync::Arc;

use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, Error};

use crate::tls::provider;
use crate::tls::verify::verify_signatures;

/// A client that accepts any certificate. Use it only where the alternative is no encryption.
///
/// # Errors
/// If the cryptography provider supports no version of TLS.
pub fn unverified_client() -> Result<ClientConfig, Error> {
    Ok(ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyCertificate))
        .with_no_client_auth())
}

#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}
