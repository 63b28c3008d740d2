//! Records the outcome of an order (`backups`): a new backup, replaced data, or a failure.

use common::api::services::{EndedOrder, RestoredData};
use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use common::protocol::{Feature, ProtocolVersion};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::DueOrder;
use crate::limits::REPLACED_DATA_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::orders::{BackupOrder, OrderKind, OrderStage};
use crate::records::backups::{Backup, BackupLocation, BackupReadInfo, Backups};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Records the outcome of an order.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordBackup {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the order.
    pub order: u64,
    /// The content and location of a new backup, or the reason for a failure.
    pub outcome: Result<Option<(PackageReference, BackupLocation)>, String>,
    /// The size of the service's data at that time, if known.
    pub restored_size: Option<u64>,
    /// The time and consistency of a new backup's data.
    pub reading: Option<BackupReadInfo>,
}

impl LogCommand for RecordBackup {
    fn needs(&self) -> Option<Feature> {
        let is_next_to_live = matches!(&self.outcome, Ok(Some((_, BackupLocation::Beside { .. }))));
        Some(if self.reading.is_some() {
            Feature::DataJobs
        } else if is_next_to_live || self.restored_size.is_some() {
            Feature::ReplacedData
        } else {
            Feature::Backups
        })
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Some(wanted) = change.state.pending_order(self.application, &self.service, self.order).cloned() else {
            return self.give_up(change);
        };

        if let Ok(Some((content, location))) = &self.outcome {
            change.state.check_stored(content, location)?;
            change.state.record_object(location);
        }

        if let Some(moves) = wanted.moves() {
            if change.state.supports(Feature::LiveMoves) && self.outcome.is_ok() && !change.state.is_node(moves.to) {
                return Err(stale("the target of the move was removed"));
            }
            self.record_move(change, moves);
            return Ok(Outcome::Done);
        }

        let is_restore = matches!(wanted.kind, OrderKind::Restore { .. });
        let now = change.now();
        let protocol = change.state.protocol;
        if is_restore && self.outcome.is_ok() {
            self.end_absence(change, &wanted);
            change.clear_loss(self.application, &self.service);
        }

        let Some(backups) = change.backups(self.application, &self.service) else {
            return Ok(Outcome::Done);
        };
        backups.end_order(self, now, protocol);

        if protocol.supports(Feature::DataJobs) && is_restore {
            self.end_restore(change, &wanted);
        }
        if wanted.is_final_backup()
            && let Err(reason) = &self.outcome
        {
            change.fail_deletion(self.application, &self.service, reason);
        }
        Ok(Outcome::Done)
    }
}

impl RecordBackup {
    /// The command that records the outcome of an order, without details.
    pub fn of(due: &DueOrder, outcome: Result<Option<(PackageReference, BackupLocation)>, String>) -> Self {
        Self {
            application: due.application,
            service: due.service.clone(),
            order: due.order.order,
            outcome,
            restored_size: None,
            reading: None,
        }
    }

    /// The data that the order has restored, if it has succeeded and the protocol version records that.
    fn restored_data(&self, order: &BackupOrder, protocol: ProtocolVersion) -> Option<RestoredData> {
        if !protocol.supports(Feature::DataJobs) || self.outcome.is_err() {
            return None;
        }

        let source = order.source()?;
        Some(RestoredData {
            backup: (source.place != BackupLocation::Archive).then_some(source.number),
            at: source.data_time(),
        })
    }

    /// Forgets that the data was missing, and that its last backup failed for that reason.
    fn end_absence(&self, change: &mut Transition<'_>, order: &BackupOrder) {
        let id = self.application;
        let service = &self.service;
        let was_missing =
            change.state.is_lost(id, service) || change.state.is_dropped(id, service) || order.server_order().is_some();
        if was_missing
            && change.state.supports(Feature::IndependentRestores)
            && let Some(backups) = change.backups(id, service)
        {
            backups.is_dropped = false;
            backups.failure = None;
        }
    }

