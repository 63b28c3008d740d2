//! Verifies certificates: chain, cluster, role, node number and expiry.

use std::fmt;
use std::sync::Arc;

use common::node::Role;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, Error, OtherError, RootCertStore};

use crate::tls::certificate::{self, Subject};
use crate::tls::error::TlsError;
use crate::tls::identity::read_certificate;
use crate::tls::{ExpectedPeer, provider};

/// The methods that all verifiers share. The traits for servers and clients both require them, without defaults.
macro_rules! verify_signatures {
    () => {
        verify_signatures!(verify_tls12_signature);
        verify_signatures!(verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            crate::tls::algorithms().supported_schemes()
        }
    };
    ($method:ident) => {
        fn $method(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            rustls::crypto::$method(message, certificate, signed, &crate::tls::algorithms())
        }
    };
}
pub(crate) use verify_signatures;

/// The trusted authority.
#[derive(Clone, Debug)]
pub(crate) struct Roots {
    pub(crate) certificate: CertificateDer<'static>,
    store: Arc<RootCertStore>,
}

impl Roots {
    pub(crate) fn from_pem(authority: &str) -> Result<Self, TlsError> {
        Self::new(read_certificate(authority)?)
    }

    pub(crate) fn new(certificate: CertificateDer<'static>) -> Result<Self, TlsError> {
        let mut store = RootCertStore::empty();
        store.add(certificate.clone()).map_err(TlsError::Configuration)?;
        Ok(Self { certificate, store: Arc::new(store) })
    }

    /// Checks that this authority has signed a certificate, and that the certificate was valid at `time`.
    pub(crate) fn check_signed(&self, certificate: &CertificateDer<'_>, time: UnixTime) -> Result<(), TlsError> {
        self.check_server(certificate, &[], time).map_err(TlsError::Configuration)
    }

    fn check_server(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        time: UnixTime,
    ) -> Result<(), Error> {
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(certificate)?,
            &self.store,
            intermediates,
            time,
            algorithms().all,
        )
    }
}

/// Checks the certificates of servers.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    roots: Roots,
    /// None if only the authority is known. That is enough, because an authority signs for a single cluster.
    cluster: Option<String>,
    expected: ExpectedPeer,
}

/// The server is not the expected one.
struct OtherNode {
    found: Subject,
    expected: ExpectedPeer,
}

/// rustls prints errors with `Debug`.
impl fmt::Debug for OtherNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for OtherNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = &self.found;
        match self.expected {
            ExpectedPeer::Pacemaker => {
                write!(f, "the server is {found}, not a pacemaker of the cluster")
            }
            ExpectedPeer::Node(node) | ExpectedPeer::Tunnel(node) => {
                write!(f, "the server is {found}, not node {node} of the cluster")
            }
            ExpectedPeer::AnyNode => write!(f, "the server is {found}, not a node of the cluster"),
        }
    }
}

impl std::error::Error for OtherNode {}

impl ServerVerifier {
    pub(crate) fn new(roots: Roots, cluster: Option<String>, expected: ExpectedPeer) -> Self {
        Self { roots, cluster, expected }
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let contents = certificate::read(end_entity).map_err(refuse)?;
        // A clock that is behind must not prevent connections.
        let time = if matches!(self.expected, ExpectedPeer::Tunnel(_)) {
            contents.valid_from
        } else {
            now.max(contents.valid_from)
        };
        self.roots.check_server(end_entity, intermediates, time)?;

        let subject = contents.subject;
        let is_our_cluster = self.cluster.as_ref().is_none_or(|cluster| *cluster == subject.cluster);
        let is_expected = match self.expected {
            ExpectedPeer::Pacemaker => subject.roles.contains(&Role::Pacemaker),
            ExpectedPeer::Node(node) | ExpectedPeer::Tunnel(node) => subject.node == node,
            ExpectedPeer::AnyNode => true,
        };
        if is_our_cluster && is_expected {
            return Ok(ServerCertVerified::assertion());
        }

        Err(refuse(OtherNode { found: subject, expected: self.expected }))
    }

    verify_signatures!();
}

/// Accepts the certificate of a pacemaker, or a certificate for the hostname.
#[derive(Debug)]
pub(crate) struct PublicVerifier {
    nodes: ServerVerifier,
    hostnames: Arc<WebPkiServerVerifier>,
}

impl PublicVerifier {
    pub(crate) fn new(roots: Roots) -> Result<Self, TlsError> {
        let store = Arc::clone(&roots.store);
        let hostnames = WebPkiServerVerifier::builder_with_provider(store, provider()).build();
        let unusable = |error: VerifierBuilderError| Error::General(error.to_string());
        Ok(Self {
            nodes: ServerVerifier::new(roots, None, ExpectedPeer::Pacemaker),
            hostnames: hostnames.map_err(|error| TlsError::Configuration(unusable(error)))?,
        })
    }
}

impl ServerCertVerifier for PublicVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // Never check a node's certificate against the hostname: not every node may answer for the cluster.
        let verifier: &dyn ServerCertVerifier = match certificate::read(end_entity) {
            Ok(_) => &self.nodes,
            Err(_) => self.hostnames.as_ref(),
        };
        verifier.verify_server_cert(end_entity, intermediates, name, ocsp, now)
    }

    verify_signatures!();
}

/// Checks the certificates of clients, which may present none. Expiry is recorded, but not rejected.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    chain: Arc<dyn ClientCertVerifier>,
    cluster: String,
}

impl ClientVerifier {
    pub(crate) fn new(roots: &Roots, cluster: String) -> Result<Self, TlsError> {
        let chain = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots.store), provider())
            .allow_unauthenticated()
            .build()
            .map_err(|error| TlsError::Configuration(Error::General(error.to_string())))?;
        Ok(Self { chain, cluster })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let contents = certificate::read(end_entity).map_err(refuse)?;
        let verified = self.chain.verify_client_cert(end_entity, intermediates, contents.valid_from)?;
        if contents.subject.cluster != self.cluster {
            return Err(refuse(OtherNode { found: contents.subject, expected: ExpectedPeer::AnyNode }));
        }
        Ok(verified)
    }

    verify_signatures!();
}

pub(crate) fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

pub(crate) fn refuse(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(error))))
}
