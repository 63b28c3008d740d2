//! The last step of publishing, of undeleting, and of a preview with data: copying the data of services.
//!
//! ```text
//! the release is current ─► a published original stops ─► each service: backup, restore ─► domains move, both resume
//! ```
//!
//! This module checks and begins a transfer. `job_steps::transfer` advances it at the end of every command, so it
//! needs neither a client nor a particular leader.

use common::api::backups::BackupReason;
use common::api::definitions::Stopped;
use common::id::{ApplicationId, JobId, ServiceName};
use common::job::StepName;
use common::protocol::Feature;

use crate::definition::{invalid, operations, previews, stopping};
use crate::instances::desired::{has_no_process, is_silent};
use crate::jobs::lifecycle::waiting_step;
use crate::lookups::copies;
use crate::lookups::definitions::definition_of;
use crate::lookups::deletions::deleted_with_name;
use crate::records::applications::{Application, Version};
use crate::records::definitions::{DataSource, DataTransfer, TransferStage};
use crate::records::outcome::{Rejection, wait_until};
use crate::routes::domains::check_redirect;
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::policy;

/// Refuses a publication that could not be completed.
pub(crate) fn check_transfer(state: &State, target: &Application, source: DataSource) -> Result<(), Rejection> {
    let DataSource::Published(id) = source else {
        return Ok(());
    };

    let original = state.find_application(id)?;
    original.check_scrubbed()?;
    if id == target.id {
        return Err(invalid("it is already there"));
    }
    let is_published =
        state.transfers.iter().any(|(receiver, transfer)| *receiver != target.id && transfer.source == source);
    if is_published || state.transfers.contains_key(&id) {
        return Err(invalid("the application is already being published"));
    }
    if let Some(trial) = original.rules.trial {
        return Err(invalid(format!("release {} has a weight: promote it, or roll it back", trial.version)));
    }

    let mut merged = target.clone();
    for (name, to) in &original.rules.redirects {
        check_redirect(&merged, name, to)?;
        merged.rules.redirects.insert(name.clone(), to.clone());
    }

    if !original.domains.is_empty() {
        policy::check_domains_allowed(state, target)?;
    }
    Ok(())
}

/// True if no process of an application can write.
pub(crate) fn is_quiet(state: &State, application: &Application) -> bool {
    application.versions.values().all(|version| has_no_writers(state, version))
}

/// True if no process of a release can write.
pub(crate) fn has_no_writers(state: &State, version: &Version) -> bool {
    state.instances_of(version).all(|instance| {
        !instance.wants_process() && (has_no_process(instance.seen.state) || is_silent(state, instance))
    })
}

/// Fails as busy while a service has an order, and afterwards with the order's failure, if it had one.
pub fn check_order_ended(state: &State, id: ApplicationId, service: &ServiceName) -> Result<(), Rejection> {
    let backups = state.find_application(id)?.backups.get(service);
    wait_until(backups.is_none_or(|backups| backups.wanted.is_none()))?;

    match backups.and_then(|backups| backups.ended.as_ref()?.failure.as_ref()) {
        Some(reason) => Err(invalid(format!("could not copy the data of `{service}`: {reason}"))),
        None => Ok(()),
    }
}

/// The newest backup of a service that was made for this reason. Final backups are those of the deleted application
/// that is coming back, and not those of another application with the same name.
pub fn backup_for(state: &State, id: ApplicationId, service: &ServiceName, reason: BackupReason) -> Option<u64> {
    let application = state.applications.get(&id)?;
    let own_backups = if reason == BackupReason::Deletion {
        deleted_with_name(state, application.workspace, &application.name).pop().and_then(|last| last.backups.as_ref())
    } else {
        None
    };

    let matching = copies::backups_of(state, id, service)?
        .kept
        .iter()
        .filter(|backup| backup.occasion == Some(reason))
        .filter(|backup| own_backups.is_none_or(|own| own.contains(&(service.clone(), backup.at))));
    Some(matching.max_by_key(|backup| backup.at)?.number)
}

/// True if a job has yet to finish building its release.
pub(crate) fn awaits_build(state: &State, job: JobId) -> bool {
    let Some(record) = state.jobs.get(&job) else { return false };
    record.job.steps.iter().any(|step| step.name == StepName::Prepare && step.ended.is_none())
}

/// Adds the copy of data to the deployment that has just begun. Workers and crons wait for the data.
pub(super) fn begin_transfer(
    change: &mut Transition<'_>,
    id: ApplicationId,
    source: DataSource,
    stopped_before: Option<Stopped>,
) {
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };
    let Some(job) = application.job else {
        return;
    };

    let stopped_meanwhile = match source {
        DataSource::Published(_) => Stopped::Background,
        DataSource::Previewed(_) => Stopped::Unscrubbed,
        DataSource::Scrubbed(_) | DataSource::Template(_) | DataSource::FinalBackups => Stopped::All,
    };
    let keeps_working = stopped_meanwhile == Stopped::Background
        && stopped_before.is_none()
        && application.current.is_some()
        && change.state.supports(Feature::BuildsWhilePublishing)
        && awaits_build(change.state, job);
    let transfer = DataTransfer {
        job,
        source,
        stage: if keeps_working { TransferStage::Building } else { TransferStage::Deploying },
        services: Vec::new(),
        on_success: application.stopped,
        on_failure: if application.current.is_some() {
            stopped_before
        } else if stopped_meanwhile == Stopped::Background {
            Some(Stopped::All)
        } else if matches!(source, DataSource::Template(_)) {
            // A preview with part of its data takes no branch, and is deleted.
            Some(Stopped::Unscrubbed)
        } else {
            Some(stopped_meanwhile)
        },
        source_before: None,
    };

    if let DataSource::Previewed(original) = source
        && let Some(original) = change.state.applications.get(&original)
    {
        previews::record_followed(change, id, operations::previewed(definition_of(change.state, original)));
    }
    change.state.transfers.insert(id, transfer);
    if !keeps_working {
        stopping::set_stopped(change, id, Some(stopped_meanwhile));
    }

    if let Some(record) = change.job(job) {
        // Migrations are only needed by instances that start before the data is there.
        record.job.steps.retain(|step| step.name != StepName::Release || stopped_meanwhile == Stopped::Background);
        record.job.steps.push(waiting_step(StepName::Restore));
    }
}
