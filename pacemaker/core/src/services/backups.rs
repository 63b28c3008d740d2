//! Making and restoring backups of services.
//!
//! ```text
//! OrderBackup ──► wanted ──wanted_backups──► the leader has a client of the service do it ──► NoteBackup
//! ```
//! An order stays until its outcome is recorded. If the leader dies before that, the next one carries it out again.
//! The bytes are packages, which pacemakers keep while they are referenced here. Data that a restore replaced is kept
//! next to the live data (`replaced`). A backup becomes due by a schedule (`backup_plans`), at night (`nightly`), or
//! before a deletion (`final_backups`), and is then tested (`test_restores`).

use common::api::backups::BackupOccasion;
use common::api::services::{EndedOrder, OrderView};
use common::assignment::PackageReference;
use common::id::{ApplicationId, PluginName, ServiceName};
use common::protocol::ProtocolVersion;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::limits::{MESSAGE_MAX_BYTES, REPLACED_DATA_KEPT};
use crate::log_command::{AuditNote, Feature, LogCommand};
use crate::records::applications::Application;
use crate::records::backups::{Backup, BackupLocation, BackupOrder, Backups};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, reject, stale};
use crate::records::services::Serves;
use crate::state::State;
use crate::text::head;
use crate::transition::Transition;

/// An order, with its application and service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueBackup {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The order.
    pub order: BackupOrder,
}

/// Orders a backup, or the restore of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderBackup {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The action.
    pub task: BackupTask,
    /// The service that the backup belongs to, if it is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<Serves>,
}

/// The actions on the data of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupTask {
    /// Make a backup.
    Make,
    /// Make a backup that is kept for a week.
    MakeFor(BackupOccasion),
    /// Replace the service's data with this backup, or with the latest if none is given.
    Restore(Option<u64>),
    /// Move the tables of an import into the live data. They were loaded next to it under this number.
    Import(u64),
}

/// Records the outcome of an order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteBackup {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the order.
    pub order: u64,
    /// The content and location of a new backup, or the reason for a failure.
    pub outcome: Result<Option<(PackageReference, BackupLocation)>, String>,
    /// The size of the service's data at that time, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_size: Option<u64>,
}

impl LogCommand for OrderBackup {
    fn needs(&self) -> Option<Feature> {
        let is_import = matches!(self.task, BackupTask::Import(_));
        let is_new = is_import || self.of.is_some();
        Some(if matches!(self.task, BackupTask::MakeFor(_)) {
            Feature::TEMPORARY_BACKUPS
        } else if is_new {
            Feature::REPLACED_DATA
        } else {
            Feature::SECOND
        })
    }

    fn audit(&self, _state: &State) -> Option<AuditNote> {
        let text = match self.task {
            BackupTask::Make | BackupTask::MakeFor(_) => format!("backed up `{}`", self.service),
            BackupTask::Restore(_) => format!("restored a backup of `{}`", self.service),
            // The import was already added when it began.
            BackupTask::Import(_) => return None,
        };
        Some(AuditNote::application(self.application, text))
    }

    /// Repeating the request while the same action is running changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Self {
            application,
            service,
            task,
            of,
        } = self;
        let state = &*change.state;
        let known = state.find_application(*application)?;
        state.check_backed_up(known, service)?;
        state.check_not_moving(known, service)?;
        let mut order = BackupOrder::default();
        match *task {
            BackupTask::Make => {}
            BackupTask::MakeFor(occasion) => order.occasion = Some(occasion),
            BackupTask::Restore(number) => {
                order.restore = Some(match of {
                    Some(of) => state.backup_of_other(known, service, of, number)?,
                    None => state.backup(*application, service, number)?,
                });
            }
            BackupTask::Import(number) => order.import = Some(number),
        }
        // Only a stored backup can replace lost data. A new backup would be empty, and could displace a good one.
        if !order.restore.as_ref().is_some_and(Backup::is_stored) {
            state.check_not_lost(known, service)?;
        }
        if !known.is_new_order(service, &order)? {
            return Ok(Outcome::Done);
        }
        if order.restore.is_some() {
            change.place_lost_data(*application, service)?;
        }
        change.give_order(*application, service, order);
        Ok(Outcome::Done)
    }
}

impl Application {
    /// False if the same action is already running for the service. Refuses the order if another one is.
    pub(super) fn is_new_order(
        &self,
        service: &ServiceName,
        order: &BackupOrder,
    ) -> Result<bool, Rejection> {
        let backups = self.backups.get(service);
        let Some(wanted) = backups.and_then(|backups| backups.wanted.as_ref()) else {
            return Ok(true);
        };
        let repeated = BackupOrder {
            order: wanted.order,
            by: wanted.by.clone(),
            ..order.clone()
        };
        if repeated == *wanted {
            return Ok(false);
        }
        let doing = wanted.in_words();
        let why = format!("`{service}` is busy: {doing}. Try again when it has finished");
        Err(reject(RejectionCode::Busy, why))
    }
}

