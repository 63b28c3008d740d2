//! Making and restoring backups of services.
//!
//! ```text
//! OrderBackup ──► wanted ──wanted_backups──► the leader runs a client of the service ──► RecordBackup
//! ```
//! An order stays until its outcome is recorded. If the leader dies before that, the next leader carries it out again.
//! The bytes are packages, which pacemakers keep while they are referenced here. `results` records the outcome. Data
//! that a restore replaced is kept next to the live data (`replaced`).
//!
//! A backup becomes due by a schedule (`plans`), at night (`nightly`), or before a deletion (`final_backups`), and is
//! then tested (`test_restores`).

pub(crate) mod adoption;
pub(crate) mod buckets;
pub(crate) mod cluster;
mod failing;
pub(crate) mod final_backups;
pub(crate) mod nightly;
pub(crate) mod plans;
pub(crate) mod replaced;
pub(crate) mod results;
pub(crate) mod sets;
pub(crate) mod test_restores;
pub(crate) mod uploads;

use common::api::backups::BackupReason;
use common::api::services::OrderView;
use common::assignment::PackageReference;
use common::id::{ApplicationId, PluginName, ServiceName};
use common::job::JobKind;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::backups::{Backup, BackupLocation};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::services::ServiceReference;
use crate::state::State;
use crate::transition::Transition;

/// An order, with its application and service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueOrder {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The order.
    pub order: BackupOrder,
}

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
            (Some(other), _) => state.backup_of_other(owner, service, other, number),
            (None, Some(_)) => state.backup(self.application, service, number),
            (None, None) => state.default_source(owner, service),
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
        Some(if matches!(self.task, BackupTask::MakeFor(_)) {
            Feature::TemporaryBackups
        } else if matches!(self.task, BackupTask::Import(_)) || self.belongs_to.is_some() {
            Feature::ReplacedData
        } else {
            Feature::Backups
        })
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = match self.task {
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
            state.check_backed_up(owner, service)?;
        }
        state.check_not_moving(owner, service)?;

        let order = match *task {
            BackupTask::Make => BackupOrder::backup(0),
            BackupTask::MakeFor(occasion) => BackupOrder::new(OrderKind::BackUp(Some(occasion))),
            BackupTask::Restore(number) => BackupOrder::restore(self.backup_to_restore(state, owner, number)?),
            BackupTask::Import(number) => BackupOrder::new(OrderKind::Import(number)),
        };

        // Only a stored backup can replace lost data. A new backup would be empty, and could displace a good backup.
        let restores_stored_backup = order.source().is_some_and(Backup::is_stored);
        if !restores_stored_backup {
            state.check_not_lost(owner, service)?;
        }
        if !owner.is_new_order(service, &order)? {
            return Ok(Outcome::Done);
        }

        if order.loads_backup() {
            state.check_restorable(owner, service)?;
            change.place_lost_data(*application, service)?;
        }
        change.submit_order(*application, service, order);
        Ok(Outcome::Done)
    }
}

impl Application {
    /// False if the same action is already running for the service. Refuses the order if another action is running.
    pub(super) fn is_new_order(&self, service: &ServiceName, order: &BackupOrder) -> Result<bool, Rejection> {
        let Some(running) = self.backups.get(service).and_then(|backups| backups.wanted.as_ref()) else {
            return Ok(true);
        };

        // `server_order` is the progress of a restore and not part of the request, so the comparison ignores it.
        let mut running_kind = running.kind.clone();
        if let OrderKind::Restore { server_order, .. } = &mut running_kind {
            *server_order = None;
        }
        if running_kind == order.kind && running.set == order.set {
            return Ok(false);
        }

        let action = running.describe();
        let reason = format!(
            "`{service}` is busy: {action}. Try again when it has finished, or abort its job, which `pm job list` shows"
        );
        Err(RejectionCode::Busy.with(reason))
    }
}

impl Transition<'_> {
    /// Gives an order its number and its author, makes it the service's present order, and begins its job.
    pub(crate) fn submit_order(&mut self, id: ApplicationId, service: &ServiceName, order: BackupOrder) {
        let requested_by = self.author.clone();
        // Replaced data is kept under the order's number, so a cluster that was recovered from an older copy must not
        // reuse a number. That is why the number is at least the present time.
        let keeps_replaced = self.state.supports(Feature::ReplacedData);
        let minimum = if keeps_replaced { self.now().0 } else { 0 };
        let kind = match order.task() {
            OrderView::BackUp => JobKind::Backup,
            OrderView::Restore => JobKind::Restore,
            OrderView::Move => JobKind::Move,
        };

        if let Some(backups) = self.backups(id, service) {
            backups.orders = backups.orders.saturating_add(1).max(minimum);
            backups.wanted = Some(BackupOrder { order: backups.orders, requested_by, ..order });
            let number = backups.orders;
            self.begin_data_job(kind, id, service, Some(number));
        }
    }
}

