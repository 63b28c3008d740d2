//! Explains failures outside of `pm` in words that help the user.
//!
//! Libraries say what they were doing when something failed. These messages say what the user can do about it.

use std::error::Error;
use std::io::{self, ErrorKind};

use rustls::CertificateError;

/// The cause if the certificate's authority is not trusted.
pub(super) const UNTRUSTED_AUTHORITY_CAUSE: &str =
    "its certificate was not signed by an authority that this machine or your login trusts";

/// The system's reason, without the error number.
pub(super) fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    if error.kind() == ErrorKind::InvalidData && text.contains("UTF-8") {
        return "it is not UTF-8 text".to_owned();
    }
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}

/// Why a connection failed.
pub fn cause_of(error: &(dyn Error + 'static)) -> String {
    let mut causes = Vec::new();
    let mut next = Some(error);
    while let Some(cause) = next {
        causes.push(cause);
        next = cause.source();
    }

    causes
        .iter()
        .rev()
        .find_map(|cause| explain_known(*cause))
        .unwrap_or_else(|| causes.last().map(ToString::to_string).unwrap_or_default())
}

fn explain_known(cause: &(dyn Error + 'static)) -> Option<String> {
    if let Some(error) = cause.downcast_ref::<hyper::Error>() {
        if error.is_incomplete_message() {
            return Some("the server closed the connection before it answered".to_owned());
        }
        return error
            .is_parse()
            .then(|| "the server does not speak plain HTTP: the URL of a cluster begins with https://".to_owned());
    }
    if let Some(error) = cause.downcast_ref::<rustls::Error>() {
        return explain_tls(error);
    }

    let error = cause.downcast_ref::<io::Error>()?;
    // An error that is wrapped in an IO error is not among its sources.
    let mut inner = error.get_ref();
    while let Some(wrapped) = inner {
        if let Some(reason) = wrapped.downcast_ref::<rustls::Error>().and_then(explain_tls) {
            return Some(reason);
        }
        inner = wrapped.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    }

    match error.kind() {
        ErrorKind::ConnectionRefused => Some("nothing listens on that port".to_owned()),
        ErrorKind::TimedOut => Some("the connection timed out".to_owned()),
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
            Some("there is no route to that address".to_owned())
        }
        ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof => {
            Some("the connection was closed immediately".to_owned())
        }
        _ if error.to_string().contains("lookup address") => Some("the hostname could not be resolved".to_owned()),
        _ if error.raw_os_error().is_some() => Some(reason(error)),
        _ => None,
    }
}

fn explain_tls(error: &rustls::Error) -> Option<String> {
    match error {
        rustls::Error::InvalidMessage(_) => {
            Some("the server does not speak TLS: the URL of `pm dev` begins with http://".to_owned())
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => Some("its certificate is for another hostname".to_owned()),
        rustls::Error::InvalidCertificate(_) => Some(UNTRUSTED_AUTHORITY_CAUSE.to_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    use pacemaker_client::Client;

    use super::*;

    async fn request_error(url: String) -> String {
        let client = Client::new(&[url], "token").unwrap();
        cause_of(&client.cluster().await.unwrap_err())
    }

    #[tokio::test]
    async fn connection_failures_are_explained() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            // A TLS server responds to plain HTTP with an alert.
            let read = stream.read(&mut [0; 1024]).unwrap();
            stream.write_all(&[21, 3, 3, 0, 2, 2, 10]).unwrap();
            read
        });

        assert!(request_error(url.clone()).await.contains("begins with https://"));
        assert!(server.join().unwrap() > 0);
        assert_eq!(request_error(url).await, "nothing listens on that port");
    }

    #[tokio::test]
    async fn broken_connection_is_not_blamed_on_https() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                assert!(stream.unwrap().read(&mut [0; 1024]).unwrap() > 0);
            }
        });

        let cause = request_error(url).await;

        assert_eq!(cause, "the server closed the connection before it answered");
    }

    #[test]
    fn tls_failures_are_explained() {
        let wrapped = |error: rustls::Error| io::Error::new(ErrorKind::InvalidData, error);
        let not_tls = wrapped(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType));
        let untrusted = wrapped(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer));

        let nested = io::Error::other(wrapped(rustls::Error::InvalidCertificate(CertificateError::NotValidForName)));

        assert!(cause_of(&nested).contains("another hostname"));
        assert!(cause_of(&not_tls).contains("begins with http://"));
        assert!(cause_of(&untrusted).contains("authority"));
    }

    #[test]
    fn os_error_is_shown_without_its_number() {
        let refused = io::Error::from_raw_os_error(13);
        assert_eq!(reason(&refused), "Permission denied");
    }
}