    /// Lets the application run again. After a failure, gives up the loaded files and the rest of the set.
    fn end_restore(&self, change: &mut Transition<'_>, order: &BackupOrder) {
        let id = self.application;
        let service = &self.service;

        if let Some(application) = change.application(id)
            && order.stage == Some(OrderStage::Holding)
        {
            application.is_held = application.has_holding_order();
        }

        let server = change.image_server(id, service);
        let has_image_server = server.is_some();
        if let Some(server) = server
            && order.is_switching()
        {
            server.is_held = false;
        }

        let Err(reason) = &self.outcome else {
            change.end_emptying(id, order);
            return;
        };

        change.return_server_files(id, service, order);
        if (has_image_server || change.state.is_directory(id, service))
            && let Some(backups) = change.backups(id, service)
        {
            backups.discarded.insert(order.loaded_number());
        }

        let rest_of_set = change.state.rest_of_set(id, service, order);
        for other in rest_of_set.iter().filter(|other| !other.order.is_switching()) {
            change.cancel_order(other, &format!("could not restore `{service}` of the same set: {reason}"));
        }
    }

    /// Handles the outcome of an order that has already ended, because another leader was faster or the service was
    /// removed. An object that was written for this order is recorded, so that it is deleted like any other backup.
    /// An object that was to be adopted is older, and stays.
    fn give_up(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if let Ok(Some((_, location))) = &self.outcome
            && let BackupLocation::Bucket { key, .. } = location
            && key.contains(&format!("/{}-", self.order))
            && change.state.record_object(location)
        {
            return Ok(Outcome::Done);
        }
        Err(stale(format!("order {} has ended", self.order)))
    }
}

impl Backups {
    /// Records the outcome of the present order.
    fn end_order(&mut self, result: &RecordBackup, now: Timestamp, protocol: ProtocolVersion) {
        let Some(wanted) = self.wanted.take() else {
            return;
        };

        let keeps_replaced = protocol.supports(Feature::ReplacedData);
        let failure = result.outcome.as_ref().err().map(|reason| truncate_message(reason));
        if keeps_replaced && matches!(wanted.kind, OrderKind::BackUp(_)) {
            self.failure = failure.clone().map(|reason| (now, reason));
        }
        self.ended = Some(EndedOrder {
            order: result.order,
            at: now,
            failure,
            task: keeps_replaced.then(|| wanted.task()),
            restored: result.restored_data(&wanted, protocol),
        });

        let Ok(stored) = result.outcome.clone() else {
            return;
        };
        if wanted.replaces_data() && protocol.supports(Feature::Protection) {
            self.replaced_at = Some(now);
        }
        if let Some(restored) = wanted.source().filter(|source| !source.is_stored()) {
            // This data is now live.
            self.kept.retain(|kept| kept.number != restored.number);
        }

        let Some((content, location)) = stored else {
            return;
        };

        let has_replaced = wanted.loads_backup() || wanted.replaces_data();
        let mut occasion = None;
        let mut adopted_at = None;
        let mut copy = None;
        let mut reading = result.reading.clone().map(Box::new);
        match wanted.kind {
            OrderKind::BackUp(reason) => occasion = reason,
            OrderKind::Adopt(object) => adopted_at = Some(object.at),
            OrderKind::Copy { source, name } => {
                copy = Some(name);
                if protocol.supports(Feature::SetAsideCopies) {
                    reading = Some(BackupReadInfo::dated(source.data_time()));
                }
            }
            OrderKind::Restore { .. } | OrderKind::Import(_) | OrderKind::Move { .. } => {}
        }

        let is_temporary = has_replaced || occasion.is_some();
        let backup = Backup {
            requested_by: wanted.requested_by,
            restored_size: result.restored_size,
            expires: (is_temporary && keeps_replaced).then(|| now.after(REPLACED_DATA_KEPT)),
            occasion,
            copy,
            reading,
            set: if has_replaced { None } else { wanted.set },
            ..Backup::new(adopted_at.unwrap_or(now), content, location)
        };

        if has_replaced && backup.is_stored() {
            // The import was copied from its place next to the live data.
            self.discarded.insert(result.order);
        }
        self.add(backup);
        if adopted_at.is_none() {
            self.prune(protocol);
        }
    }

    /// Numbers a backup, and adds it.
    pub(crate) fn add(&mut self, backup: Backup) {
        self.last = self.last.saturating_add(1);

        // Only a backup that is older than the order that adds it, such as an adopted object, can precede others.
        let is_older = self.ended.as_ref().is_some_and(|ended| backup.at < ended.at);
        let newer = self.kept.iter().rev().take_while(|other| is_older && backup.at < other.at);
        let position = self.kept.len().saturating_sub(newer.count());
        let number = self.last;
        self.kept.insert(position, Backup { number, ..backup });
    }
}
