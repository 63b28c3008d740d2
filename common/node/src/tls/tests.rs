//! Connections between clients and servers, with an authority created for the test.

use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, SanType,
    date_time_ymd,
};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use super::*;

const DAY: Duration = Duration::from_secs(24 * 3600);

struct Authority {
    cluster: &'static str,
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new(cluster: &'static str) -> Self {
        let key = KeyPair::generate().unwrap();
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = DistinguishedName::new();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let pem = parameters.self_signed(&key).unwrap().pem();
        Self { cluster, pem, issuer: Issuer::new(parameters, key) }
    }

    /// Signs a node's certificate, valid for two days from `not_before`.
    fn sign_from(&self, node: u64, role: Role, not_before: Duration) -> NodeIdentity {
        let key = NodeKey::generate().unwrap();
        let pair = KeyPair::from_pem(&key.to_pem()).unwrap();
        let subject = Subject { cluster: self.cluster.to_owned(), node: NodeId(node), roles: BTreeSet::from([role]) };

        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = DistinguishedName::new();
        let uri = subject.to_string().try_into().unwrap();
        parameters.subject_alt_names = vec![SanType::URI(uri)];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        parameters.not_before = date_time_ymd(1970, 1, 1) + not_before;
        parameters.not_after = parameters.not_before + 2 * DAY;

        let certificate = parameters.signed_by(&pair, &self.issuer).unwrap();
        NodeIdentity::new(certificate.pem(), key.to_pem(), self.pem.clone()).unwrap()
    }

    /// Signs a node's certificate that is valid now.
    fn sign(&self, node: u64, role: Role) -> NodeIdentity {
        self.sign_from(node, role, today() - DAY)
    }

    fn tls(&self, node: u64, role: Role) -> Tls {
        Tls::new(self.sign(node, role)).unwrap()
    }
}

/// The identity of a heart in a new cluster.
pub(crate) fn heart(node: u64) -> Tls {
    Authority::new("c1").tls(node, Role::Heart)
}

fn today() -> Duration {
    Duration::from_millis(wall_clock().0)
}

/// Accepts a connection, waits for a byte, and returns the peer.
async fn serve(tls: &Tls) -> (u16, tokio::task::JoinHandle<Peer>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut listener = TlsListener::new(listener, tls);
    let port = listener.local_addr().unwrap().port();

    let serving = tokio::spawn(async move {
        loop {
            let (mut stream, peer) = listener.accept().await;
            if stream.read_u8().await.is_ok() {
                stream.write_u8(1).await.unwrap();
                return peer;
            }
        }
    });
    (port, serving)
}

/// Connects and waits for a byte, because in TLS 1.3 a client learns only then that it was rejected.
async fn handshake(config: Arc<ClientConfig>, port: u16) -> std::io::Result<()> {
    let stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let name = ServerName::try_from("127.0.0.1").unwrap();
    let mut stream = TlsConnector::from(config).connect(name, stream).await?;
    stream.write_u8(1).await?;
    stream.read_u8().await.map(|_| ())
}

#[tokio::test]
async fn server_reads_the_client_identity_from_its_certificate() {
    let authority = Authority::new("c1");
    let server = authority.tls(1, Role::Pacemaker);
    let client = authority.tls(7, Role::Heart);

    let (port, serving) = serve(&server).await;
    handshake(client.client_config(ExpectedPeer::Pacemaker), port).await.unwrap();
    let identity = serving.await.unwrap().identity.unwrap();
    assert_eq!(identity.node, NodeId(7));
    assert_eq!(identity.roles, BTreeSet::from([Role::Heart]));
    assert_eq!(identity.expires, client.expires());
    assert!(!identity.is_expired_at(wall_clock()));
    assert!(identity.is_expired_at(client.expires()));

    let (port, serving) = serve(&server).await;
    let user = Arc::new(pinned_config(&authority.pem).unwrap());
    handshake(user, port).await.unwrap();
    assert_eq!(serving.await.unwrap().identity, None);
}

#[tokio::test]
async fn client_connects_only_to_the_expected_server() {
    let authority = Authority::new("c1");
    let client = authority.tls(7, Role::Heart);
    let check = async |server: &Tls, expect: ExpectedPeer| {
        let (port, _serving) = serve(server).await;
        handshake(client.client_config(expect), port).await.map_err(|error| error.to_string())
    };

    let heart = authority.tls(3, Role::Heart);
    assert_eq!(check(&heart, ExpectedPeer::AnyNode).await, Ok(()));
    assert_eq!(check(&heart, ExpectedPeer::Node(NodeId(3))).await, Ok(()));
    let message = check(&heart, ExpectedPeer::Node(NodeId(4))).await.unwrap_err();
    assert!(message.contains("node/3"), "{message}");
    assert!(check(&heart, ExpectedPeer::Pacemaker).await.is_err());

    let expired = Tls::new(authority.sign_from(3, Role::Heart, today() - 3 * DAY)).unwrap();
    assert!(check(&expired, ExpectedPeer::AnyNode).await.is_err());

    let impostor = Authority::new("c1").tls(3, Role::Heart);
    assert!(check(&impostor, ExpectedPeer::AnyNode).await.is_err());

    // A clock that is behind does not prevent connections.
    let early = Tls::new(authority.sign_from(3, Role::Heart, today() + DAY)).unwrap();
    assert_eq!(check(&early, ExpectedPeer::AnyNode).await, Ok(()));
}

