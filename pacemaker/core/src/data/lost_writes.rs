//! Remembers the writes that takeovers have lost, until someone has seen that.
//!
//! A condition ends by itself, but a loss does not. So it stays in the status, and its copy does not expire.

use common::id::{ApplicationId, NodeId};
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::data::file_copies;
use crate::limits::LOSSES_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::copies;
use crate::records::applications::Application;
use crate::records::backups::{Backup, BackupLocation};
use crate::records::outcome::{Outcome, Rejection};
use crate::records::replication::TakeoverLoss;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The shortest time for which the copy of a loss stays after that loss was accepted.
const KEPT_AFTER_ACCEPTANCE: Span = Span::seconds(24 * 3_600);

/// Records that someone has seen the losses of an application and of its servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptLosses {
    /// The application.
    pub application: ApplicationId,
    /// The time of the newest loss that was seen.
    pub until: Timestamp,
}

impl LogCommand for AcceptLosses {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::AnnouncedLosses)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::application(self.application, format!("accepted the losses of data until {}", self.until)))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        let owners: Vec<ApplicationId> = application.servers.values().copied().chain([application.id]).collect();

        for owner in owners {
            self.accept_takeovers(change, owner);
        }
        for backups in change.application(self.application).into_iter().flat_map(|owner| owner.backups.values_mut()) {
            backups.archive.gap.take_if(|noticed| *noticed <= self.until);
            for damage in backups.archive.damages.iter_mut().filter(|damage| damage.at <= self.until) {
                damage.is_accepted = true;
            }
        }
        Ok(Outcome::Done)
    }
}

impl AcceptLosses {
    fn accept_takeovers(self, change: &mut Transition<'_>, owner: ApplicationId) {
        let mut numbers = Vec::new();
        file_copies::update_file_standby(change, owner, |record| {
            for loss in record.losses.iter_mut().filter(|loss| !loss.is_accepted && loss.at <= self.until) {
                loss.is_accepted = true;
                numbers.push(loss.number);
            }
        });

        // The week of a copy may have ended long ago.
        let earliest_expiry = Some(change.now().after(KEPT_AFTER_ACCEPTANCE));
        file_copies::update_set_aside(change, owner, |backups| {
            for backup in backups.iter_mut().filter(|backup| numbers.iter().any(|number| has_number(backup, *number))) {
                backup.expires = backup.expires.max(earliest_expiry);
            }
        });
    }
}

/// Records why the files of a former primary stay where they are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRescueFailure {
    /// The application that has the files.
    pub application: ApplicationId,
    /// The former primary.
    pub from: NodeId,
    /// The reason.
    pub reason: String,
}

impl LogCommand for RecordRescueFailure {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::AnnouncedLosses)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?;
        file_copies::update_file_standby(change, self.application, |record| {
            let number = record.former.get(&self.from);
            for loss in record.losses.iter_mut().filter(|loss| Some(&loss.number) == number) {
                loss.trouble = Some(truncate_message(&self.reason));
            }
        });
        Ok(Outcome::Done)
    }
}

/// Adds a loss, and forgets the accepted losses whose writes are gone.
pub(super) fn record_loss(change: &mut Transition<'_>, id: ApplicationId, loss: TakeoverLoss) {
    let Some(owner) = change.state.applications.get(&id) else {
        return;
    };

    let mut losses: Vec<TakeoverLoss> = current_losses(change.state, owner).cloned().chain([loss]).collect();
    losses.drain(..losses.len().saturating_sub(LOSSES_MAX));
    file_copies::update_file_standby(change, id, |record| record.losses = losses);
}

/// The losses of an application's files that nobody has seen, or whose writes can still be brought back.
pub fn current_losses<'a>(state: &'a State, owner: &'a Application) -> impl Iterator<Item = &'a TakeoverLoss> {
    owner.file_standby.losses.iter().filter(move |loss| {
        let has_copy = file_copies::services_of_files(state, owner.id)
            .iter()
            .filter_map(|(application, service)| copies::backups_of(state, *application, service))
            .flat_map(|backups| &backups.kept)
            .any(|backup| has_number(backup, loss.number));
        !loss.is_accepted || awaits_rescue(owner, loss) || has_copy
    })
}

/// True while the lost writes are only on the former primary.
pub fn awaits_rescue(owner: &Application, loss: &TakeoverLoss) -> bool {
    owner.file_standby.former.get(&loss.node) == Some(&loss.number)
}

/// True for the files that are kept next to the live files under this number.
pub const fn has_number(backup: &Backup, number: u64) -> bool {
    matches!(backup.place, BackupLocation::Beside { order, .. } if order == number)
}
