//! Making and restoring backups of services.
//!
//! ```text
//! OrderBackup ──► wanted ──wanted_backups──► the leader runs a client of the service ──► RecordBackup
//! ```
//! An order stays until its outcome is recorded. If the leader dies before that, the next leader carries it out again.
//! The bytes are packages, which pacemakers keep while they are referenced here. `data::results` records the outcome.
//! Data that a restore replaced is kept next to the live data (`replaced`).
//!
//! A backup becomes due by a schedule (`plans`), at night (`nightly`), before release commands (`releases`) or before
//! a deletion (`final_backups`), and is then tested (`test_restores`).

pub mod adoption;
pub mod buckets;
pub mod cluster;
pub mod final_backups;
pub mod nightly;
pub mod plans;
pub mod proofs;
pub mod releases;
pub mod replaced;
pub mod sets;
pub mod test_restores;
pub mod uploads;

use common::api::backups::BackupReason;
use common::api::services::OrderView;
use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use common::job::JobKind;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::data::jobs::{DueOrder, begin_data_job};
use crate::data::lost::{can_replace_lost_data, check_new_node, place_lost_data};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{copies, data_owners, losses, migrations, previews, service_kinds, takeovers};
use crate::records::applications::Application;
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::backups::{Backup, BackupLocation};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::services::ServiceReference;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Orders a backup, or the restore of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderBackup {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The action.
    pub task: BackupTask,
    /// The service that the backup belongs to, if that is another service.
    #[serde(rename = "of", default, skip_serializing_if = "Option::is_none")]
    pub belongs_to: Option<ServiceReference>,
}

impl OrderBackup {
    /// An order that involves no other service.
    pub const fn new(application: ApplicationId, service: ServiceName, task: BackupTask) -> Self {
        Self { application, service, task, belongs_to: None }
    }

    /// The backup that a restore reads: a backup of the other service if the order names one, else the service's own
    /// backup with this number, or else its default source.
    fn backup_to_restore(&self, state: &State, owner: &Application, number: Option<u64>) -> Result<Backup, Rejection> {
        let service = &self.service;
        match (&self.belongs_to, number) {
            (Some(other), _) => backup_of_other(state, owner, service, other, number),
            (None, Some(_)) => copies::backup(state, self.application, service, number),
            (None, None) => copies::default_source(state, owner, service),
        }
    }
}

/// The actions on the data of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupTask {
    /// Make a backup.
    Make,
    /// Make a backup that is kept for a week.
    MakeFor(BackupReason),
    /// Replace the service's data with this backup, or with the latest if none is given.
    Restore(Option<u64>),
    /// Move the tables of an import into the live data. They were loaded next to it under this number.
    Import(u64),
}

impl LogCommand for OrderBackup {
    fn needs(&self) -> Option<Feature> {
        (self.task == BackupTask::MakeFor(BackupReason::Release)).then_some(Feature::ReleaseBackups)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let has_results = state.supports(Feature::History);
        let text = match self.task {
            BackupTask::Make | BackupTask::MakeFor(_) if has_results => {
                format!("ordered a backup of `{}`", self.service)
            }
            BackupTask::Restore(_) if has_results => format!("ordered a restore of `{}`", self.service),
            BackupTask::Make | BackupTask::MakeFor(_) => format!("backed up `{}`", self.service),
            BackupTask::Restore(_) => format!("restored a backup of `{}`", self.service),
            // The import was already added to the audit log when it began.
            BackupTask::Import(_) => return None,
        };
        Some(AuditMessage::application(self.application, text))
    }

    /// Repeating the request while the same action is running changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Self { application, service, task, belongs_to } = self;
        let state = &*change.state;
        let owner = state.find_application(*application)?;

        // A managed server itself is not backed up. But it keeps the files from before a takeover, which can be
        // restored by their number.
        let restores_server_files =
            owner.serves.is_some() && belongs_to.is_none() && matches!(task, BackupTask::Restore(Some(_)));
        if !restores_server_files {
            copies::check_backed_up(state, owner, service)?;
        }
        data_owners::check_not_moving(state, owner, service)?;
        if matches!(task, BackupTask::Make | BackupTask::MakeFor(_)) {
            previews::check_data_may_leave(state, owner)?;
        }

        let order = match *task {
            BackupTask::Make => BackupOrder::backup(0),
            BackupTask::MakeFor(occasion) => BackupOrder::new(OrderKind::BackUp(Some(occasion))),
            BackupTask::Restore(number) => BackupOrder::restore(self.backup_to_restore(state, owner, number)?),
            BackupTask::Import(number) => BackupOrder::new(OrderKind::Import(number)),
        };

        submit_if_possible(change, *application, service, order)?;
        Ok(Outcome::Done)
    }
}

/// Orders a restore from an archive or a server, with the checks of any other restore.
pub(crate) fn order_unlisted(
    change: &mut Transition<'_>,
    target: &ServiceReference,
    source: Backup,
) -> Result<(), Rejection> {
    let state = &*change.state;
    let owner = state.find_application(target.application)?;
    copies::check_backed_up(state, owner, &target.service)?;
    data_owners::check_not_moving(state, owner, &target.service)?;
    if let BackupLocation::ArchiveOf(origin) | BackupLocation::ServerOf(origin) = &source.place {
        check_same_kind(state, owner, &target.service, origin)?;
    }

    submit_if_possible(change, target.application, &target.service, BackupOrder::restore(source))
}

