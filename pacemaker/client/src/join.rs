//! Joins a cluster: verifies its identity before sending the secret.
//!
//! ```text
//! fetch_authority: handshake ── fingerprint as in the token? ── no: nothing is ever sent
//!                                   └ yes: POST /v1/join with the secret and a signing request
//! ```

use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::api::{JoinAnswer, JoinRequest, nodes};
use common::digest::Digest;
use common::join_token::JoinToken;
use common::node::NodeDescription;
use parking_lot::Mutex;
use reqwest::Url;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, Error as RustlsError};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::error::Error;
use crate::tls::{
    ExpectedPeer, NodeIdentity, NodeKey, Roots, ServerVerifier, Tls, TlsError, client_config,
    pem_of, verify_signatures,
};
use crate::transport::{Transport, read_json};

/// How long a pacemaker may take for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a machine could not join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// No pacemaker of the cluster answers, or another cluster does.
    #[error("could not find the cluster")]
    Authority(#[source] TlsError),
    /// The node's key could not be created.
    #[error("could not create the node's key")]
    Key(#[source] TlsError),
    /// The cluster refused, or did not answer.
    #[error("could not join the cluster")]
    Refused(#[source] Error),
    /// The cluster's answer is not a valid identity for this node.
    #[error("could not use the identity that the cluster issued")]
    Identity(#[source] TlsError),
}

/// Connects to `endpoint` (`host:port`), and returns the authority's certificate (PEM) if it has this fingerprint.
/// Sends nothing but the handshake.
///
/// # Errors
/// If there is no answer, or another cluster answers.
pub async fn fetch_authority(endpoint: &str, fingerprint: &Digest) -> Result<String, TlsError> {
    let connect = |source| TlsError::Connect {
        endpoint: endpoint.to_owned(),
        source,
    };
    let (host, port) = split(endpoint).map_err(connect)?;
    let seen = Arc::new(PresentedAuthority::default());
    let config = client_config(
        FingerprintVerifier {
            fingerprint: fingerprint.clone(),
            seen: Arc::clone(&seen),
        },
        None,
    );
    let name = ServerName::try_from(host.clone()).map_err(|error| connect(invalid(error)))?;
    let handshake = async {
        let stream = TcpStream::connect((host.as_str(), port)).await?;
        TlsConnector::from(Arc::new(config))
            .connect(name, stream)
            .await
    };
    let result = timeout(HANDSHAKE_TIMEOUT, handshake)
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let found = seen.take();
    match (result, found) {
        (Ok(_), SeenAuthority::Authority(certificate)) => Ok(pem_of(&certificate)),
        (Err(source), SeenAuthority::Nothing | SeenAuthority::Authority(_)) => Err(connect(source)),
        (_, SeenAuthority::Stranger) | (Ok(_), SeenAuthority::Nothing) => {
            Err(TlsError::OtherAuthority {
                endpoint: endpoint.to_owned(),
                expected: fingerprint.clone(),
            })
        }
    }
}

/// Joins the cluster of a token: verifies the cluster, creates a key, and has the cluster sign it.
///
/// If the answer was lost, the same token and description can be sent again.
///
/// # Errors
/// If no pacemaker of the cluster answers, or it refuses.
pub async fn join(
    token: &JoinToken,
    description: &NodeDescription,
) -> Result<(NodeIdentity, JoinAnswer), JoinError> {
    let authority = find_authority(token).await.map_err(JoinError::Authority)?;
    let key = NodeKey::generate().map_err(JoinError::Key)?;
    let request = JoinRequest {
        secret: token.secret.clone(),
        signing_request: key.signing_request().map_err(JoinError::Key)?,
        description: description.clone(),
    };
    let answer = send_request(token, &authority, &request)
        .await
        .map_err(JoinError::Refused)?;
    let identity = NodeIdentity::new(answer.certificate.clone(), key.to_pem(), authority)
        .map_err(JoinError::Identity)?;
    if identity.node != answer.node || identity.cluster != answer.cluster {
        return Err(JoinError::Identity(TlsError::OtherIdentity));
    }
    // Check that certificate, key and authority belong together.
    Tls::new(identity.clone()).map_err(JoinError::Identity)?;
    Ok((identity, answer))
}

/// The authority's certificate, from the first pacemaker that presents it.
async fn find_authority(token: &JoinToken) -> Result<String, TlsError> {
    let mut failed = None;
    for endpoint in &token.endpoints {
        match fetch_authority(endpoint, &token.fingerprint).await {
            Ok(authority) => return Ok(authority),
            // An answer from another cluster tells the user more than a missing one.
            Err(error) if !matches!(failed, Some(TlsError::OtherAuthority { .. })) => {
                failed = Some(error);
            }
            Err(_) => {}
        }
    }
    Err(failed.unwrap_or(TlsError::NoCertificate))
}

async fn send_request(
    token: &JoinToken,
    authority: &str,
    request: &JoinRequest,
) -> Result<JoinAnswer, Error> {
    let endpoints: Vec<String> = token
        .endpoints
        .iter()
        .map(|endpoint| format!("https://{endpoint}"))
        .collect();
    let transport = Transport::anonymous(&endpoints, authority)?;
    let response = transport
        .change(&nodes::JOIN, nodes::JOIN.path, request, None)
        .await?;
    read_json(nodes::JOIN.action, response).await
}

fn split(endpoint: &str) -> io::Result<(String, u16)> {
    let text = if endpoint.contains("://") {
        endpoint.to_owned()
    } else {
        format!("https://{endpoint}")
    };
    let url = Url::parse(&text).map_err(invalid)?;
    let host = url
        .host_str()
        .ok_or_else(|| invalid("it contains no host"))?;
    let port = url
        .port_or_known_default()
        .ok_or_else(|| invalid("it contains no port"))?;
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
    /// None was received.
    #[default]
    Nothing,
    /// The expected authority's.
    Authority(CertificateDer<'static>),
    /// Another one.
    Stranger,
}

impl PresentedAuthority {
    fn put(&self, found: SeenAuthority) {
        *self.0.lock() = found;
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
        let authority = chain
            .iter()
            .find(|certificate| Digest::of(certificate) == self.fingerprint)?
            .clone()
            .into_owned();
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
