//! The records of what applications have used.

use std::collections::BTreeMap;

use common::api::usage::ApplicationUsage;
use common::id::{ApplicationId, WorkspaceId};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The usage of the last months.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageLedger {
    /// The end of the last recorded hour.
    pub until: Option<Timestamp>,
    /// The records by month, as in `2026-11`. They outlive their applications.
    pub months: BTreeMap<String, BTreeMap<ApplicationId, UsageRecord>>,
}

impl UsageLedger {
    pub(crate) const fn is_empty(&self) -> bool {
        self.until.is_none()
    }
}

/// The usage of an application in a month.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRecord {
    /// The application's workspace, whose stub another workspace may get later.
    pub workspace: WorkspaceId,
    /// The application's names, and the resources that it has used.
    pub usage: ApplicationUsage,
}
