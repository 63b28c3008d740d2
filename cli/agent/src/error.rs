//! Errors of a node: what it was doing, and a reason that programs can distinguish.

use std::io;
use std::path::PathBuf;

use common::id::NodeId;
use common::join_token::JoinTokenError;
use common::node::Role;
use node::tls::TlsError;
use pacemaker::AuthorityError;
use pacemaker_client::JoinError;

use crate::settings::role_name;

/// An error of the node.
#[derive(Debug, thiserror::Error)]
#[error("could not {action}")]
pub struct Error {
    /// What the node was doing: completes "could not …".
    pub action: String,
    /// Why that failed.
    #[source]
    pub reason: Reason,
}

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
pub enum Reason {
    /// The operating system returned an error.
    #[error(transparent)]
    System(#[from] io::Error),
    /// The operating system provides no random numbers.
    #[error(transparent)]
    Random(getrandom::Error),
    /// A file of the platform was changed from outside.
    #[error("it is damaged on line {}", .0.line())]
    Damaged(serde_json::Error),
    /// The directory belongs to something else.
    #[error("it contains files that do not belong to a cluster")]
    ForeignDirectory,
    /// Another process uses the directory.
    #[error("{holder} runs a cluster from {}", path.display())]
    DirectoryInUse {
        /// The process.
        holder: String,
        /// The directory.
        path: PathBuf,
    },
    /// The directory belongs to a `pm dev`.
    #[error("it belongs to a `pm dev`")]
    DirectoryOfDev,
    /// The directory belongs to a node of a cluster.
    #[error("it belongs to a node of a cluster")]
    DirectoryOfNode,
    /// Parts of a `pm dev`'s directory are missing.
    #[error(
        "the data directory belongs to node {saved}, but the cluster calls this node {node}: \
         parts of the directory are missing"
    )]
    OtherNode {
        /// The node's number in the directory.
        saved: NodeId,
        /// The node's number in the cluster.
        node: NodeId,
    },
    /// Another process listens on the port.
    #[error("port {port} is in use by another process")]
    PortInUse {
        /// The port.
        port: u16,
        /// The settings that choose another port.
        settings: &'static [&'static str],
    },
    /// The address does not belong to this machine, or this process may not use it.
    #[error(transparent)]
    Listen(io::Error),
    /// A setting is invalid.
    #[error("`{setting}` {rule}")]
    Setting {
        /// The name of the setting.
        setting: &'static str,
        /// The rule that it breaks, which completes a sentence.
        rule: String,
    },
    /// This machine's address could not be detected.
    #[error("this machine has no network route to other nodes")]
    NoNetwork,
    /// This machine's name could not be resolved.
    #[error(transparent)]
    Lookup(io::Error),
    /// The data directory belongs to no cluster, and there is no join token.
    #[error("the data directory {} belongs to no cluster yet", path.display())]
    NotJoined {
        /// The directory.
        path: PathBuf,
    },
    /// The join token is invalid.
    #[error(transparent)]
    Token(JoinTokenError),
    /// This machine could not join the cluster.
    #[error("asking {}", endpoints.join(", "))]
    Join {
        /// The pacemakers that were asked.
        endpoints: Vec<String>,
        /// The cause.
        source: Box<JoinError>,
    },
    /// The node's identity on disk is damaged.
    #[error(transparent)]
    DamagedIdentity(TlsError),
    /// The node's identity cannot be saved or used.
    #[error(transparent)]
    Identity(TlsError),
    /// The certificate does not allow a role in the settings.
    #[error("its settings contain the role {}, but its certificate allows only {}", role_name(*role), names(granted))]
    RoleNotGranted {
        /// The role in the settings.
        role: Role,
        /// The roles that the certificate allows.
        granted: Vec<Role>,
    },
    /// The cluster's certificate authority on disk is damaged.
    #[error(transparent)]
    Authority(AuthorityError),
    /// A pacemaker lacks the key of the cluster's certificate authority.
    #[error("it contains no ca.key")]
    NoAuthorityKey,
    /// No address of a pacemaker is known.
    #[error("{} contains no address", path.display())]
    NoPacemakers {
        /// The file that should contain the addresses.
        path: PathBuf,
    },
    /// The API refused a request, or did not respond.
    #[error("asking {url}")]
    Api {
        /// The URL of the API.
        url: String,
        /// The cause.
        source: Box<pacemaker_client::Error>,
    },
    /// A role could not start.
    #[error(transparent)]
    Start(Box<dyn std::error::Error + Send + Sync>),
    /// A role stopped while the others were running.
    #[error("{0:#}")]
    Role(anyhow::Error),
    /// A role did not stop cleanly.
    #[error("{0:#}")]
    End(anyhow::Error),
}

impl Error {
    pub(crate) fn new(action: impl Into<String>, reason: impl Into<Reason>) -> Self {
        Self { action: action.into(), reason: reason.into() }
    }

    /// An error for an invalid setting.
    pub(crate) fn setting(setting: &'static str, rule: impl Into<String>) -> Self {
        let rule = rule.into();
        Self::new("use the settings of this node", Reason::Setting { setting, rule })
    }
}

fn names(roles: &[Role]) -> String {
    let names: Vec<&str> = roles.iter().map(|role| role_name(*role)).collect();
    names.join(", ")
}