impl BackupOrder {
    const fn describe(&self) -> &'static str {
        match self.kind {
            OrderKind::BackUp(_) | OrderKind::Adopt(_) => "a backup is being made",
            OrderKind::Restore { .. } | OrderKind::Copy { .. } => "a backup is being restored",
            OrderKind::Import(_) => "an import is being moved into place",
            OrderKind::Move { .. } => "its files are being moved",
        }
    }
}

impl State {
    /// The orders that are pending.
    pub fn pending_orders(&self) -> Vec<DueOrder> {
        self.applications
            .values()
            .flat_map(|application| {
                application.backups.iter().filter_map(|(service, backups)| {
                    Some(DueOrder {
                        application: application.id,
                        service: service.clone(),
                        order: backups.wanted.clone()?,
                    })
                })
            })
            .collect()
    }

    /// Refuses bytes that are no longer where they were written.
    ///
    /// # Errors
    /// Says what is gone.
    pub fn check_stored(&self, content: &PackageReference, location: &BackupLocation) -> Result<(), Rejection> {
        match location {
            BackupLocation::Bucket { number, .. } if !self.buckets.known.contains_key(number) => {
                Err(stale("backups are now kept in another bucket"))
            }
            BackupLocation::Pacemakers if self.package(&content.digest).is_none() => {
                let reason = format!("package {} is not in the store", content.digest);
                Err(RejectionCode::PackageNotFound.with(reason))
            }
            BackupLocation::Pacemakers
            | BackupLocation::Bucket { .. }
            | BackupLocation::Archive
            | BackupLocation::Beside { .. } => Ok(()),
        }
    }

    /// Refuses a restore that has no machine to run on.
    pub(crate) fn check_restorable(&self, application: &Application, service: &ServiceName) -> Result<(), Rejection> {
        if self.supports(Feature::DataJobs)
            && let Some(reason) = self.silent_machine(application, service)
        {
            return Err(RejectionCode::NotOffered.with(reason));
        }
        self.check_new_node(application, service)
    }

    /// Refuses a service whose files are being moved.
    pub(super) fn check_not_moving(&self, application: &Application, service: &ServiceName) -> Result<(), Rejection> {
        if !self.is_moving(application, service) {
            return Ok(());
        }
        let reason = format!("`{service}` is being moved to another machine or upgraded: wait until it has finished");
        Err(RejectionCode::Busy.with(reason))
    }

    /// The kind of an application's service with this name.
    pub(crate) fn kind_by_name(&self, application: &Application, name: &ServiceName) -> Option<PluginName> {
        let service = application.services.iter().find(|service| service.name == *name)?;
        self.kind_of(application.id, service)
    }

    /// A backup of another service, if it is of the same kind.
    fn backup_of_other(
        &self,
        application: &Application,
        service: &ServiceName,
        belongs_to: &ServiceReference,
        number: Option<u64>,
    ) -> Result<Backup, Rejection> {
        self.check_same_kind(application, service, belongs_to)?;
        self.stored_backup(belongs_to.application, &belongs_to.service, number)
    }

    /// Refuses the data of a service of another kind.
    pub(crate) fn check_same_kind(
        &self,
        application: &Application,
        service: &ServiceName,
        belongs_to: &ServiceReference,
    ) -> Result<(), Rejection> {
        let other = self.find_application(belongs_to.application)?;
        let kind = self.kind_by_name(application, service);
        let other_kind = self.kind_by_name(other, &belongs_to.service);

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
        &self,
        application: ApplicationId,
        service: &ServiceName,
        number: Option<u64>,
    ) -> Result<Backup, Rejection> {
        let backup = self.backup(application, service, number)?;
        if backup.is_stored() {
            return Ok(backup);
        }
        let reason =
            format!("backup {} is next to the live data, and can only be restored in its place", backup.number);
        Err(RejectionCode::Invalid.with(reason))
    }
}