impl Transition<'_> {
    /// Gives an order its number and its author, and makes it the present one.
    pub(super) fn give_order(
        &mut self,
        id: ApplicationId,
        service: &ServiceName,
        order: BackupOrder,
    ) {
        let by = self.by.clone();
        // Replaced data is kept under this number. A cluster that was recovered from an older copy must not reuse one.
        let is_third = self.state.protocol >= ProtocolVersion::THIRD;
        let least = if is_third { self.now().0 } else { 0 };
        if let Some(backups) = self.backups(id, service) {
            backups.orders = backups.orders.saturating_add(1).max(least);
            backups.wanted = Some(BackupOrder {
                order: backups.orders,
                by,
                ..order
            });
        }
    }
}

impl LogCommand for NoteBackup {
    fn needs(&self) -> Option<Feature> {
        let is_beside = matches!(&self.outcome, Ok(Some((_, BackupLocation::Beside { .. }))));
        let is_new = is_beside || self.restored_size.is_some();
        Some(if is_new {
            Feature::REPLACED_DATA
        } else {
            Feature::SECOND
        })
    }

    fn audit(&self, _state: &State) -> Option<AuditNote> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.applications.get(&self.application);
        let backups = application.and_then(|known| known.backups.get(&self.service));
        let wanted = backups.and_then(|backups| backups.wanted.as_ref());
        let Some(wanted) = wanted.filter(|one| one.order == self.order) else {
            return self.give_up(change);
        };
        let (moves, occasion) = (wanted.moves, wanted.occasion);
        let restores = wanted.restore.is_some() && wanted.copy.is_none();
        if let Ok(Some((content, place))) = &self.outcome {
            change.state.check_stored(content, place)?;
            change.state.record_object(place);
        }
        if let Some(moves) = moves {
            self.note_move(change, moves);
            return Ok(Outcome::Done);
        }
        let (now, protocol) = (change.now(), change.state.protocol);
        if restores && self.outcome.is_ok() {
            change.end_loss(self.application, &self.service);
        }
        let Some(backups) = change.backups(self.application, &self.service) else {
            return Ok(Outcome::Done);
        };
        backups.end_order(self, (now, protocol));
        if let (Some(BackupOccasion::Deletion), Err(why)) = (occasion, &self.outcome) {
            change.fail_deletion(self.application, &self.service, why);
        }
        Ok(Outcome::Done)
    }
}

impl NoteBackup {
    /// Another leader was faster, or the service was removed. What was written for this order is recorded, so that it
    /// is deleted like any other backup. An object that was to be adopted is older, and stays.
    fn give_up(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if let Ok(Some((_, place))) = &self.outcome
            && let BackupLocation::Bucket { key, .. } = place
            && key.contains(&format!("/{}-", self.order))
            && change.state.record_object(place)
        {
            return Ok(Outcome::Done);
        }
        Err(stale(format!("order {} has ended", self.order)))
    }
}

impl BackupOrder {
    fn in_words(&self) -> &'static str {
        match (&self.restore, self.import) {
            (Some(_), _) => "a backup is being restored",
            (None, Some(_)) => "an import is being moved into place",
            (None, None) => "a backup is being made",
        }
    }

    /// The action, as the API shows it.
    pub(crate) fn task(&self) -> OrderView {
        match (&self.moves, &self.restore, self.import) {
            (Some(_), _, _) => OrderView::Move,
            // Older clients know no other value.
            (None, Some(_), _) | (None, None, Some(_)) => OrderView::Restore,
            (None, None, None) => OrderView::BackUp,
        }
    }
}

impl Backups {
    /// Records the outcome of the present order.
    fn end_order(&mut self, note: &NoteBackup, (now, protocol): (Timestamp, ProtocolVersion)) {
        let wanted = self.wanted.take().unwrap_or_default();
        let is_third = protocol >= ProtocolVersion::THIRD;
        let failure = note.outcome.as_ref().err();
        self.ended = Some(EndedOrder {
            order: note.order,
            at: now,
            failure: failure.map(|why| head(why, MESSAGE_MAX_BYTES)),
            task: is_third.then(|| wanted.task()),
        });
        let Ok(stored) = note.outcome.clone() else {
            return;
        };
        if let Some(restored) = wanted.restore.as_ref().filter(|one| !one.is_stored()) {
            // This data is now live.
            self.kept.retain(|kept| kept.number != restored.number);
        }
        let Some((content, place)) = stored else {
            return;
        };
        let has_replaced = wanted.restore.is_some() || wanted.import.is_some();
        let is_temporary = has_replaced || wanted.occasion.is_some();
        let adopted = wanted.adopts.map(|object| object.at);
        let backup = Backup {
            by: wanted.by,
            restored_size: note.restored_size,
            expires: (is_temporary && is_third).then(|| now.after(REPLACED_DATA_KEPT)),
            occasion: wanted.occasion,
            copy: wanted.copy,
            ..Backup::new(adopted.unwrap_or(now), content, place)
        };
        if has_replaced && backup.is_stored() {
            // The import was copied from its place next to the live data.
            self.discarded.insert(note.order);
        }
        self.add(backup);
        if adopted.is_none() {
            self.prune(protocol);
        }
    }

