//! Carries an application's suspended crons, and its schedules of backups and proofs, across a deletion.

use common::id::ApplicationId;
use common::protocol::Feature;

use crate::data::backups::plans::backups_mut;
use crate::lookups::copies;
use crate::records::applications::Application;
use crate::records::backups::ProofSchedule;
use crate::records::definitions::Schedules;
use crate::state::State;
use crate::transition::Transition;

/// The schedules to remember for an application that is being deleted.
pub(super) fn schedules_of(state: &State, application: &Application) -> Schedules {
    if !state.supports(Feature::DeletedSchedules) {
        return Schedules::default();
    }

    let suspended = application.crons.iter().filter(|(_, record)| record.suspended);
    let planned = application.backups.iter().filter(|(_, backups)| backups.plan.is_some() || backups.is_off);
    Schedules {
        suspended_crons: suspended.map(|(key, _)| key.clone()).collect(),
        backups: planned.map(|(service, backups)| (service.clone(), backups.plan)).collect(),
        proof_interval: application.proof_schedule.map(|schedule| schedule.every),
    }
}

/// The schedules that an application had when it was deleted.
fn remembered_schedules(state: &State, id: ApplicationId) -> Option<Schedules> {
    let application = state.applications.get(&id)?;
    let deleted = state
        .deleted
        .iter()
        .rfind(|entry| entry.workspace == application.workspace && entry.name.is_same(application.name.as_str()))?;
    Some(deleted.schedules.clone())
}

/// Suspends crons again. This precedes the restore, because a user may start the application after a failed restore.
pub(crate) fn restore_suspensions(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(schedules) = remembered_schedules(change.state, id) else {
        return;
    };

    for key in &schedules.suspended_crons {
        if let Some(record) = change.cron(id, key) {
            record.suspended = true;
        }
    }
}

/// Schedules backups and proofs again. This follows the restore, so that no backup is made of an empty service.
pub(crate) fn restore_backup_schedules(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(schedules) = remembered_schedules(change.state, id) else {
        return;
    };

    for (service, plan) in schedules.backups {
        let state = &*change.state;
        let has_backups = state
            .applications
            .get(&id)
            .is_some_and(|application| copies::check_backed_up(state, application, &service).is_ok());
        if has_backups && let Some(backups) = backups_mut(change, id, &service) {
            backups.plan = plan;
            backups.is_off = plan.is_none();
        }
    }

    let since = change.now();
    if let Some(every) = schedules.proof_interval
        && let Some(application) = change.application(id)
    {
        application.proof_schedule = Some(ProofSchedule { every, since });
    }
}
