//! Records the outcome of an order (`backups`): a new backup, replaced data, or a failure.

use common::api::backups::BackupOccasion;
use common::api::services::{EndedOrder, OrderView};
use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use common::protocol::ProtocolVersion;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::limits::{MESSAGE_MAX_BYTES, REPLACED_DATA_KEPT};
use crate::log_command::{AuditNote, Feature, LogCommand};
use crate::records::backups::{Backup, BackupLocation, Backups};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::text::head;
use crate::transition::Transition;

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

impl Backups {
    /// Records the outcome of the present order.
    fn end_order(&mut self, note: &NoteBackup, (now, protocol): (Timestamp, ProtocolVersion)) {
        let wanted = self.wanted.take().unwrap_or_default();
        let is_third = protocol >= ProtocolVersion::THIRD;
        let failure = note.outcome.as_ref().err();
        let failure = failure.map(|why| head(why, MESSAGE_MAX_BYTES));
        if is_third && wanted.task() == OrderView::BackUp && wanted.adopts.is_none() {
            self.failure = failure.clone().map(|why| (now, why));
        }
        self.ended = Some(EndedOrder {
            order: note.order,
            at: now,
            failure,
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