    /// Numbers a backup, and adds it.
    pub(super) fn add(&mut self, backup: Backup) {
        self.last = self.last.saturating_add(1);
        // Only a backup that is older than the order that adds it, such as an adopted object, can precede others.
        let is_older = self
            .ended
            .as_ref()
            .is_some_and(|ended| backup.at < ended.at);
        let newer = self.kept.iter().rev();
        let newer = newer.take_while(|other| is_older && backup.at < other.at);
        let position = self.kept.len().saturating_sub(newer.count());
        let number = self.last;
        self.kept.insert(position, Backup { number, ..backup });
    }
}

impl State {
    /// The orders that are pending.
    #[must_use]
    pub fn wanted_backups(&self) -> Vec<DueBackup> {
        let all = self.applications.values().flat_map(|application| {
            application.backups.iter().filter_map(|(service, backups)| {
                Some(DueBackup {
                    application: application.id,
                    service: service.clone(),
                    order: backups.wanted.clone()?,
                })
            })
        });
        all.collect()
    }

    /// Refuses bytes that are no longer where they were written.
    pub(super) fn check_stored(
        &self,
        content: &PackageReference,
        place: &BackupLocation,
    ) -> Result<(), Rejection> {
        match place {
            BackupLocation::Bucket { number, .. } if !self.buckets.known.contains_key(number) => {
                Err(stale("backups are now kept in another bucket"))
            }
            BackupLocation::Pacemakers if self.package(&content.digest).is_none() => {
                let why = format!("package {} is not in the store", content.digest);
                Err(reject(RejectionCode::PackageNotFound, why))
            }
            BackupLocation::Pacemakers
            | BackupLocation::Bucket { .. }
            | BackupLocation::Beside { .. } => Ok(()),
        }
    }

    /// Refuses a service whose files are being moved.
    pub(super) fn check_not_moving(
        &self,
        application: &Application,
        service: &ServiceName,
    ) -> Result<(), Rejection> {
        if !self.is_moving(application, service) {
            return Ok(());
        }
        let why = format!(
            "`{service}` is being moved to another machine or upgraded: wait until it has finished"
        );
        Err(reject(RejectionCode::Busy, why))
    }

    /// The kind of an application's service with this name.
    pub(super) fn kind_by_name(
        &self,
        application: &Application,
        name: &ServiceName,
    ) -> Option<PluginName> {
        let mut services = application.services.iter();
        let service = services.find(|one| one.name == *name)?;
        self.kind_of(application.id, service)
    }

    /// A backup of another service, if it is of the same kind.
    fn backup_of_other(
        &self,
        application: &Application,
        service: &ServiceName,
        of: &Serves,
        number: Option<u64>,
    ) -> Result<Backup, Rejection> {
        let other = self.find_application(of.application)?;
        let kinds = [
            self.kind_by_name(application, service),
            self.kind_by_name(other, &of.service),
        ];
        if kinds[0].is_none() || kinds[0] != kinds[1] {
            let why = format!(
                "`{service}` of `{}` and `{}` of `{}` are not services of the same kind",
                application.name, of.service, other.name
            );
            return Err(reject(RejectionCode::Invalid, why));
        }
        self.stored_backup(of.application, &of.service, number)
    }

    /// A backup that can be restored in another place than where it is.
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
        let why = format!(
            "backup {} is next to the live data, and can only be restored in its place",
            backup.number
        );
        Err(reject(RejectionCode::Invalid, why))
    }
}

/// Refuses a service that an application does not have.
pub(super) fn check_service(
    application: &Application,
    service: &ServiceName,
) -> Result<(), Rejection> {
    if application.services.iter().any(|one| one.name == *service) {
        return Ok(());
    }
    let known: Vec<&str> = application
        .services
        .iter()
        .map(|one| one.name.as_str())
        .collect();
    let it_has = match known.is_empty() {
        true => "none".to_owned(),
        false => known.join(", "),
    };
    let why = format!(
        "`{}` has no service `{service}`; it has {it_has}",
        application.name
    );
    Err(reject(RejectionCode::Invalid, why))
}
