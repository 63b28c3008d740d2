//! Backups before the release commands of new code, so that a migration can be undone. The application keeps running.
//!
//! ```text
//! the job waits ─► Order ─► the backups are made ─► Continue ─► the release commands run
//!       └─ no backup is needed ──────────────────────┘   or Fail
//! ```
//! The job waits whichever command has begun it (`lookups::migrations::awaits_backup`). The leader decides on each step
//! (`pacemaker_views::data::backups::releases`). If the job then finds files to keep, it waits once more, for their
//! backup.

use common::api::backups::BackupReason;
use common::id::{JobId, ServiceName};
use common::job::{JobFailure, JobState, StepName};
use common::manifest::service::{ExportedData, exported_data};
use common::plan::PlanItem;
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::backups_mut;
use crate::data::backups::{nightly, submit_order};
use crate::jobs::lifecycle::{end_and_undo, touch_job};
use crate::jobs::story;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{backups, copies, data_owners, migrations, service_kinds};
use crate::records::applications::{Application, Version};
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::instances::Instance;
use crate::records::jobs::{JobRecord, ReleaseBackup};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::services::ServiceReference;
use crate::state::State;
use crate::transition::Transition;

/// Advances a job that waits for the backups before its release commands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepReleaseBackup {
    /// The job.
    pub job: JobId,
    /// The leader's decision.
    pub step: ReleaseBackupStep,
    /// The backups that were made or skipped, for the job's findings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<PlanItem>,
}

/// The steps of the backups before release commands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseBackupStep {
    /// Back up these services.
    Order(Vec<ServiceReference>),
    /// Let the release commands run.
    Continue,
    /// Fail the job with this message.
    Fail(String),
}

impl LogCommand for StepReleaseBackup {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::ReleaseBackups)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let record = waiting_job(state, self.job).ok_or_else(|| stale("the job has already continued"))?;
        let is_ordered = matches!(record.backup, Some(ReleaseBackup::Ordered { .. }));
        let was_declined = record.backup == Some(ReleaseBackup::Declined);

        match &self.step {
            ReleaseBackupStep::Order(services) => {
                if is_ordered || !services.iter().all(|service| is_ready(state, service)) {
                    return Err(stale("the backups cannot be ordered now"));
                }
                let failing_since = first_failed_attempt(state, record);
                order_backups(change, services, failing_since);
                let ordered = ReleaseBackup::Ordered { at: change.now(), services: services.clone() };
                set_progress(change, self.job, ordered);
            }
            ReleaseBackupStep::Continue => set_progress(change, self.job, ReleaseBackup::Ended { was_declined }),
            ReleaseBackupStep::Fail(message) => {
                let failure = JobFailure::new(StepName::Release, "backup_failed", message.clone());
                end_and_undo(change, self.job, Some(failure));
            }
        }

        if !self.findings.is_empty() {
            story::add_findings(change, self.job, &self.findings);
        }
        touch_job(change, self.job);
        Ok(Outcome::Done)
    }
}

/// The record of a job, while it waits for the backups before its release commands.
pub fn waiting_job(state: &State, job: JobId) -> Option<&JobRecord> {
    let record = state.jobs.get(&job)?;
    let application = state.applications.get(&record.job.application)?;
    (application.job == Some(job) && migrations::awaits_backup(state, application)).then_some(record)
}

/// Makes a job that has just found files wait for their backup. The caller must then begin their carry-over. Returns
/// false if the job needs or wants no backup, or if no instance runs that could carry the files over.
pub(crate) fn await_found_files(change: &mut Transition<'_>, job: JobId) -> bool {
    let state = &*change.state;
    let Some(record) = state.jobs.get(&job) else { return false };
    let was_declined =
        matches!(record.backup, Some(ReleaseBackup::Declined | ReleaseBackup::Ended { was_declined: true }));
    let target = record.target();
    let Some(application) = state.applications.get(&target.application) else { return false };
    let has_process =
        application.current_version().is_some_and(|current| state.instances_of(current).any(Instance::wants_process));
    if was_declined || !has_process || !migrations::needs_backup(state, application) {
        return false;
    }

    if let Some(application) = change.application(target.application) {
        application.exclusive_owner = application.current;
    }
    set_progress(change, job, ReleaseBackup::CarryingOver);
    true
}

/// The services with data that the release commands of `next` can change. For an attached service, that is its origin.
pub fn services_at_risk(state: &State, application: &Application, next: &Version) -> Vec<ServiceReference> {
    next.spec
        .services
        .iter()
        .map(|service| migrations::origin_of(application, &service.name))
        .filter(|origin| {
            let Some(owner) = state.applications.get(&origin.application) else { return false };
            backups::can_back_up(state, owner.id, &origin.service)
                && !is_new(owner, &origin.service)
                && !is_cache(state, owner, &origin.service)
        })
        .collect()
}

/// True if a backup of the service can be ordered now, because no other work on its data is in progress.
pub fn is_ready(state: &State, origin: &ServiceReference) -> bool {
    let Some(owner) = state.applications.get(&origin.application) else { return false };
    let is_busy = copies::backups_of(state, owner.id, &origin.service).is_some_and(|backups| backups.wanted.is_some());

    !is_busy
        && backups::can_back_up(state, owner.id, &origin.service)
        && !data_owners::is_moving(state, owner, &origin.service)
}

/// True for a service that is still empty: no release that was ever current has used it, and it has no backups.
fn is_new(owner: &Application, service: &ServiceName) -> bool {
    let was_used = owner.versions.values().any(|version| {
        let was_current = !version.is_untried || owner.current == Some(version.number);
        was_current && version.spec.services.iter().any(|spec| spec.name == *service)
    });
    !was_used && owner.backups.get(service).is_none_or(|backups| backups.kept.is_empty())
}

fn is_cache(state: &State, owner: &Application, service: &ServiceName) -> bool {
    let is_redis = service_kinds::kind_by_name(state, owner, service)
        .is_some_and(|kind| exported_data(kind.as_str()) == ExportedData::All);
    is_redis && nightly::is_cache(state, owner, service)
}

/// When the first of the failed attempts began that directly precede this job. A job may order backups twice, so the
/// time of its last order would miss the earlier ones.
fn first_failed_attempt(state: &State, record: &JobRecord) -> Option<Timestamp> {
    state
        .jobs
        .values()
        .rev()
        .filter(|earlier| earlier.job.application == record.job.application)
        .filter(|earlier| matches!(earlier.backup, Some(ReleaseBackup::Ended { .. })))
        .take_while(|earlier| earlier.job.state != JobState::Succeeded)
        .map(|earlier| earlier.job.created)
        .min()
}

fn order_backups(change: &mut Transition<'_>, services: &[ServiceReference], failing_since: Option<Timestamp>) {
    for ServiceReference { application, service } in services {
        // The backups of further attempts have the data that the first attempt may have damaged.
        if let Some(since) = failing_since
            && let Some(backups) = backups_mut(change, *application, service)
            && let Some(number) = backups.release_backup_since(since).map(|backup| backup.number)
        {
            backups.before_failed_release = Some(number);
        }

        let order = BackupOrder::new(OrderKind::BackUp(Some(BackupReason::Release)));
        submit_order(change, *application, service, order);
    }
}

fn set_progress(change: &mut Transition<'_>, job: JobId, progress: ReleaseBackup) {
    if let Some(record) = change.job(job) {
        record.backup = Some(progress);
    }
}
