//! Mutual TLS within a cluster: both ends present certificates of the cluster's own authority.
//!
//! ```text
//! ca.pem ── signs ──► node.pem: paasmaker://<cluster>/node/<number>?roles=heart,router
//! ```
//! A node's certificate names its cluster, its number and its roles in one URI. Hostnames and addresses are not
//! checked, so that machines may move. [`Tls`] has a node's identity and creates the rustls configurations for both
//! ends. The identity can be replaced while connections are open.
//!
//! | Certificate shown by | Chain | Cluster | Role, number | Expiry |
//! |---|---|---|---|---|
//! | a server | checked | checked | as [`ExpectedPeer`] says | refused, except for tunnels |
//! | a client | checked | checked | recorded in [`PeerIdentity`] | recorded: one route accepts expired certificates |
//!
//! A certificate that is not valid *yet* is accepted: the clock of the machine that signed it may be ahead, and
//! rejecting a node whose clock is behind would gain nothing.
//!
//! Sessions are never resumed: each connection presents and checks certificates again, so that renewal and expiry take
//! effect with the next connection. The only cryptography provider is aws-lc-rs, which is set here and not taken from
//! the process.

mod accept;
mod certificate;
mod error;
mod first_contact;
mod identity;
mod key;
mod unverified;
mod verify;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, OnceLock};

use common::digest::Digest;
use common::id::NodeId;
use common::node::Role;
use common::time::{Span, Timestamp};
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, ServerConfig, ServerConnection, SignatureScheme};
use tokio::sync::watch;

pub use crate::tls::accept::{HANDSHAKE_TIMEOUT, HANDSHAKES_MAX, Peer, TlsListener};
pub use crate::tls::certificate::Subject;
pub use crate::tls::error::{SubjectError, TlsError};
pub use crate::tls::first_contact::fetch_authority;
pub use crate::tls::identity::NodeIdentity;
pub use crate::tls::key::NodeKey;
pub use crate::tls::unverified::unverified_client;
use crate::tls::verify::ClientVerifier;
pub(crate) use crate::tls::verify::{PublicVerifier, Roots, ServerVerifier, algorithms};

/// The only protocol inside TLS connections.
const ALPN_PROTOCOL: &[u8] = b"http/1.1";

/// Certificates are valid from this long before their signing, because clocks differ.
pub const BACKDATED: Span = Span::seconds(3600);

/// The servers that a client accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedPeer {
    /// Any pacemaker of the cluster.
    Pacemaker,
    /// This node only.
    Node(NodeId),
    /// This node only, even with an expired certificate, because applications must not depend on pacemakers.
    Tunnel(NodeId),
    /// Any node of the cluster.
    AnyNode,
}

/// The identity in a client's certificate. The listener adds it to each request as an extension.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The cluster's ID, which is the same as ours.
    pub cluster: String,
    /// The node's number.
    pub node: NodeId,
    /// The node's roles.
    pub roles: BTreeSet<Role>,
    /// When the certificate expires.
    pub expires: Timestamp,
}

impl PeerIdentity {
    /// True if the certificate has expired at `now`. A connection may outlive its certificate, or a clock may be wrong.
    pub fn is_expired_at(&self, now: Timestamp) -> bool {
        self.expires <= now
    }

    /// True if the certificate allows its node to be a pacemaker at `now`. The handshake has checked the cluster.
    pub fn is_pacemaker_at(&self, now: Timestamp) -> bool {
        self.roles.contains(&Role::Pacemaker) && !self.is_expired_at(now)
    }
}

/// A node's TLS identity. Clones share it, and it can be replaced while connections are open.
#[derive(Clone)]
pub struct Tls {
    active: Arc<watch::Sender<Arc<ActiveIdentity>>>,
    roots: Roots,
    server: Arc<ServerConfig>,
}

/// The identity, and what rustls derives from it.
struct ActiveIdentity {
    identity: Arc<NodeIdentity>,
    certified: Arc<CertifiedKey>,
    renew_at: Timestamp,
    expires: Timestamp,
    /// The number of replacements.
    generation: u64,
}

/// Leaves out the key.
impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("identity", &self.identity()).finish_non_exhaustive()
    }
}

impl Tls {
    /// Checks that certificate, key and authority belong together.
    ///
    /// # Errors
    /// Says which part does not match.
    pub fn new(identity: NodeIdentity) -> Result<Self, TlsError> {
        let roots = Roots::from_pem(&identity.authority)?;
        let cluster = identity.cluster.clone();
        let active = ActiveIdentity::new(identity, &roots, 0)?;
        let (active, receiver) = watch::channel(Arc::new(active));
        let resolver = Arc::new(CertificateResolver(receiver));

        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(TlsError::Configuration)?
            .with_client_cert_verifier(Arc::new(ClientVerifier::new(&roots, cluster)?))
            .with_cert_resolver(resolver);
        server.alpn_protocols = vec![ALPN_PROTOCOL.to_vec()];
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;

        Ok(Self { active: Arc::new(active), roots, server: Arc::new(server) })
    }

