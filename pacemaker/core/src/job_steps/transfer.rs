//! Advances the transfers of data that `definition::transfer` begins. This runs at the end of every command.

use common::api::backups::BackupReason;
use common::api::definitions::Stopped;
use common::id::{ApplicationId, ServiceName};
use common::job::{JobFailure, StepName};

use crate::data::backups::{BackupTask, OrderBackup, order_unlisted, pending_orders, running_server};
use crate::data::restores::switching;
use crate::data::results;
use crate::data::settle::settle_data_jobs;
use crate::definition::deleted::forget_deleted;
use crate::definition::transfer::{self, check_transfer};
use crate::definition::{invalid, previews, schedules, stopping};
use crate::job_steps::settle;
use crate::jobs::lifecycle::end_and_undo;
use crate::log_command::LogCommand as _;
use crate::lookups::preview_data;
use crate::lookups::{backups, service_kinds};
use crate::records::applications::Application;
use crate::records::definitions::{DataSource, DataTransfer, TransferStage};
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Rejection, RejectionCode, stale, wait_until};
use crate::records::services::ServiceReference;
use crate::routes::claims::release_claims;
use crate::routes::domains::make_primary;
use crate::state::State;
use crate::transition::Transition;

/// Advances all transfers as far as the state allows.
pub(crate) fn advance_transfers(change: &mut Transition<'_>) {
    for (id, mut transfer) in change.state.transfers.clone() {
        let step = change.state.jobs.get(&transfer.job).and_then(JobRecord::step);
        let is_built = step.is_some() && !transfer::awaits_build(change.state, transfer.job);
        if transfer.stage == TransferStage::Building && is_built {
            transfer.stage = TransferStage::Deploying;
            change.state.transfers.insert(id, transfer.clone());
            stopping::set_stopped(change, id, Some(Stopped::Background));
        }

        let result = match step {
            Some(StepName::Restore) => {
                copy_data(change, id, &mut transfer).and_then(|()| complete_transfer(change, id, &transfer))
            }
            Some(_) => continue,
            None => Err(stale("the job has ended")),
        };

        match result {
            Ok(()) => {}
            Err(rejection) if rejection.code == RejectionCode::Busy => {
                change.state.transfers.insert(id, transfer);
                continue;
            }
            Err(rejection) => fail_transfer(change, id, &transfer, rejection.message),
        }

        change.state.transfers.remove(&id);
        for changed in transfer.source.application().into_iter().chain([id]) {
            switching::end_resuming(change, changed);
        }
        settle(change, id);
    }
}

/// Copies one service after another. Fails as busy until all are copied, and the application has resumed.
fn copy_data(change: &mut Transition<'_>, id: ApplicationId, transfer: &mut DataTransfer) -> Result<(), Rejection> {
    let from = transfer.source.application().unwrap_or(id);
    let is_published = matches!(transfer.source, DataSource::Published(_));
    let reason = if from == id { BackupReason::Deletion } else { BackupReason::Clone };

    if transfer.stage == TransferStage::Deploying {
        let source = change.state.find_application(from)?;
        // Visitors must not wait for a shell or a backup.
        let is_source_idle = source.busy_with().is_none() && source.is_at_rest();
        wait_until(!is_published || is_source_idle)?;

        transfer.services = services_to_copy(change.state, change.state.find_application(id)?, source, transfer.source);
        transfer.services.retain(|name| from != id || transfer::backup_for(change.state, id, name, reason).is_some());
        transfer.stage = TransferStage::Waiting;
        transfer.source_before = source.stopped;
        if is_published && !transfer.services.is_empty() {
            stopping::set_stopped(change, from, Some(Stopped::Publishing));
        }
        if transfer.source == DataSource::FinalBackups {
            schedules::restore_suspensions(change, id);
        }
    }

    while let Some(service) = transfer.services.last().cloned() {
        transfer.stage = match transfer.stage {
            TransferStage::Waiting if from != id => {
                let source = change.state.find_application(from)?;
                let is_source_ready = !is_published || transfer::is_quiet(change.state, source);
                wait_until(source.orders().next().is_none() && is_source_ready)?;

                // The backup of a publication is the way back to the original's data.
                let origin = ServiceReference { application: from, service: service.clone() };
                let takes_files = matches!(transfer.source, DataSource::Previewed(_) | DataSource::Template(_));
                // The data of a template never changes, so one backup serves all its previews.
                let has_backup = matches!(transfer.source, DataSource::Template(_))
                    && transfer::backup_for(change.state, from, &service, reason).is_some();
                if takes_files && let Some(server) = running_server(change, &origin)? {
                    order_unlisted(change, &ServiceReference { application: id, service }, server)?;
                    transfer.on_failure = transfer.on_failure.or(Some(Stopped::Background));
                    TransferStage::Restoring
                } else {
                    if !has_backup {
                        OrderBackup::new(from, service, BackupTask::MakeFor(reason)).apply(change)?;
                    }
                    TransferStage::BackingUp
                }
            }
            TransferStage::Building | TransferStage::Deploying | TransferStage::Waiting | TransferStage::BackingUp => {
                if from != id {
                    transfer::check_order_ended(change.state, from, &service)?;
                }
                let backup = transfer::backup_for(change.state, from, &service, reason)
                    .ok_or_else(|| invalid(format!("the backup of `{service}` is gone")))?;
                let belongs_to = (from != id).then(|| ServiceReference { application: from, service: service.clone() });
                OrderBackup { application: id, service, task: BackupTask::Restore(Some(backup)), belongs_to }
                    .apply(change)?;
                // From now on, a failure may leave the application with part of the new data.
                transfer.on_failure = transfer.on_failure.or(Some(Stopped::Background));
                TransferStage::Restoring
            }
            TransferStage::Restoring => {
                transfer::check_order_ended(change.state, id, &service)?;
                transfer.services.pop();
                TransferStage::Waiting
            }
        };
    }

    wait_until(!service_kinds::is_resuming(change.state, change.state.find_application(id)?))
}

