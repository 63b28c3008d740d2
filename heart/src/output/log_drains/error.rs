//! The errors of sending a batch to a drain.

use std::io;

use host::error_chain;
use reqwest::StatusCode;

/// Why a batch was not delivered. Viewers see the message but not its source, because developers choose the URL, and
/// the connection comes from inside the cluster's network.
#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    #[error("could not read an instance's log")]
    Read(#[source] io::Error),
    #[error("this node's pm does not support the URL")]
    Url,
    #[error("could not verify the receiver's certificate")]
    Certificate(#[source] io::Error),
    #[error("the connection to the receiver failed")]
    Connection(#[source] io::Error),
    #[error("the receiver responded with {0}")]
    Status(StatusCode),
    /// Sending the same lines again would not help, and would block all later ones.
    #[error("the receiver rejected lines with {0}, so they were dropped")]
    Rejected(StatusCode),
}

impl From<io::Error> for SendError {
    fn from(error: io::Error) -> Self {
        // The error of the TLS library is wrapped in ways that hide its type.
        if error_chain(&error).contains("invalid peer certificate") {
            Self::Certificate(error)
        } else {
            Self::Connection(error)
        }
    }
}
