//! Gets the authority of a cluster that is only known by its fingerprint.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::digest::Digest;
use parking_lot::Mutex;
use reqwest::Url;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, Error as RustlsError};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::certificate::pem_of;
use super::verify::verify_signatures;
use super::{ExpectedPeer, Roots, ServerVerifier, TlsError, client_config};

/// The time limit for a pacemaker's TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to `endpoint` (`host:port`), and returns the authority's certificate (PEM) if it has this fingerprint.
/// Sends nothing but the handshake.
///
/// # Errors
/// If there is no answer, or another cluster answers.
pub async fn fetch_authority(endpoint: &str, fingerprint: &Digest) -> Result<String, TlsError> {
    let connect_error = |source| TlsError::Connect { endpoint: endpoint.to_owned(), source };
    let (host, port) = split(endpoint).map_err(connect_error)?;

    let seen = Arc::new(PresentedAuthority::default());
    let config = client_config(FingerprintVerifier { fingerprint: fingerprint.clone(), seen: Arc::clone(&seen) }, None);
    let name = ServerName::try_from(host.clone()).map_err(|error| connect_error(invalid(error)))?;

    let handshake = async {
        let stream = TcpStream::connect((host.as_str(), port)).await?;
        TlsConnector::from(Arc::new(config)).connect(name, stream).await
    };
    let result = timeout(HANDSHAKE_TIMEOUT, handshake).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));

    match (result, seen.take()) {
        (Ok(_), SeenAuthority::Authority(certificate)) => Ok(pem_of(&certificate)),
        (Err(source), SeenAuthority::Nothing | SeenAuthority::Authority(_)) => Err(connect_error(source)),
        (_, SeenAuthority::Stranger) | (Ok(_), SeenAuthority::Nothing) => {
            Err(TlsError::OtherAuthority { endpoint: endpoint.to_owned(), expected: fingerprint.clone() })
        }
    }
}

fn split(endpoint: &str) -> io::Result<(String, u16)> {
    let text = if endpoint.contains("://") { endpoint.to_owned() } else { format!("https://{endpoint}") };
    let url = Url::parse(&text).map_err(invalid)?;
    let host = url.host_str().ok_or_else(|| invalid("it contains no host"))?;
    let port = url.port_or_known_default().ok_or_else(|| invalid("it contains no port"))?;
    // Remove the brackets of an IPv6 address.
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Ok((host.to_owned(), port))
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, error)
}

/// The certificate that a handshake has revealed.
#[derive(Debug, Default)]
struct PresentedAuthority(Mutex<SeenAuthority>);

#[derive(Debug, Default)]
enum SeenAuthority {
    /// No certificate was received.
    #[default]
    Nothing,
    /// The certificate of the expected authority.
    Authority(CertificateDer<'static>),
    /// A chain without the expected authority.
    Stranger,
}

impl PresentedAuthority {
    fn put(&self, seen: SeenAuthority) {
        *self.0.lock() = seen;
    }

    fn take(&self) -> SeenAuthority {
        std::mem::take(&mut self.0.lock())
    }
}

/// Accepts servers that present the authority with this fingerprint, and a certificate signed by it.
#[derive(Debug)]
struct FingerprintVerifier {
    fingerprint: Digest,
    seen: Arc<PresentedAuthority>,
}

impl FingerprintVerifier {
    fn verifier(&self, chain: &[CertificateDer<'_>]) -> Option<ServerVerifier> {
        let authority =
            chain.iter().find(|certificate| Digest::of(certificate) == self.fingerprint)?.clone().into_owned();
        let roots = Roots::new(authority.clone()).ok()?;
        self.seen.put(SeenAuthority::Authority(authority));
        Some(ServerVerifier::new(roots, None, ExpectedPeer::Pacemaker))
    }
}

impl ServerCertVerifier for FingerprintVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, RustlsError> {
        let Some(verifier) = self.verifier(intermediates) else {
            self.seen.put(SeenAuthority::Stranger);
            return Err(CertificateError::UnknownIssuer.into());
        };
        verifier.verify_server_cert(end_entity, intermediates, name, ocsp, now)
    }

    verify_signatures!();
}
