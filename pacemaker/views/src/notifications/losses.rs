//! Finds the alerts about data that services have lost.

use common::api::losses::{LossKind, LossView};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::notifications::alert::Alert;
use pacemaker_core::records::applications::Application;

use crate::data::lost_writes::{advice, describe_all, failed_rescue, is_being_taken_over, unaccepted_losses};
use crate::notifications::alert::alert;

/// The part of an alert's cause that stands for the writes that takeovers have lost.
pub(crate) const TAKEOVER_CAUSE: &str = "lost-writes";

/// The alerts about the losses of an application, and about old data that cannot be rescued.
pub(crate) fn loss_alerts(state: &State, application: &Application, now: Timestamp) -> Vec<Alert> {
    let id = application.id;
    let unaccepted = unaccepted_losses(state, application, now);
    let event = |kind: LossKind, cause: &str, summary: &str| {
        let losses: Vec<LossView> = unaccepted.iter().filter(|loss| loss.kind == kind).cloned().collect();
        let at = losses.last()?.at;
        let text = format!("{}\n{}", describe_all(&losses), advice(&state.application_argument(id)));
        Some(alert(state, id, cause, summary, &text)?.at(at))
    };

    // Services that are taken over together get one message.
    let takeover = if is_being_taken_over(state, application) {
        None
    } else {
        event(LossKind::Takeover, TAKEOVER_CAUSE, "a standby took over, and the last writes are missing")
    };
    let gap = event(LossKind::ArchiveGap, "archive-gap", "some times can no longer be recovered");
    let rescue = failed_rescue(state, application)
        .and_then(|text| alert(state, id, "rescue", "could not keep its data from before a takeover", &text));
    [takeover, gap, rescue].into_iter().flatten().collect()
}