#[tokio::test]
async fn untrusted_clients_are_rejected_and_expired_ones_are_recorded() {
    let authority = Authority::new("c1");
    let server = authority.tls(1, Role::Pacemaker);

    let expired = Tls::new(authority.sign_from(7, Role::Heart, today() - 3 * DAY)).unwrap();
    let (port, serving) = serve(&server).await;
    handshake(expired.client_config(ExpectedPeer::Pacemaker), port).await.unwrap();
    assert!(serving.await.unwrap().identity.unwrap().is_expired_at(wall_clock()));

    // A client of another authority. It trusts the server's root, because it has to accept the server first.
    let foreign = Authority::new("c1").tls(7, Role::Heart);
    let verifier = ServerVerifier::new(server.roots.clone(), None, ExpectedPeer::AnyNode);
    let presented = CertificateResolver(foreign.active.subscribe());
    let config = Arc::new(client_config(verifier, Some(presented)));
    let (port, serving) = serve(&server).await;
    assert!(handshake(config, port).await.is_err());
    serving.abort();
}

#[tokio::test]
async fn replaced_identity_is_used_from_the_next_connection() {
    let authority = Authority::new("c1");
    let server = authority.tls(1, Role::Pacemaker);
    let client = authority.tls(7, Role::Heart);
    let config = client.client_config(ExpectedPeer::Pacemaker);

    let newer = authority.sign_from(7, Role::Router, today());
    client.replace(newer).unwrap();
    let (port, serving) = serve(&server).await;
    handshake(config, port).await.unwrap();

    let identity = serving.await.unwrap().identity.unwrap();
    assert_eq!(identity.roles, BTreeSet::from([Role::Router]));

    for other_identity in [authority.sign(8, Role::Heart), Authority::new("c1").sign(7, Role::Heart)] {
        let refused = client.replace(other_identity).unwrap_err();
        assert!(matches!(refused, TlsError::OtherIdentity), "{refused}");
    }
}

#[tokio::test]
async fn ca_is_identified_by_its_fingerprint() {
    let authority = Authority::new("c1");
    let (port, _serving) = serve(&authority.tls(1, Role::Pacemaker)).await;
    let endpoint = format!("127.0.0.1:{port}");

    let fetched = fetch_authority(&endpoint, &fingerprint(&authority.pem).unwrap()).await;
    let fetched_fingerprint = fingerprint(&fetched.unwrap()).unwrap();
    assert_eq!(fetched_fingerprint, fingerprint(&authority.pem).unwrap());

    let other_fingerprint = fingerprint(&Authority::new("c1").pem).unwrap();
    let refused = fetch_authority(&endpoint, &other_fingerprint).await.unwrap_err();
    assert!(matches!(refused, TlsError::OtherAuthority { .. }), "{refused}");
    let refused = fetch_authority("127.0.0.1:1", &other_fingerprint).await.unwrap_err();
    assert!(matches!(refused, TlsError::Connect { .. }), "{refused}");
}

#[tokio::test]
async fn silent_client_does_not_block_other_handshakes() {
    let authority = Authority::new("c1");
    let (port, serving) = serve(&authority.tls(1, Role::Pacemaker)).await;
    let mut silent_clients = Vec::new();
    for _ in 0..HANDSHAKES_MAX + 8 {
        silent_clients.push(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
    }

    let user = Arc::new(pinned_config(&authority.pem).unwrap());
    let result = tokio::time::timeout(HANDSHAKE_TIMEOUT / 2, handshake(user, port)).await;

    result.unwrap().unwrap();
    serving.await.unwrap();
}

#[test]
fn identities_are_stored_intact_and_private() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("tls");
    let authority = Authority::new("c1");
    assert_eq!(NodeIdentity::load(&path).unwrap(), None);

    for identity in
        [authority.sign(7, Role::Heart), authority.sign(7, Role::Heart), Authority::new("c2").sign(8, Role::Heart)]
    {
        identity.store(&path).unwrap();
        assert_eq!(NodeIdentity::load(&path).unwrap(), Some(identity));
    }

    for entry in path.read_dir().unwrap() {
        let mode = entry.unwrap().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
fn identity_with_mismatched_parts_is_rejected() {
    let authority = Authority::new("c1");
    let good = authority.sign(7, Role::Heart);

    let other_key = NodeKey::generate().unwrap().to_pem();
    let other_authority = Authority::new("c1").pem;
    for bad in [
        NodeIdentity { key: other_key, ..good.clone() },
        NodeIdentity { authority: other_authority, ..good.clone() },
        NodeIdentity { node: NodeId(8), ..good.clone() },
        NodeIdentity { key: String::new(), ..good.clone() },
    ] {
        assert!(Tls::new(bad).is_err());
    }

    let debug_text = format!("{:?} {:?}", good, Tls::new(good.clone()).unwrap());
    assert!(!debug_text.contains("PRIVATE"), "{debug_text}");
}
