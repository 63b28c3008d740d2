//! Certificates, and TLS clients that accept any certificate and tell which certificate was presented.

use std::net::SocketAddr;
use std::sync::Arc;

use common::certificate::Certificate;
use common::secret::Secret;
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme, SupportedProtocolVersion};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::wire::Wire;
use super::with_timeout;

/// A `Wire` that runs over TLS.
pub(crate) type TlsWire = Wire<TlsStream<TcpStream>>;

/// A certificate of these hostnames until the end of the year 2099.
pub(crate) fn certificate(names: &[&str]) -> Certificate {
    certificate_until(names, 2099)
}

pub(crate) fn certificate_until(names: &[&str], year: i32) -> Certificate {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(names.clone()).unwrap();
    params.not_after = date_time_ymd(year, 12, 31);
    Certificate {
        number: 0,
        names: names.into_iter().collect(),
        chain: params.self_signed(&key).unwrap().pem(),
        key: Secret::new(key.serialize_pem()),
    }
}

/// A certificate of one hostname until the end of `year`, signed by an authority with this name.
pub(crate) fn certificate_from(authority: &str, name: &str, year: i32) -> Certificate {
    let mut authority_params = CertificateParams::default();
    authority_params.distinguished_name.push(DnType::CommonName, authority);
    let issuer = Issuer::new(authority_params, KeyPair::generate().unwrap());

    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    params.not_after = date_time_ymd(year, 12, 31);
    Certificate {
        number: 0,
        names: [name.to_owned()].into(),
        chain: params.signed_by(&key, &issuer).unwrap().pem(),
        key: Secret::new(key.serialize_pem()),
    }
}

/// A client that keeps its tickets, as browsers do.
#[derive(Clone)]
pub(crate) struct TlsClient(pub(crate) Arc<ClientConfig>);

impl TlsClient {
    /// Speaks HTTP/1.1 over any version of TLS.
    pub(crate) fn new() -> Self {
        Self::with(rustls::ALL_VERSIONS, b"http/1.1")
    }

    pub(crate) fn with(versions: &[&'static SupportedProtocolVersion], protocol: &[u8]) -> Self {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let verifier = AnyCertificate(Arc::clone(&provider));
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        config.alpn_protocols = vec![protocol.to_vec()];
        Self(Arc::new(config))
    }

    pub(crate) async fn connect(&self, address: SocketAddr, name: &str) -> TlsWire {
        let stream = TcpStream::connect(address).await.unwrap();
        self.handshake(stream, name).await.unwrap()
    }

    pub(crate) async fn handshake(&self, stream: TcpStream, name: &str) -> std::io::Result<TlsWire> {
        let name = ServerName::try_from(name.to_owned()).unwrap();
        let connecting = TlsConnector::from(Arc::clone(&self.0)).connect(name, stream);
        with_timeout("the handshake", connecting).await.map(Wire::new)
    }
}

impl TlsWire {
    /// True if the server presented this certificate.
    pub(crate) fn was_presented(&self, certificate: &Certificate) -> bool {
        let expected = CertificateDer::from_pem_slice(certificate.chain.as_bytes()).unwrap();
        self.peer_cert() == expected
    }

    pub(crate) fn peer_cert(&self) -> CertificateDer<'static> {
        let (_, session) = self.stream.get_ref();
        session.peer_certificates().unwrap()[0].clone()
    }
}

#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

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

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
