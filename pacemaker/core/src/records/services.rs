//! Services that applications use, and the offers that they come from.

use std::collections::{BTreeMap, BTreeSet};

use common::application::ServiceSpec;
use common::id::{ApplicationId, ApplicationName, NodeId, PluginName, ServiceName, VersionNumber, WorkspaceStub};
use common::shared_directory::SharedStorage;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::records::settings::Sealed;

/// A server, and the account that creates services there.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The plugin that provides it.
    pub plugin: PluginName,
    /// The hostname of the server.
    pub hostname: String,
    /// The server's port.
    pub port: u16,
    /// The account that creates other accounts.
    pub username: String,
    /// The password for the server.
    pub password: Sealed,
    /// The storage for directories. Such an offer has no server.
    pub storage: Option<SharedStorage>,
    /// The maximum of simultaneous connections of each application.
    pub connections: Option<u32>,
    /// The workspaces whose applications may use it. Empty means all.
    pub workspaces: BTreeSet<WorkspaceStub>,
    /// True if the server had TLS when it was offered. Connections without TLS are then refused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_tls: bool,
}

impl Offer {
    /// True if applications of this workspace may use it.
    pub fn is_for(&self, workspace: &WorkspaceStub) -> bool {
        self.workspaces.is_empty() || self.workspaces.contains(workspace)
    }
}

/// The offers, by the name that manifests write as `plugin`.
pub type Offers = BTreeMap<PluginName, Offer>;

/// A service of an application, which a server is for, or which another application also uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServiceReference {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

/// A service that an application borrows from another application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BorrowedService {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The name of the service in that application.
    pub service: ServiceName,
    /// True if the borrower gets only the read-only account. A manifest cannot change that, because no release has it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_read_only: bool,
}

impl BorrowedService {
    /// The service in the application that owns it.
    pub fn origin(&self) -> ServiceReference {
        ServiceReference { application: self.application, service: self.service.clone() }
    }
}

/// The services that an application borrows from other applications, by its own names for them.
pub type Lenders = BTreeMap<ServiceName, BorrowedService>;

/// The valid password of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// The number of the password.
    pub number: u32,
    /// The first version that uses it.
    pub since: VersionNumber,
    /// Passwords with a lower number than this are revoked.
    pub retired: u32,
}

/// The numbers from which the name and the password of a service's account are derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountIdentity {
    /// The application that the account was first created for.
    pub owner: ApplicationId,
    /// The number of the password.
    pub password: u32,
}

/// The S3 bucket of a deleted application. It stays on its server, without any keys, so that an undelete can use it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RetainedBucket {
    /// The application that its account was first created for.
    pub owner: ApplicationId,
    /// The deleted application's name.
    pub application: ApplicationName,
    /// The service.
    pub service: ServiceSpec,
    /// The end of the week for which it is kept.
    pub expires: Timestamp,
    /// True once the log has ended that week. Only then may the leader delete the objects.
    pub is_expired: bool,
}

/// The source and the target of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The node that has the files.
    pub from: NodeId,
    /// The node that gets the files.
    pub to: NodeId,
    /// True once the files have arrived. The move ends when the application runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_arrived: bool,
    /// The number of the standby's copy on the target, which the files start from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<u64>,
    /// True if the source is down, and that copy is used as it is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_takeover: bool,
}
