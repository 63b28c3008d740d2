//! The audit log.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json};
use crate::id::{ApplicationId, Generation, WorkspaceStub};
use crate::time::Timestamp;

/// List the changes that users and programs have made, newest first.
pub const LIST: Endpoint<(), ChangeFilter, (), Json<Vec<ChangeView>>> =
    Endpoint::get("/v1/changes", "list the changes", "List the entries of the audit log, newest first")
        .in_any_scope()
        .linearizable();

/// Filters for the audit log.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ChangeFilter {
    /// The ID of an application.
    pub application: Option<ApplicationId>,
    /// The largest number of changes to return.
    pub limit: Option<u64>,
    /// Return only changes before this generation.
    pub before: Option<Generation>,
}

/// An entry of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeView {
    /// The position in the log. Later changes have higher numbers.
    pub id: Generation,
    /// When the change was made.
    pub at: Timestamp,
    /// The user, or the name of the token.
    pub by: String,
    /// The address that the request came from.
    pub address: Option<IpAddr>,
    /// The workspace that was affected.
    pub workspace: Option<WorkspaceStub>,
    /// The application that was affected.
    pub application: Option<String>,
    /// A description of the change, such as "scaled `web` from 2 to 4".
    pub text: String,
}