    /// Replaces the identity with a renewed identity, which new connections present.
    ///
    /// # Errors
    /// If the new identity has another cluster, authority or node.
    pub fn replace(&self, identity: NodeIdentity) -> Result<(), TlsError> {
        let current = self.identity();
        let is_same_node = current.cluster == identity.cluster
            && current.node == identity.node
            && Roots::from_pem(&identity.authority)?.certificate == self.roots.certificate;
        if !is_same_node {
            return Err(TlsError::OtherIdentity);
        }

        let active = ActiveIdentity::new(identity, &self.roots, self.generation() + 1)?;
        self.active.send_replace(Arc::new(active));
        Ok(())
    }

    /// The node's identity.
    pub fn identity(&self) -> Arc<NodeIdentity> {
        Arc::clone(&self.active.borrow().identity)
    }

    /// When the certificate expires.
    pub fn expires(&self) -> Timestamp {
        self.active.borrow().expires
    }

    /// A number that increases with each replacement.
    pub fn generation(&self) -> u64 {
        self.active.borrow().generation
    }

    /// When to renew the certificate: after half of its lifetime.
    pub fn renew_at(&self) -> Timestamp {
        self.active.borrow().renew_at
    }

    /// The configuration of a server. Clients may present a certificate; see [`peer_identity`].
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server)
    }

    /// The configuration of a client. It presents this node's certificate, and accepts only the expected servers.
    pub fn client_config(&self, expected: ExpectedPeer) -> Arc<ClientConfig> {
        let cluster = self.identity().cluster.clone();
        let verifier = ServerVerifier::new(self.roots.clone(), Some(cluster), expected);
        let resolver = CertificateResolver(self.active.subscribe());
        Arc::new(client_config(verifier, Some(resolver)))
    }
}

impl ActiveIdentity {
    fn new(identity: NodeIdentity, roots: &Roots, generation: u64) -> Result<Self, TlsError> {
        let (certificate, key) = identity.parts()?;
        let contents = certificate::read(&certificate)?;
        let subject = &contents.subject;
        if subject.cluster != identity.cluster || subject.node != identity.node {
            return Err(TlsError::OtherIdentity);
        }
        roots.check_signed(&certificate, contents.valid_from)?;

        let key = provider().key_provider.load_private_key(key).map_err(TlsError::Configuration)?;
        // Include the authority's certificate, because a machine that joins checks its fingerprint.
        let certified = CertifiedKey::new(vec![certificate, roots.certificate.clone()], key);
        certified.keys_match().map_err(TlsError::Configuration)?;

        let signed_at = Timestamp(0).after(Span::seconds(contents.valid_from.as_secs())).after(BACKDATED);
        let lifetime = contents.expires.since(signed_at);
        Ok(Self {
            identity: Arc::new(identity),
            certified: Arc::new(certified),
            renew_at: signed_at.after(Span(lifetime.0 / 2)),
            expires: contents.expires,
            generation,
        })
    }
}

/// Presents the current certificate.
pub(crate) struct CertificateResolver(watch::Receiver<Arc<ActiveIdentity>>);

// Leaves out the key.
common::debug_fields!(CertificateResolver);

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.borrow().certified))
    }
}

impl ResolvesClientCert for CertificateResolver {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.borrow().certified))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// The identity in the client's certificate; none if the client presented no certificate.
///
/// The handshake has checked the chain and the cluster, but not the expiry.
pub fn peer_identity(connection: &ServerConnection) -> Option<PeerIdentity> {
    let certificate = connection.peer_certificates()?.first()?;
    let contents = certificate::read(certificate).ok()?;
    Some(PeerIdentity {
        cluster: contents.subject.cluster,
        node: contents.subject.node,
        roles: contents.subject.roles,
        expires: contents.expires,
    })
}

/// The SHA-256 hash of an authority's certificate, as in join tokens.
///
/// # Errors
/// If the text contains no certificate.
pub fn fingerprint(authority: &str) -> Result<Digest, TlsError> {
    Ok(Digest::of(&identity::read_certificate(authority)?))
}

/// A client configuration that trusts one authority and presents no certificate: for users, who connect to pacemakers,
/// or to a router at the API's hostname.
///
/// # Errors
/// If the authority is not a certificate.
pub fn pinned_config(authority: &str) -> Result<ClientConfig, TlsError> {
    let roots = Roots::from_pem(authority)?;
    Ok(client_config(PublicVerifier::new(roots)?, None))
}

/// A client configuration for unencrypted connections.
pub fn no_trust_config() -> ClientConfig {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider has the cipher suites of TLS 1.3")
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth()
}

pub(crate) fn client_config(
    verifier: impl rustls::client::danger::ServerCertVerifier + 'static,
    resolver: Option<CertificateResolver>,
) -> ClientConfig {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider has the cipher suites of TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match resolver {
        Some(resolver) => builder.with_client_cert_resolver(Arc::new(resolver)),
        None => builder.with_no_client_auth(),
    };

    config.alpn_protocols = vec![ALPN_PROTOCOL.to_vec()];
    config.resumption = Resumption::disabled();
    config
}

/// The only cryptography provider.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: OnceLock<Arc<CryptoProvider>> = OnceLock::new();
    let provider = PROVIDER.get_or_init(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    Arc::clone(provider)
}

/// The time of this machine's clock, against which certificates are checked.
pub fn wall_clock() -> Timestamp {
    let elapsed = std::time::SystemTime::now().duration_since(std::time::SystemTime::UNIX_EPOCH).unwrap_or_default();
    Timestamp(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
pub(crate) mod tests;