fn services_to_copy(state: &State, target: &Application, source: &Application, kind: DataSource) -> Vec<ServiceName> {
    match kind {
        DataSource::Previewed(_) if target.is_air_gapped => {
            preview_data::scrubbed_services(state, source, &source.previews.options.files)
        }
        DataSource::Scrubbed(_) | DataSource::Template(_) => {
            let mut services = preview_data::cloned_services(state, source);
            services.retain(|name| target.current_services().any(|service| service.name == *name));
            services
        }
        DataSource::Published(_) | DataSource::Previewed(_) | DataSource::FinalBackups => {
            backups::copied_services(state, source)
        }
    }
}

/// Ends a transfer whose data has been copied. A preview must still be scrubbed.
fn complete_transfer(change: &mut Transition<'_>, id: ApplicationId, transfer: &DataTransfer) -> Result<(), Rejection> {
    match transfer.source {
        DataSource::Published(original) => {
            check_transfer(change.state, change.state.find_application(id)?, transfer.source)?;
            move_domains(change, original, id);
            stopping::set_stopped(change, original, transfer.source_before.or(Some(Stopped::Background)));
        }
        DataSource::Previewed(original) => return previews::begin_scrubbing(change, transfer.job, original),
        DataSource::Scrubbed(_) | DataSource::Template(_) => {}
        DataSource::FinalBackups => {
            schedules::restore_backup_schedules(change, id);
            forget_deleted(change, id);
        }
    }

    stopping::set_stopped(change, id, transfer.on_success);
    Ok(())
}

/// Moves the domains in one entry of the log, so that they always lead somewhere.
fn move_domains(change: &mut Transition<'_>, from: ApplicationId, to: ApplicationId) {
    let Some(original) = change.application(from) else {
        return;
    };
    let mut domains = std::mem::take(&mut original.domains);
    let mut redirects = std::mem::take(&mut original.rules.redirects);
    let mut primary = std::mem::take(&mut original.rules.primary_domains);
    release_claims(change, from);

    // The manifest of a kept release may claim a name too.
    let still_claimed: Vec<_> =
        domains.extract_if(.., |name, _| change.state.claims.contains_key(name.as_str())).collect();
    if let Some(original) = change.application(from) {
        original.domains.extend(still_claimed);
        original.rules.redirects.extend(redirects.extract_if(.., |name, _| !domains.contains_key(name)));
        original.rules.primary_domains.extend(primary.extract_if(.., |name| !domains.contains_key(name)));
    }

    change.state.claims.extend(domains.keys().map(|name| (name.to_string(), to)));
    if let Some(target) = change.application(to) {
        target.domains.extend(domains);
        target.rules.redirects.extend(redirects);
        for name in &primary {
            make_primary(target, name);
        }
    }
}

fn fail_transfer(change: &mut Transition<'_>, id: ApplicationId, transfer: &DataTransfer, message: String) {
    if change.state.job(transfer.job).is_some_and(|job| !job.state.is_final()) {
        let failure = JobFailure::new(StepName::Restore, "service_failed", message);
        end_and_undo(change, transfer.job, Some(failure));
    }

    let restoring = if transfer.stage == TransferStage::Restoring { transfer.services.last() } else { None };
    let due = pending_orders(change.state)
        .into_iter()
        .find(|due| due.application == id && Some(&due.service) == restoring && !due.order.is_switching());
    if let Some(due) = due {
        results::cancel_order(change, &due, "its deployment was aborted");
        settle_data_jobs(change);
    }

    stopping::set_stopped(change, id, transfer.on_failure);
    if let DataSource::Published(original) = transfer.source
        && !matches!(transfer.stage, TransferStage::Building | TransferStage::Deploying)
    {
        stopping::set_stopped(change, original, transfer.source_before);
    }
}
