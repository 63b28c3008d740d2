//! Logs in to a MySQL or MariaDB server, with TLS if it has it.

use std::io;

use common::secret::Secret;
use mysql_async::{Conn, DriverError, Error, IoError, OptsBuilder, SslOpts};
use pacemaker_core::records::services::Offer;

use crate::services::tls::{self, TlsFailure, TlsPolicy};
use crate::services::{ServiceRequest, await_greeting};

pub(super) fn login_options(offer: &Offer, user: &str, password: &Secret) -> OptsBuilder {
    OptsBuilder::default()
        .ip_or_hostname(offer.hostname.clone())
        .tcp_port(offer.port)
        .user(Some(user.to_owned()))
        .pass(Some(password.reveal().to_owned()))
        // The server's Unix socket may be on another machine.
        .prefer_socket(false)
}

/// The outer error means that the server does not answer, or that TLS is required and does not work.
pub(super) async fn log_in(request: &ServiceRequest, options: OptsBuilder) -> io::Result<Result<Conn, Error>> {
    let attempt = move |policy: TlsPolicy| {
        let encryption = (policy != TlsPolicy::Off).then(|| SslOpts::default().with_danger_accept_invalid_certs(true));
        Conn::new(options.clone().ssl_opts(encryption))
    };
    await_greeting(request.offer()?, tls::log_in(request.tls_policy(), attempt, tls_failure)).await?
}

fn tls_failure(error: &Error) -> Option<TlsFailure> {
    match error {
        Error::Driver(DriverError::NoClientSslFlagFromServer) => Some(TlsFailure::Absent),
        Error::Io(IoError::Tls(_)) => Some(TlsFailure::Unusable),
        // A handshake fails with these kinds, for example if the server has only TLS 1.1.
        Error::Io(IoError::Io(error)) => {
            let kinds = [io::ErrorKind::InvalidData, io::ErrorKind::UnexpectedEof, io::ErrorKind::ConnectionReset];
            kinds.contains(&error.kind()).then_some(TlsFailure::Unusable)
        }
        _ => None,
    }
}
