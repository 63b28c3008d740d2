//! Errors of identities and handshakes.

use std::io;
use std::path::PathBuf;

use common::digest::Digest;

/// An identity is invalid, or a server is not the expected one.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file of the identity cannot be used.
    #[error("could not use {}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The PEM contains no certificate.
    #[error("it contains no certificate: expected PEM text with `BEGIN CERTIFICATE`")]
    NoCertificate,
    /// The PEM contains no key.
    #[error("it contains no private key: expected PEM text with `BEGIN PRIVATE KEY`")]
    NoKey,
    /// The certificate is damaged.
    #[error("the certificate is damaged")]
    Unreadable,
    /// The certificate does not belong to a node.
    #[error("the certificate does not belong to a Paasmaker node")]
    Subject(#[from] SubjectError),
    /// The certificate, key and authority do not belong together.
    #[error("the certificate belongs to another cluster or node")]
    OtherIdentity,
    /// rustls rejects the configuration.
    #[error("could not configure TLS")]
    Configuration(#[source] rustls::Error),
    /// A key or signing request could not be created.
    #[error("could not create a key and a signing request")]
    Key(#[source] rcgen::Error),
    /// The connection failed.
    #[error("could not connect to {endpoint}")]
    Connect {
        /// The server's address.
        endpoint: String,
        /// The cause.
        source: io::Error,
    },
    /// The server belongs to another cluster, or intercepts the connection.
    #[error(
        "{endpoint} does not belong to the cluster with the fingerprint {expected}, so nothing was sent: \
         check the address, and whether something intercepts the connection"
    )]
    OtherAuthority {
        /// The server's address.
        endpoint: String,
        /// The expected fingerprint.
        expected: Digest,
    },
}

/// The URI does not identify a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it does not identify a node as paasmaker://<cluster>/node/<number>?roles=<roles>")]
pub struct SubjectError;
