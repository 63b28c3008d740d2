//! Decides which services are backed up before the release commands of a job, and when the job may continue.

use common::api::backups::BackupReason;
use common::api::data_copies::CopyKind;
use common::application::image::VOLUMES;
use common::application::keep;
use common::id::JobId;
use common::manifest::declines_backups;
use common::plan::PlanItem;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::command::StepReleaseBackup;
use pacemaker_core::data::archives::recovery::archive_view;
use pacemaker_core::data::backups::releases::{ReleaseBackupStep, is_ready, services_at_risk, waiting_job};
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::instances::progress::is_type_settled;
use pacemaker_core::job_steps::StepContext;
use pacemaker_core::lookups::{copies, migrations};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::Backup;
use pacemaker_core::records::backups::orders::OrderKind;
use pacemaker_core::records::jobs::ReleaseBackup;
use pacemaker_core::records::services::ServiceReference;

use crate::data::copies::missing_from_bucket;

/// The longest backup that every deployment waits for. With longer waits, users would turn these backups off.
const DURATION_MAX: Span = Span::seconds(60);
/// The age up to which a backup stands in for a new one: last night's backup, with some time for a late start.
const RECENT: Span = Span::seconds(26 * 3_600);

/// The jobs that wait for the backups before their release commands.
pub fn waiting_jobs(state: &State) -> impl Iterator<Item = JobId> {
    state
        .applications()
        .values()
        .filter(|application| migrations::awaits_backup(state, application))
        .filter_map(|application| application.job)
}

/// The next step of a waiting job. None while a backup, or other work on the data, is in progress.
pub fn next_step(state: &State, job: JobId, now: Timestamp) -> Option<StepReleaseBackup> {
    let context = StepContext::of(state, waiting_job(state, job)?)?;
    let (step, findings) = match &context.record.backup {
        None => choose_backups(&context, now)?,
        Some(ReleaseBackup::CarryingOver) => (back_up_found_files(&context)?, Vec::new()),
        Some(ReleaseBackup::Ordered { at, services }) => check_backups(&context, *at, services)?,
        Some(ReleaseBackup::Declined | ReleaseBackup::Ended { .. }) => (ReleaseBackupStep::Continue, Vec::new()),
    };
    Some(StepReleaseBackup { job, step, findings })
}

/// True if an import, release commands or a safe update wait for this backup. A broken bucket must not block them.
pub fn is_awaited_by_change(state: &State, due: &DueOrder) -> bool {
    let is_updating = state.applications().get(&due.application).is_some_and(Application::is_updating);
    let has_occasion = matches!(due.order.kind, OrderKind::BackUp(Some(BackupReason::Import | BackupReason::Release)));
    has_occasion || (is_updating && due.order.set.is_some())
}

fn choose_backups(context: &StepContext<'_>, now: Timestamp) -> Option<(ReleaseBackupStep, Vec<PlanItem>)> {
    let state = context.state;
    let mut services = Vec::new();
    let mut findings = Vec::new();
    for origin in services_at_risk(state, context.application, context.version) {
        let has_archive =
            archive_view(state, origin.application, &origin.service, now).is_ok_and(|archive| archive.reaches_now());
        if has_archive {
            continue;
        }

        match recent_slow_backup(state, &origin, now) {
            Some(backup) => findings.push(PlanItem::notice(format!(
                "did not back up `{}` before the release commands, because that takes more than a minute; backup {} \
                 is {} old",
                origin.service,
                backup.number,
                now.since(backup.data_time()).rounded()
            ))),
            None => services.push(origin),
        }
    }

    if services.is_empty() {
        return Some((ReleaseBackupStep::Continue, findings));
    }
    if declines_backups(&context.version.manifest) {
        return Some((ReleaseBackupStep::Continue, Vec::new()));
    }

    let are_ready = services.iter().all(|origin| is_ready(state, origin));
    are_ready.then_some((ReleaseBackupStep::Order(services), findings))
}

/// Orders the backup of the kept paths once the found files are in them. No earlier backup has these files.
fn back_up_found_files(context: &StepContext<'_>) -> Option<ReleaseBackupStep> {
    let mut stores = services_at_risk(context.state, context.application, context.version);
    stores.retain(|origin| {
        origin.application == context.application.id && [keep::SERVICE, VOLUMES].contains(&origin.service.as_str())
    });
    if stores.is_empty() || declines_backups(&context.version.manifest) {
        return Some(ReleaseBackupStep::Continue);
    }

    // Files reach a kept path when an instance starts, even if its process then fails.
    let application = context.application;
    let current = application.current_version()?;
    let has_restarted = application.carry_over.stopping.is_empty()
        && current.types().all(|spec| is_type_settled(context.state, application, current, spec));

    let are_ready = has_restarted && stores.iter().all(|origin| is_ready(context.state, origin));
    are_ready.then_some(ReleaseBackupStep::Order(stores))
}

/// The last usable backup of a service, if it is recent, and took too long to make another one now.
fn recent_slow_backup<'a>(state: &'a State, origin: &ServiceReference, now: Timestamp) -> Option<&'a Backup> {
    let owner = state.applications().get(&origin.application)?;
    let backups = owner.backups.get(&origin.service)?;
    let newest = copies::copies_of(state, owner, &origin.service)
        .into_iter()
        .find(|copy| copy.kind == CopyKind::Backup && copy.is_proven != Some(false))?;
    let backup = backups.kept.iter().find(|backup| Some(backup.number) == newest.backup)?;

    let began = backup.data_time();
    let is_slow = backup.at.since(began) > DURATION_MAX;
    let is_of_live_data = Some(began) >= backups.replaced_at.max(backups.emptied_at);
    (is_slow && is_of_live_data && now.since(began) <= RECENT).then_some(backup)
}

fn check_backups(
    context: &StepContext<'_>,
    ordered_at: Timestamp,
    services: &[ServiceReference],
) -> Option<(ReleaseBackupStep, Vec<PlanItem>)> {
    let state = context.state;
    let mut findings = Vec::new();
    for ServiceReference { application, service } in services {
        let backups = copies::backups_of(state, *application, service);
        let Some(backup) = backups.and_then(|backups| backups.release_backup_since(ordered_at)) else {
            let order = backups.and_then(|backups| backups.wanted.as_ref());
            if order.is_some_and(|order| order.kind == OrderKind::BackUp(Some(BackupReason::Release))) {
                return None;
            }

            let failure = backups.and_then(|backups| backups.failure.as_ref()).filter(|(at, _)| *at >= ordered_at);
            let reason = failure.map_or("its backup was canceled", |(_, reason)| reason.trim_end_matches('.'));
            let name = state.application_argument(context.application.id);
            let message = format!(
                "could not back up `{service}`, so the release commands did not run: {reason}. To continue without a \
                 backup, run `pm release promote {name} {} --no-backup`",
                context.version.number
            );
            return Some((ReleaseBackupStep::Fail(message), Vec::new()));
        };

        let owner = state.application_argument(*application);
        let number = backup.number;
        findings.push(PlanItem::notice(format!(
            "backed up `{service}` before the release commands: `pm service restore {owner} {service} --backup \
             {number}` brings that data back"
        )));
        if let Some(warning) = missing_from_bucket(state, backup) {
            findings.push(PlanItem::warning(format!("backup {number} of `{service}`: {warning}")));
        }
    }
    Some((ReleaseBackupStep::Continue, findings))
}
