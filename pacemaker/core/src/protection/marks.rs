//! The points of protocol version 5, which refer to a release instead of owning a definition.
//!
//! Only old logs have them, so these rules never change.

use std::collections::BTreeMap;

use common::api::protection::ReturnPoint;
use common::id::{ApplicationId, ServiceName};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::limits::{NAME_MAX_CHARACTERS, PROTECTED_PERIOD, RECENT_BACKUP};
use crate::log_command::{AuditMessage, LogCommand};
use crate::protection::plan::{PointPlan, plan_data};
use crate::protection::points::back_up_for_point;
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::text::truncate;
use crate::transition::Transition;

/// Once there are this many points, another one is added only if it has a new backup.
const MARKS_MAX: usize = 200;
/// The maximum number of operations that one point lists.
const OPERATIONS_LISTED: usize = 10;

/// Records a point of protocol version 5, or else orders the backups that it lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkPoint {
    /// The protected application.
    pub application: ApplicationId,
    /// The operation that follows, with its author. None only orders backups.
    pub before: Option<String>,
}

impl LogCommand for MarkPoint {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let now = change.now();
        let plan = plan_mark(change.state, id, now);

        match &self.before {
            Some(before) if plan.gaps.is_empty() && plan.is_ready() => {
                if let Some(application) = change.application(id) {
                    add_mark(application, now, plan.services, before);
                }
            }
            None if plan.gaps.is_empty() && !plan.to_back_up.is_empty() => {
                back_up_for_point(change, id, &plan.to_back_up);
            }
            Some(_) | None => return Err(stale("the backups have changed in the meantime")),
        }

        Ok(Outcome::Done)
    }
}

/// The point that [`MarkPoint`] would make now. If the plan has a gap, the command makes no point.
fn plan_mark(state: &State, id: ApplicationId, now: Timestamp) -> PointPlan {
    let Some(application) = state.applications.get(&id) else {
        return PointPlan::default();
    };

    let mut plan = plan_data(state, application, None, now);
    for gap in &mut plan.gaps {
        gap.service = None;
    }
    plan
}

fn add_mark(application: &mut Application, at: Timestamp, services: BTreeMap<ServiceName, Option<u64>>, before: &str) {
    let Some(protection) = &mut application.protection else {
        return;
    };

    let number = protection.next_number();
    let points = &mut protection.points;
    points.retain(|point| at.since(point.at) <= PROTECTED_PERIOD);

    let before = truncate(before, 2 * NAME_MAX_CHARACTERS);
    let is_full = points.len() >= MARKS_MAX;
    // Without an archive or a new release, another point would restore the same state as the last one.
    let is_redundant = |last: &ReturnPoint| {
        last.release == application.current
            && services.values().all(Option::is_some)
            && at.since(last.at) < RECENT_BACKUP
    };

    match points.last_mut() {
        Some(last) if last.services == services && (is_full || is_redundant(last)) => {
            last.before.push(before);
            last.before.dedup();
            last.before.truncate(OPERATIONS_LISTED);
        }
        Some(_) | None => points.push(ReturnPoint {
            number,
            at,
            release: application.current,
            services,
            before: vec![before],
            ..ReturnPoint::default()
        }),
    }
}
