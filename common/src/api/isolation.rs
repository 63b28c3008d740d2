//! The isolation of applications from each other: the setting, its exceptions and its progress.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, ApplicationName, WorkspaceStub};
use crate::isolation::Confinement;

/// Show the isolation of applications.
pub const VIEW: Endpoint<(), NoQuery, (), Json<IsolationView>> =
    Endpoint::get("/v1/cluster/isolation", "read the isolation of applications", "Show the isolation of applications")
        .linearizable();

/// Change the isolation of applications.
pub const CHANGE: Endpoint<(), NoQuery, Json<IsolationChange>, ()> = Endpoint::post(
    "/v1/cluster/isolation",
    "change the isolation of applications",
    "Change the isolation of applications, and restart those that it concerns",
);

/// The isolation of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IsolationView {
    /// True if new processes are isolated.
    pub is_on: bool,
    /// The addresses on the nodes that all applications may reach.
    pub opened: Vec<SocketAddr>,
    /// The applications that run, or have an exemption.
    pub applications: Vec<ApplicationIsolation>,
    /// True while the cluster restarts applications for a change.
    pub is_restarting: bool,
    /// The problems, one sentence each.
    pub problems: Vec<String>,
}

/// The isolation of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApplicationIsolation {
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The application's name.
    pub name: ApplicationName,
    /// The parts from which it is exempt.
    pub exempt: Confinement,
    /// True if turning isolation on would restart it.
    pub restarts_if_on: bool,
    /// True if turning isolation off would restart it.
    pub restarts_if_off: bool,
}

/// A change of the isolation.
// With an internal tag, serde could not read the binary form of an address in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum IsolationChange {
    /// Turns isolation on or off, and restarts the applications that run with the other setting.
    Switch {
        /// The new setting.
        is_on: bool,
    },
    /// Lets all applications reach an address.
    Open {
        /// The address.
        address: SocketAddr,
    },
    /// Closes an address that was opened.
    Close {
        /// The address.
        address: SocketAddr,
    },
    /// Replaces the exemptions of an application, and restarts it if that concerns its instances.
    Exempt {
        /// The application.
        application: ApplicationId,
        /// The parts from which it is exempt; none ends the exemption.
        from: Confinement,
    },
}
