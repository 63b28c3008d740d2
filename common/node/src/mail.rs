//! Connections to an SMTP server.

use lettre::transport::smtp::AsyncSmtpTransportBuilder;
use lettre::transport::smtp::client::{Tls, TlsParameters};
use lettre::{AsyncSmtpTransport, Tokio1Executor};
use reqwest::Url;

/// The ports for submission with STARTTLS and with TLS.
const STARTTLS_PORT: u16 = 587;
const TLS_PORT: u16 = 465;

/// Whether a client sends a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MailLogin {
    /// It does, so the connection needs TLS.
    Password,
    /// It does not, so a relay may also work without TLS.
    Anonymous,
}

/// The way to connect to the server of an `smtp://` or `smtps://` URL. None for any other URL.
pub fn transport(url: &Url, login: MailLogin) -> Option<AsyncSmtpTransportBuilder> {
    let host = url.host_str()?.trim_matches(['[', ']']);
    let parameters = TlsParameters::new(host.to_owned()).ok()?;
    let (port, tls) = match url.scheme() {
        "smtps" => (TLS_PORT, Tls::Wrapper(parameters)),
        "smtp" if url.port() == Some(TLS_PORT) => (TLS_PORT, Tls::Wrapper(parameters)),
        "smtp" if login == MailLogin::Password => (STARTTLS_PORT, Tls::Required(parameters)),
        // A relay on this machine usually offers STARTTLS with a certificate that it has signed itself.
        "smtp" if matches!(host, "localhost" | "127.0.0.1" | "::1") => (STARTTLS_PORT, Tls::None),
        "smtp" => (STARTTLS_PORT, Tls::Opportunistic(parameters)),
        _ => return None,
    };

    let transport = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(host);
    Some(transport.port(url.port().unwrap_or(port)).tls(tls))
}
