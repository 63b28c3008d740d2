//! Decides whether a connection to a database server uses TLS. Certificates are not verified, because most are
//! self-signed, or signed by a provider's private authority.

use std::error::Error;
use std::io;

use super::ServiceError;

/// Whether a connection uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TlsPolicy {
    /// Plain text. The tunnels between nodes encrypt the connections to managed servers.
    Off,
    /// TLS if the server has it.
    Preferred,
    /// TLS, or no connection.
    Required,
}

/// The reason why a login failed that may work without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TlsFailure {
    /// The server says that it has no TLS.
    Absent,
    /// The handshake failed, or the server does not admit the account with TLS.
    Unusable,
}

/// Logs in with `attempt`, and again without TLS if the policy allows that. The outer error means that TLS is required
/// and does not work.
pub(super) async fn log_in<T, E: Error + 'static, F: Future<Output = Result<T, E>>>(
    policy: TlsPolicy,
    attempt: impl Fn(TlsPolicy) -> F,
    tls_failure: fn(&E) -> Option<TlsFailure>,
) -> io::Result<Result<T, E>> {
    let error = match attempt(policy).await {
        Ok(connection) => return Ok(Ok(connection)),
        Err(error) => error,
    };
    let Some(failure) = tls_failure(&error) else { return Ok(Err(error)) };

    match policy {
        TlsPolicy::Off => Ok(Err(error)),
        TlsPolicy::Required => Err(required_tls_error(&error)),
        TlsPolicy::Preferred => {
            let result = attempt(TlsPolicy::Off).await;
            if result.is_ok() && failure == TlsFailure::Unusable {
                tracing::warn!(
                    error = &error as &dyn Error,
                    "could not log in to an offered server with TLS: the connection is not encrypted"
                );
            }
            Ok(result)
        }
    }
}

/// The error for a server that no longer has the TLS that its offer requires.
pub(super) fn required_tls_error(cause: &(dyn Error + 'static)) -> io::Error {
    let reason = format!(
        "could not log in with TLS, which the offer requires ({}): enable TLS on the server, or add the offer again \
         with --tls-optional",
        host::error_chain(cause)
    );
    ServiceError::Unreachable(reason).into()
}
