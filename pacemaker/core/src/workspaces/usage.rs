//! The resources that each application has used in each month. The leader adds the usage once per hour.

use std::collections::BTreeMap;

use common::api::usage::{ApplicationUsage, Consumption};
use common::id::ApplicationId;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::records::usage::UsageRecord;
use crate::state::State;
use crate::transition::Transition;

/// The period of one command. It never spans two months.
pub const HOUR: Span = Span::seconds(3600);

/// A year, and the current month.
const MONTHS_KEPT: usize = 13;

/// The usage of applications in some period.
pub type Amounts = BTreeMap<ApplicationId, Consumption>;

/// The month of a time in UTC, as in `2026-11`.
pub fn month_of(time: Timestamp) -> String {
    time.to_string().chars().take("2026-11".len()).collect()
}

/// Adds the usage in one hour, unless that hour has already been added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordUsage {
    /// The start of the hour.
    pub from: Timestamp,
    /// The usage.
    pub amounts: Amounts,
}

impl LogCommand for RecordUsage {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if Some(self.from) < change.state.usage.until {
            return Ok(Outcome::Done);
        }

        let month = month_of(self.from);
        let records = month_with(change.state, &month, &self.amounts);
        let usage = &mut change.state.usage;
        usage.until = Some(self.from.after(HOUR));
        usage.months.insert(month, records);
        while usage.months.len() > MONTHS_KEPT {
            usage.months.pop_first();
        }

        Ok(Outcome::Done)
    }
}

/// The records of a month with `amounts` added. A managed server counts for its application.
pub fn month_with(state: &State, month: &str, amounts: &Amounts) -> BTreeMap<ApplicationId, UsageRecord> {
    let mut records = state.usage.months.get(month).cloned().unwrap_or_default();
    for (id, amount) in amounts {
        let id = state.owner_or_self(*id);
        if let Some(application) = state.applications.get(&id)
            && let Some((name, stub)) = state.application_name(id)
        {
            let usage = ApplicationUsage { workspace: stub.clone(), name: name.clone(), used: Consumption::default() };
            let record = records.entry(id).or_insert(UsageRecord { workspace: application.workspace, usage });
            record.usage.used.add(*amount);
        }
    }
    records
}
