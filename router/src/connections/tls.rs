//! The router's TLS: chooses the certificate for each client, and resumes sessions.
//!
//! The certificates are replaced atomically; a handshake in progress continues with the old set. A client that names
//! no hostname, or one without a certificate, gets a self-signed certificate for no hostname. So the response does not
//! reveal which applications exist.
//!
//! Each router resumes only its own sessions, with keys that never leave its memory. At another router, or after a
//! restart, a client makes a full handshake.

use std::fmt;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use common::certificate::Certificates;
use rcgen::{CertificateParams, DnType, KeyPair};
use rustls::ServerConfig;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::connections::keyring::Keyring;
use crate::table::Tables;

/// The subject of the fallback certificate, which browsers display.
const FALLBACK_NAME: &str = "No certificate for this hostname";
/// In the router's order of preference.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// The certificates in use.
pub(crate) struct Tls {
    provider: Arc<CryptoProvider>,
    current: ArcSwap<Keyring>,
    fallback: Arc<CertifiedKey>,
}

/// Omits the keys.
impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("current", &self.current.load()).finish_non_exhaustive()
    }
}

impl Tls {
    /// Starts without any certificate of the cluster.
    pub(crate) fn new() -> Self {
        let provider = Arc::new(aws_lc_rs::default_provider());
        Self {
            current: ArcSwap::from_pointee(Keyring::default()),
            fallback: Arc::new(fallback_certificate(&provider)),
            provider,
        }
    }

    /// The current certificates, with the secrets that belong to them.
    pub(crate) fn current(&self) -> Guard<Arc<Keyring>> {
        self.current.load()
    }

    /// Parses certificates and puts them into use. This takes long if many are new.
    pub(crate) fn install(&self, certificates: &Certificates, tables: &Tables) {
        let keyring = Arc::new(Keyring::read(certificates, &self.provider, &self.current()));
        tables.use_certificates(Arc::clone(&keyring));
        self.current.store(Arc::clone(&keyring));
        tables.key_gate.update(&keyring);
    }

    /// Drops all certificates.
    pub(crate) fn clear(&self, tables: &Tables) {
        self.install(&Certificates::default(), tables);
    }

    /// The TLS configuration for the connections of all workers.
    pub(crate) fn server_config(self: &Arc<Self>) -> Arc<ServerConfig> {
        let mut config = self.config_without_http();
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        Arc::new(config)
    }

    /// The configuration for other protocols.
    pub(crate) fn config_without_http(self: &Arc<Self>) -> ServerConfig {
        let versions = [&rustls::version::TLS13, &rustls::version::TLS12];
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&versions)
            .expect("the provider has cipher suites of both versions")
            .with_no_client_auth()
            .with_cert_resolver(Arc::<Self>::clone(self));

        config.ticketer = aws_lc_rs::Ticketer::new().expect("the system has random numbers");
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config
    }
}

impl ResolvesServerCert for Tls {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let keyring = self.current();
        let certified = hello.server_name().and_then(|name| keyring.find(name));
        Some(Arc::clone(certified.unwrap_or(&self.fallback)))
    }
}

fn fallback_certificate(provider: &CryptoProvider) -> CertifiedKey {
    let key = KeyPair::generate().expect("a key needs nothing but random numbers");
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, FALLBACK_NAME);
    let certificate = params.self_signed(&key).expect("a key can sign its own certificate");

    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    CertifiedKey::from_der(vec![certificate.der().clone()], key.into(), provider)
        .expect("the key has just been made for this certificate")
}
