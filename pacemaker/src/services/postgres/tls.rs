//! Connects to a PostgreSQL server with TLS, as its own tools do with `sslmode=prefer` or `require`.

use std::error::Error as _;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_postgres::{Client, Config, Connection, Error, Socket};
use tokio_rustls::TlsConnector;

use crate::services::tls::{TlsFailure, TlsPolicy, log_in};

type Connected = (Client, Connection<Socket, EncryptedStream>);

/// Logs in. The outer error means that TLS is required and does not work.
pub(super) async fn connect(config: &Config, policy: TlsPolicy) -> io::Result<Result<Connected, Error>> {
    let attempt = |policy: TlsPolicy| {
        let mut config = config.clone();
        config.ssl_mode(match policy {
            TlsPolicy::Off => SslMode::Disable,
            TlsPolicy::Preferred => SslMode::Prefer,
            TlsPolicy::Required => SslMode::Require,
        });
        Box::pin(async move { config.connect(PreferTls).await })
    };
    log_in(policy, attempt, tls_failure).await
}

/// A wrong password and an unreachable server are not failures of TLS.
fn tls_failure(error: &Error) -> Option<TlsFailure> {
    if let Some(code) = error.code() {
        // `pg_hba.conf` has no line for the connection.
        return (*code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION).then_some(TlsFailure::Unusable);
    }

    // The cause is a failed handshake, or a server without TLS, for which the library has no type.
    let cause = error.source()?;
    (!cause.is::<io::Error>()).then_some(TlsFailure::Unusable)
}

#[derive(Debug, thiserror::Error)]
#[error("could not complete the TLS handshake")]
struct HandshakeError(#[source] io::Error);

struct PreferTls;

impl MakeTlsConnect<Socket> for PreferTls {
    type Stream = EncryptedStream;
    type TlsConnect = Handshake;
    type Error = io::Error;

    fn make_tls_connect(&mut self, domain: &str) -> io::Result<Handshake> {
        Ok(Handshake { hostname: domain.to_owned() })
    }
}

/// A handshake that begins only if the server offers TLS.
struct Handshake {
    hostname: String,
}

impl Handshake {
    async fn run(self, socket: Socket) -> io::Result<EncryptedStream> {
        let name = ServerName::try_from(self.hostname).map_err(io::Error::other)?;
        let config = node::tls::unverified_client().map_err(io::Error::other)?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, socket).await?;
        Ok(EncryptedStream(Box::new(stream)))
    }
}

impl TlsConnect<Socket> for Handshake {
    type Stream = EncryptedStream;
    type Error = HandshakeError;
    type Future = BoxFuture<'static, Result<EncryptedStream, HandshakeError>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(async move { self.run(socket).await.map_err(HandshakeError) })
    }
}

/// A TLS connection in the form that the PostgreSQL client needs.
pub(super) struct EncryptedStream(Box<tokio_rustls::client::TlsStream<Socket>>);

impl TlsStream for EncryptedStream {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

impl AsyncRead for EncryptedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for EncryptedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use rustls::ServerConfig;
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// The messages `AuthenticationOk` and `ReadyForQuery`.
    const WELCOME: &[u8] = b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I";

    async fn listen() -> (TcpListener, Config) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut config = Config::new();
        config.host("127.0.0.1").port(listener.local_addr().unwrap().port()).user("admin");
        (listener, config)
    }

    async fn answer_tls_request(listener: &TcpListener, answer: &[u8]) -> TcpStream {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_u64().await.unwrap();
        stream.write_all(answer).await.unwrap();
        stream
    }

    async fn welcome(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
        let length = usize::try_from(stream.read_u32().await.unwrap()).unwrap();
        stream.read_exact(&mut vec![0; length - 4]).await.unwrap();
        stream.write_all(WELCOME).await.unwrap();
        stream.flush().await.unwrap();
    }

    #[tokio::test]
    async fn login_is_encrypted_if_the_server_has_a_self_signed_certificate() {
        let (listener, config) = listen().await;
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
        let tls = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], PrivatePkcs8KeyDer::from(key.serialize_der()).into())
            .unwrap();
        let server = async {
            let stream = answer_tls_request(&listener, b"S").await;
            let mut stream = TlsAcceptor::from(Arc::new(tls)).accept(stream).await.unwrap();
            welcome(&mut stream).await;
            stream
        };

        let (connected, _stream) = tokio::join!(connect(&config, TlsPolicy::Preferred), server);

        assert_eq!(connected.unwrap().err().map(|error| error.to_string()), None);
    }

    #[tokio::test]
    async fn server_whose_handshake_fails_is_still_reached() {
        let (listener, config) = listen().await;
        let server = async {
            drop(answer_tls_request(&listener, b"S").await);
            let (mut stream, _) = listener.accept().await.unwrap();
            welcome(&mut stream).await;
            stream
        };

        let (connected, _stream) = tokio::join!(connect(&config, TlsPolicy::Preferred), server);

        assert_eq!(connected.unwrap().err().map(|error| error.to_string()), None);
    }

    #[tokio::test]
    async fn server_that_has_lost_its_tls_gets_no_login() {
        for answer in [b"N", b"S"] {
            let (listener, config) = listen().await;
            let server = async { drop(answer_tls_request(&listener, answer).await) };

            let (connected, ()) = tokio::join!(connect(&config, TlsPolicy::Required), server);

            let message = connected.err().unwrap().to_string();
            assert!(message.contains("--tls-optional"), "{message}");
        }
    }
}
