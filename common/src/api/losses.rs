//! The events in which services have lost data, such as a takeover by an asynchronous standby.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::services::CopyView;
use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, ServiceName};
use crate::rights::UserRole;
use crate::time::Timestamp;

/// List the losses of an application, oldest first.
pub const LIST_LOSSES: Endpoint<ApplicationId, NoQuery, (), Json<Vec<LossView>>> = Endpoint::get(
    "/v1/applications/{application}/losses",
    "list the application's losses",
    "List the writes that takeovers have lost, and the gaps in archives, oldest first",
)
.linearizable();

/// Confirm that someone has seen the losses of an application. They then leave its problems.
pub const ACCEPT_LOSSES: Endpoint<ApplicationId, NoQuery, Json<LossAcceptance>, ()> = Endpoint::post(
    "/v1/applications/{application}/losses/accept",
    "accept the application's losses",
    "Confirm that the losses were seen, so that they leave the status and their copies can expire",
)
.role(UserRole::Developer);

/// The losses to accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LossAcceptance {
    /// The `at` of the newest loss that was seen. Later losses stay in the status.
    pub until: Timestamp,
}

/// One loss of one service.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LossView {
    /// The service.
    pub service: ServiceName,
    /// The kind of event.
    pub kind: LossKind,
    /// When it happened, or was noticed.
    pub at: Timestamp,
    /// The beginning of the interval that is lost.
    pub since: Timestamp,
    /// The end of that interval; omitted while a gap in an archive still grows.
    pub until: Option<Timestamp>,
    /// The copy of a directory that has the lost writes; omitted until the old machine is back, and for a database.
    pub copy: Option<CopyView>,
    /// True once someone has seen it.
    pub is_accepted: bool,
    /// The loss and the place of the lost writes, in words.
    pub description: String,
}

/// The kind of event that has lost data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LossKind {
    /// An asynchronous standby has taken over without the last writes.
    Takeover,
    /// The archive of a PostgreSQL cannot recover some times. The live data is complete.
    ArchiveGap,
    /// A kind that a newer pacemaker has sent.
    #[serde(other)]
    Other,
}

/// The files in which the copy of a loss differs from the live directory, as the service's client prints them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostFiles {
    /// The files from the lost interval that only the copy has.
    pub missing: Vec<String>,
    /// The files from the lost interval of which the live directory has another version.
    pub changed: Vec<String>,
    /// The older files that only the copy has. The application has probably deleted them since.
    pub older: Vec<String>,
}