/// The source of a restore that copies a running PostgreSQL. None for other services, which are backed up first.
pub(crate) fn running_server(change: &Transition<'_>, origin: &ServiceReference) -> Result<Option<Backup>, Rejection> {
    let state = &*change.state;
    let service = &origin.service;
    if !service_kinds::is_copied_as_files(state, origin.application, service) {
        return Ok(None);
    }

    let owner = state.find_application(origin.application)?;
    data_owners::check_not_moving(state, owner, service)?;
    previews::check_data_may_leave(state, owner)?;
    losses::check_not_lost(state, owner, service)?;
    Ok(Some(Backup::unlisted(change.now(), BackupLocation::ServerOf(origin.clone()))))
}

/// Submits an order, unless it is running already, or the service's data is in no state for it.
fn submit_if_possible(
    change: &mut Transition<'_>,
    id: ApplicationId,
    service: &ServiceName,
    order: BackupOrder,
) -> Result<(), Rejection> {
    let state = &*change.state;
    let owner = state.find_application(id)?;

    // Only a restore can replace lost data. A new backup would be empty, and could displace a good backup.
    if !order.source().is_some_and(|source| can_replace_lost_data(state, owner, service, source)) {
        losses::check_not_lost(state, owner, service)?;
    }
    if !owner.is_new_order(service, &order)? {
        return Ok(());
    }

    if order.replaces_data() {
        migrations::check_not_migrating(state, owner, service)?;
    }
    if order.loads_backup() {
        check_restorable(state, owner, service)?;
        place_lost_data(change, id, service)?;
    }
    submit_order(change, id, service, order);
    Ok(())
}

/// Gives an order its number and its author, makes it the service's present order, and begins its job.
pub(crate) fn submit_order(change: &mut Transition<'_>, id: ApplicationId, service: &ServiceName, order: BackupOrder) {
    let requested_by = change.author.clone();
    // Replaced data is kept under the order's number, so a cluster that was recovered from an older copy must not
    // reuse a number. That is why the number is at least the present time.
    let keeps_replaced = change.state.follows(ReplayRule::ReplacedData);
    let minimum = if keeps_replaced { change.now().0 } else { 0 };
    let kind = match order.task() {
        OrderView::BackUp => JobKind::Backup,
        OrderView::Restore => JobKind::Restore,
        OrderView::Move => JobKind::Move,
    };

    if let Some(backups) = plans::backups_mut(change, id, service) {
        backups.orders = backups.orders.saturating_add(1).max(minimum);
        backups.wanted = Some(BackupOrder { order: backups.orders, requested_by, ..order });
        let number = backups.orders;
        begin_data_job(change, kind, id, service, Some(number));
    }
}

/// The orders that are pending.
pub fn pending_orders(state: &State) -> Vec<DueOrder> {
    state
        .applications
        .values()
        .flat_map(|application| {
            application.backups.iter().filter_map(|(service, backups)| {
                Some(DueOrder { application: application.id, service: service.clone(), order: backups.wanted.clone()? })
            })
        })
        .collect()
}

/// Refuses bytes that are no longer where they were written.
///
/// # Errors
/// Says what is gone.
pub fn check_stored(state: &State, content: &PackageReference, location: &BackupLocation) -> Result<(), Rejection> {
    match location {
        BackupLocation::Bucket { number, .. } if !state.buckets.known.contains_key(number) => {
            Err(stale("backups are now kept in another bucket"))
        }
        BackupLocation::Pacemakers if state.package(&content.digest).is_none() => {
            let reason = format!("package {} is not in the store", content.digest);
            Err(RejectionCode::PackageNotFound.with(reason))
        }
        BackupLocation::Pacemakers
        | BackupLocation::Bucket { .. }
        | BackupLocation::Archive
        | BackupLocation::ArchiveOf(_)
        | BackupLocation::ServerOf(_)
        | BackupLocation::Beside { .. } => Ok(()),
    }
}

/// Refuses a restore that has no machine to run on.
pub(crate) fn check_restorable(
    state: &State,
    application: &Application,
    service: &ServiceName,
) -> Result<(), Rejection> {
    if state.follows(ReplayRule::DataJobs)
        && let Some(reason) = takeovers::silent_machine(state, application, service)
    {
        return Err(RejectionCode::NotOffered.with(reason));
    }
    check_new_node(state, application, service)
}

/// A backup of another service, if it is of the same kind.
fn backup_of_other(
    state: &State,
    application: &Application,
    service: &ServiceName,
    belongs_to: &ServiceReference,
    number: Option<u64>,
) -> Result<Backup, Rejection> {
    check_same_kind(state, application, service, belongs_to)?;
    stored_backup(state, belongs_to.application, &belongs_to.service, number)
}

/// Refuses the data of a service of another kind.
pub(crate) fn check_same_kind(
    state: &State,
    application: &Application,
    service: &ServiceName,
    belongs_to: &ServiceReference,
) -> Result<(), Rejection> {
    let other = state.find_application(belongs_to.application)?;
    let kind = service_kinds::kind_by_name(state, application, service);
    let other_kind = service_kinds::kind_by_name(state, other, &belongs_to.service);

    if kind.is_none() || kind != other_kind {
        let reason = format!(
            "`{service}` of `{}` and `{}` of `{}` are not services of the same kind",
            application.name, belongs_to.service, other.name
        );
        return Err(RejectionCode::Invalid.with(reason));
    }
    Ok(())
}

/// A backup that can be restored anywhere. Refuses data that is only next to the live data.
pub(super) fn stored_backup(
    state: &State,
    application: ApplicationId,
    service: &ServiceName,
    number: Option<u64>,
) -> Result<Backup, Rejection> {
    let backup = copies::backup(state, application, service, number)?;
    if backup.is_stored() {
        return Ok(backup);
    }
    let reason = format!("backup {} is next to the live data, and can only be restored in its place", backup.number);
    Err(RejectionCode::Invalid.with(reason))
}
