//! The resources that applications have used in a month.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json};
use crate::id::{ApplicationName, WorkspaceStub};

/// Show what each application has used in a month.
pub const USAGE: Endpoint<(), UsageQuery, (), Json<MonthlyUsage>> = Endpoint::get(
    "/v1/usage",
    "read the usage",
    "Show the processor time, memory and disk space that each application has used in a month",
)
.in_any_scope();

/// The month to show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsageQuery {
    /// The month in UTC, as in `2026-11`; the current one if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub month: Option<String>,
}

/// The usage in a month.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MonthlyUsage {
    /// The month in UTC, as in `2026-11`.
    pub month: String,
    /// The applications, including deleted ones, by workspace and name.
    pub applications: Vec<ApplicationUsage>,
}

/// The usage of an application, with that of its managed servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApplicationUsage {
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The application's name.
    pub name: ApplicationName,
    /// The resources.
    pub used: Consumption,
}

/// The resources used over some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Consumption {
    /// Processor time in milliseconds.
    pub cpu_ms: u64,
    /// The sum of each minute's peak memory, in kibibytes.
    pub memory_kib_minutes: u64,
    /// The sum of each minute's disk space, in kibibytes.
    pub disk_kib_minutes: u64,
    /// The number of requests.
    pub requests: u64,
}

impl Consumption {
    /// Adds the consumption of another period or of another part.
    pub fn add(&mut self, other: Self) {
        self.cpu_ms = self.cpu_ms.saturating_add(other.cpu_ms);
        self.memory_kib_minutes = self.memory_kib_minutes.saturating_add(other.memory_kib_minutes);
        self.disk_kib_minutes = self.disk_kib_minutes.saturating_add(other.disk_kib_minutes);
        self.requests = self.requests.saturating_add(other.requests);
    }
}
