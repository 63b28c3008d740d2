//! Safe updates: deployments that back up the data first, and return to it if they fail.
//!
//! ```text
//! Preparing ─► Waiting ─► Stopping ─► BackingUp ─► Migrating ─► Starting ─► the release is current
//!                                                      └────────────┴─ the job fails ─► Reverting ─► Restoring
//! ```
//! Until the new release is current, it gets no requests, and neither its crons nor its workers run. So going back
//! loses nothing but its migrations. An update advances at the end of every command, and needs no particular leader.

use common::api::VersionState;
use common::api::definitions::Stopped;
use common::id::ApplicationId;
use common::job::{JobFailure, StepName};

use crate::crons::versions;
use crate::data::backups::sets::{BackUpSet, RestoreSet};
use crate::definition::{stopping, transfer};
use crate::jobs::lifecycle::end_and_undo;
use crate::limits::VERSIONS_PER_APPLICATION_MAX;
use crate::log_command::LogCommand as _;
use crate::lookups::services;
use crate::records::applications::{Application, VersionGoal};
use crate::records::health::PageCheck;
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Rejection, RejectionCode, wait_until};
use crate::records::updates::{Update, UpdateStage};
use crate::releases::versions::{set_version_goal, set_version_state};
use crate::releases::warm::stop_warm;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Advances the update of an application as far as the state allows.
pub(crate) fn advance_update(change: &mut Transition<'_>, id: ApplicationId) {
    while let Some(update) = change.state.applications.get(&id).and_then(|application| application.update) {
        match next_stage(change, id, update) {
            Ok(next) => set_update(change, id, next),
            Err(rejection) if rejection.code == RejectionCode::Busy => return,
            Err(rejection) => fail_update(change, id, update, &rejection.message),
        }
    }
}

/// Begins the next stage. Fails as busy if the present stage is not done.
fn next_stage(change: &mut Transition<'_>, id: ApplicationId, mut update: Update) -> Result<Option<Update>, Rejection> {
    let state = &*change.state;
    let application = state.find_application(id)?;
    let step = state.jobs.get(&update.job).and_then(JobRecord::step);

    update.stage = match update.stage {
        UpdateStage::Preparing | UpdateStage::Waiting | UpdateStage::Stopping | UpdateStage::BackingUp
            if step.is_none() =>
        {
            return Ok(None);
        }
        UpdateStage::Migrating | UpdateStage::Starting if step.is_none() => {
            return Ok(begin_reverting(change, id, update));
        }
        UpdateStage::Preparing => {
            let has_pages = application.page_check != Some(PageCheck::BeforeSwitch);
            wait_until(step == Some(StepName::BackUp) && has_pages)?;
            UpdateStage::Waiting
        }
        UpdateStage::Waiting => {
            // Visitors must not wait for a shell, a cron or another backup.
            wait_until(application.is_at_rest())?;
            stop_warm(change, id);
            UpdateStage::Stopping
        }
        UpdateStage::Stopping => {
            wait_until(transfer::is_quiet(state, application))?;
            BackUpSet { application: id, is_for_cluster: false }.apply(change)?;
            update.set = change.state.find_application(id)?.last_set.as_ref().map(|set| set.number);
            UpdateStage::BackingUp
        }
        UpdateStage::BackingUp => {
            check_set_ended(state, application)?;
            UpdateStage::Migrating
        }
        UpdateStage::Migrating => {
            wait_until(step >= Some(StepName::Start))?;
            UpdateStage::Starting
        }
        // This stage ends when the release becomes current.
        UpdateStage::Starting => return Err(RejectionCode::Busy.with("")),
        UpdateStage::Reverting => {
            wait_until(transfer::is_quiet(state, application))?;
            RestoreSet { application: id, set: update.set }.apply(change)?;
            UpdateStage::Restoring
        }
        UpdateStage::Restoring => {
            check_set_ended(state, application)?;
            return Ok(None);
        }
    };

    Ok(Some(update))
}

/// Decides whether the data goes back after a failure.
fn begin_reverting(change: &mut Transition<'_>, id: ApplicationId, update: Update) -> Option<Update> {
    let set = update.set?;
    let name = change.state.application_argument(id);
    if let Some(version) = change.version(id, update.version) {
        version.is_released = false;
    }

    if services::borrowers(change.state, id).any(|(_, borrowed)| !borrowed.is_read_only) {
        stopping::set_stopped(change, id, Some(Stopped::All));
        let text = format!(
            "The application stays stopped, because others may have written to its data since the backup: \
             `pm service restore {name} --all={set}` goes back anyway, and `pm start {name}` starts it"
        );
        add_to_failure(change, update, &text);
        return None;
    }

    let text =
        format!("The data goes back to set {set}, from before the update, and the replaced data is kept for a week");
    add_to_failure(change, update, &text);
    Some(Update { stage: UpdateStage::Reverting, ..update })
}

/// Ends an update whose backup or restore has failed.
fn fail_update(change: &mut Transition<'_>, id: ApplicationId, update: Update, reason: &str) {
    if update.stage >= UpdateStage::Reverting {
        // The old release must not run on data that the new release has migrated.
        stopping::set_stopped(change, id, Some(Stopped::All));
        let set = update.set.unwrap_or_default();
        let name = change.state.application_argument(id);
        let text = format!(
            "The restore failed, so the application is stopped: {reason}. \
             Run `pm service restore {name} --all={set}`, then `pm start {name}`"
        );
        add_to_failure(change, update, &text);
    } else {
        let failure = JobFailure::new(
            StepName::BackUp,
            "backup_failed",
            format!("could not back up the data before the update: {reason}"),
        );
        end_and_undo(change, update.job, Some(failure));
    }

    set_update(change, id, None);
}

fn add_to_failure(change: &mut Transition<'_>, update: Update, sentence: &str) {
    if let Some(failure) = change.job(update.job).and_then(|record| record.job.failure.as_mut()) {
        failure.message = format!("{}. {sentence}", failure.message.trim_end_matches('.'));
    }
}

/// Ends an update whose release has become current. The old release stays stopped, because the data has changed.
pub(crate) fn complete_update(change: &mut Transition<'_>, id: ApplicationId) {
    let records_sets = change.state.follows(ReplayRule::UpdateSets);
    let Some(application) = change.application(id).filter(|application| application.update.is_some()) else {
        return;
    };

    if records_sets && let Some(Update { version, set: Some(set), .. }) = application.update {
        application.update_sets.insert(version, set);
        if application.update_sets.len() > VERSIONS_PER_APPLICATION_MAX {
            application.update_sets.pop_first();
        }
    }

    application.watch = None;
    if let Some(from) = application.switch.and_then(|switch| switch.from) {
        set_version_goal(change, id, from, VersionGoal::Registered);
        set_version_state(change, id, from, VersionState::Ready);
    }
    set_update(change, id, None);
}

fn set_update(change: &mut Transition<'_>, id: ApplicationId, update: Option<Update>) {
    if let Some(application) = change.application(id) {
        application.is_resuming |= application.is_updating() && update.is_none();
        application.update = update;
    }
    versions::adopt_crons(change, id);
}

/// Fails as busy while the last set is being made or restored, and afterwards with its failure, if it had one.
fn check_set_ended(state: &State, application: &Application) -> Result<(), Rejection> {
    wait_until(application.orders().all(|order| order.set.is_none()))?;
    for service in application.last_set.iter().flat_map(|set| &set.services) {
        transfer::check_order_ended(state, application.id, service)?;
    }
    Ok(())
}
