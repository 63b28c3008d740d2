//! Points to return to: the whole definition, and for each service a time in its archive or a backup.
//!
//! ```text
//! a request ─► plan_point ─► MakePoint orders backups ─► the request is repeated ─► MakePoint ─► the request
//! ```

use common::api::protection::ReturnPoint;
use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::backups;
use crate::limits::{NAME_MAX_CHARACTERS, PROTECTED_PERIOD, WAITING_REQUESTS_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::copies;
use crate::lookups::definitions::lasting_definition;
use crate::protection::plan::{PointDepth, PointPlan, PointRequest, plan_point, services_without_backups};
use crate::records::backups::POINT_AUTHOR;
use crate::records::backups::orders::BackupOrder;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::protection::{OwnedDefinition, WaitingRequest};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate;
use crate::transition::Transition;

/// Records a point to return to, whatever gaps it has. The proposer has decided that they are acceptable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MakePoint {
    /// The point.
    pub request: PointRequest,
    /// The operation that follows, with its author. None only orders backups, and notes that the request waits.
    pub before: Option<String>,
}

impl LogCommand for MakePoint {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let plan = plan_point(change.state, &self.request, change.now());
        match &self.before {
            Some(before) if plan.is_ready() && plan.is_possible() => {
                self.add_point(change, plan, before)?;
            }
            Some(_) => return Err(stale("the backups have changed in the meantime")),
            None => {
                self.note_waiting(change);
                back_up_for_point(change, self.request.application, &plan.to_back_up);
            }
        }

        Ok(Outcome::Done)
    }
}

impl MakePoint {
    fn note_waiting(&self, change: &mut Transition<'_>) {
        let id = &self.request.id;
        let now = change.now();
        let application = change.application(self.request.application);
        let Some(protection) = application.and_then(|application| application.protection.as_mut()) else {
            return;
        };

        let since = protection.waiting_since(id, now).unwrap_or(now);
        let waiting = &mut protection.waiting;
        waiting.retain(|request| request.id != *id && request.is_alive(now));
        waiting.push(WaitingRequest { id: id.clone(), since, seen: now });
        waiting.drain(..waiting.len().saturating_sub(WAITING_REQUESTS_MAX));
    }

    fn add_point(&self, change: &mut Transition<'_>, plan: PointPlan, before: &str) -> Result<(), Rejection> {
        let state = &*change.state;
        let id = self.request.application;
        let at = change.now();
        let application = state.find_application(id)?;

        let definition = OwnedDefinition::new(lasting_definition(state, application), application.borrowed.clone());
        let uncovered = services_without_backups(state, application);
        let backups = plan
            .services
            .iter()
            .filter_map(|(service, number)| copies::backup(state, id, service, Some((*number)?)).ok());

        let point = ReturnPoint {
            at,
            release: application.current,
            data_at: backups.map(|backup| backup.data_time()).min(),
            services: plan.services,
            lacks: plan.gaps.into_iter().filter_map(|gap| gap.service).collect(),
            has_definition: true,
            is_setting: self.request.depth != PointDepth::Exact,
            before: vec![truncate(before, 2 * NAME_MAX_CHARACTERS)],
            ..ReturnPoint::default()
        };

        let protection = change.application(id).and_then(|application| application.protection.as_mut());
        let protection = protection.ok_or_else(|| stale("the protection has ended"))?;

        let number = protection.next_number();
        if protection.definition_at(number) != Some(&definition) {
            protection.definitions.insert(number, definition);
        }

        if let Some(accepted) = protection.accepted.as_mut()
            && !point.is_setting
        {
            *accepted = uncovered;
        }

        protection.waiting.retain(|request| request.id != self.request.id);
        protection.last = number;
        protection.points.push(ReturnPoint { number, ..point });
        Ok(())
    }
}

pub(super) fn back_up_for_point(change: &mut Transition<'_>, id: ApplicationId, services: &[ServiceName]) {
    change.author = Some(POINT_AUTHOR.to_owned());
    for service in services {
        backups::submit_order(change, id, service, BackupOrder::backup(0));
    }
}

/// Drops the points that are older than a week, with the definitions and packages that only they have.
pub(crate) fn expire_points(change: &mut Transition<'_>, id: ApplicationId) {
    if !change.state.follows(ReplayRule::WholePoints) {
        return;
    }

    let now = change.now();
    let application = change.state.applications.get_mut(&id);
    let Some(protection) = application.and_then(|application| application.protection.as_mut()) else {
        return;
    };

    protection.last = protection.next_number().saturating_sub(1);
    protection.points.retain(|point| now.since(point.at) <= PROTECTED_PERIOD);
    let Some(oldest) = protection.points.first().map(|point| point.number) else {
        protection.definitions.clear();
        return;
    };

    // The oldest point may use the definition that an expired point has stored.
    if let Some((&needed, _)) = protection.definitions.range(..=oldest).next_back() {
        protection.definitions.retain(|number, _| *number >= needed);
    }
}
