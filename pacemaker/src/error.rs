//! Why a pacemaker did not start, or stopped.

use std::io;
use std::path::PathBuf;

use pacemaker_core::command::Rejection;
use pacemaker_raft::identity::IdentityError;
use pacemaker_raft::{OpenError, ProposeError};

use crate::config::ConfigError;

/// Why a pacemaker did not start, or stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration is wrong.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The data directory cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Raft did not start.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A directory for packages or logs could not be used.
    #[error("could not use {}", path.display())]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The thread for the replicated log did not start.
    #[error("could not start the thread of the replicated log")]
    Thread(#[source] io::Error),
    /// The new cluster was refused.
    #[error("could not create the cluster")]
    Initialize(#[source] Rejection),
    /// Raft has failed for good; the process must end.
    #[error("the replicated log failed; the process must be restarted")]
    Failed(#[source] ProposeError),
    /// A task of the role panicked or was dropped.
    #[error("a task of the pacemaker failed")]
    Task(#[source] tokio::task::JoinError),
    /// The listener failed.
    #[error("could not serve the API")]
    Serve(#[source] io::Error),
}
