//! The errors of requests to a cluster.

use std::error::Error as _;
use std::io;
use std::net::SocketAddr;

use common::api::{Problem, ProblemCode};

/// A failed request.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The client could not be built from its settings.
    #[error("could not set up a connection with {endpoint}")]
    Configuration {
        /// The invalid endpoint or setting.
        endpoint: String,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// No pacemaker could be reached.
    #[error("could not {action}: the pacemaker at {endpoint} did not answer")]
    Unreachable {
        /// The last endpoint that was tried.
        endpoint: String,
        /// The action that the request was meant to perform.
        action: &'static str,
        /// The cause.
        source: reqwest::Error,
    },
    /// The pacemaker refused the request.
    #[error("the pacemaker refused to {action}: {}", .problem.message())]
    Refused {
        /// The action that the request was meant to perform.
        action: &'static str,
        /// The pacemaker's answer.
        problem: Box<Problem>,
    },
    /// The answer was invalid or incomplete.
    #[error("could not {action}: the pacemaker's answer is invalid or incomplete")]
    Answer {
        /// The action that the request was meant to perform.
        action: &'static str,
        /// The cause.
        source: reqwest::Error,
    },
    /// A pacemaker has answered, but the further connection for an upload could not be opened.
    #[error("could not {action}: could not connect to the pacemaker at {address}")]
    Connect {
        /// The pacemaker's address.
        address: SocketAddr,
        /// The action that the request was meant to perform.
        action: &'static str,
        /// The cause.
        source: io::Error,
    },
    /// The stream that was being sent could not be read.
    #[error("could not {action}: could not read the input")]
    Input {
        /// The action that the request was meant to perform.
        action: &'static str,
        /// The cause.
        source: io::Error,
    },
    /// The connection was lost in the middle of a transfer.
    #[error("could not {action}: the transfer broke off")]
    Broken {
        /// The action that the request was meant to perform.
        action: &'static str,
        /// The cause.
        source: io::Error,
    },
    /// A file could not be read for its upload.
    #[error("could not read {path} to upload it")]
    File {
        /// The file.
        path: std::path::PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// An upload was interrupted too often.
    #[error("could not upload package {digest}: the connection broke {attempts} times without progress")]
    UploadStuck {
        /// The package.
        digest: common::digest::Digest,
        /// The number of attempts.
        attempts: u32,
    },
}

impl Error {
    pub(crate) fn broken(action: &'static str, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Broken { action, source: io::Error::other(source) }
    }

    /// The problem document, if the pacemaker refused.
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Refused { problem, .. } => Some(problem),
            Self::Configuration { .. }
            | Self::Unreachable { .. }
            | Self::Answer { .. }
            | Self::Connect { .. }
            | Self::Input { .. }
            | Self::Broken { .. }
            | Self::File { .. }
            | Self::UploadStuck { .. } => None,
        }
    }

    /// True if the cluster says that the node sending the request was removed. This is final: the log assigns node
    /// numbers in order and never again, so a pacemaker that lags behind still knows the node, or does not know it
    /// yet, and answers something else.
    pub fn is_removal(&self) -> bool {
        self.problem().is_some_and(|problem| problem.code == ProblemCode::NodeRemoved)
    }

    /// The HTTP status, if the pacemaker refused.
    pub fn status(&self) -> Option<u16> {
        self.problem().map(|problem| problem.status)
    }

    /// True if a connection was not ready in time, or broke before the answer, as happens on a busy machine.
    pub(crate) fn is_interruption(&self) -> bool {
        let is_late = matches!(self, Self::Unreachable { source, .. } if source.is_connect() && source.is_timeout());
        is_late || self.is_cut_off()
    }

    /// True if the pacemaker closed the connection before its answer.
    pub(crate) fn is_cut_off(&self) -> bool {
        let Self::Unreachable { source, .. } = self else {
            return false;
        };

        std::iter::successors(source.source(), |&cause| cause.source()).any(|cause| {
            let is_closed = cause.downcast_ref().is_some_and(hyper::Error::is_incomplete_message);
            is_closed || cause.downcast_ref().is_some_and(is_broken)
        })
    }

    /// True if no pacemaker answered, so that a retry may help.
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Answer { .. } | Self::Connect { .. } | Self::Broken { .. } => true,
            Self::Refused { problem, .. } => problem.status == 503,
            Self::Configuration { .. } | Self::Input { .. } | Self::File { .. } | Self::UploadStuck { .. } => false,
        }
    }
}

/// True if the other side has closed the connection, also in the middle of a TLS handshake.
fn is_broken(error: &io::Error) -> bool {
    // An error that is wrapped in an IO error is not among its sources.
    let wrapped = error.get_ref().and_then(|inner| inner.downcast_ref());
    let kinds = [io::ErrorKind::ConnectionReset, io::ErrorKind::BrokenPipe, io::ErrorKind::UnexpectedEof];
    kinds.contains(&error.kind()) || wrapped.is_some_and(is_broken)
}
