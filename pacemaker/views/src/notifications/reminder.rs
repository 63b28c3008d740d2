//! The weekly reminder of what is out of date.

use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::limits::MESSAGE_MAX_BYTES;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::notifications::alert::Alert;
use pacemaker_core::records::users::Scope;

use crate::cluster::outdated;

/// The cause of the reminder. Its incident never ends, so that every leader knows when it was last sent.
pub(super) const OUTDATED_CAUSE: &str = "outdated";
/// The shortest time between two reminders. Updates appear almost daily, and daily messages would be ignored.
const REMINDER_INTERVAL: Span = Span::seconds(7 * 24 * 3_600);

/// The reminder, if something is out of date and the last reminder is a week old.
pub fn outdated_alert(state: &State, reports: &NodeReports, now: Timestamp) -> Option<Alert> {
    let last_sent = state.notifications().incidents.get(OUTDATED_CAUSE).and_then(|incident| incident.event);
    let is_recent = last_sent.is_some_and(|at| now.since(at) < REMINDER_INTERVAL);
    // A new leader has not heard from all nodes yet.
    if is_recent || now.since(reports.elected) < state.settings().node_ttl {
        return None;
    }

    let rows = outdated::outdated(state, reports, now);
    if rows.is_empty() {
        return None;
    }

    let mut text = "`pm cluster status` has the whole list.".to_owned();
    for row in &rows {
        let line = format!("\n{}: {}. Run `{}`.", row.subject, row.reason, row.command);
        // A command that is cut off could do something else.
        if text.len().saturating_add(line.len()) <= MESSAGE_MAX_BYTES {
            text.push_str(&line);
        }
    }

    let title = format!("Updates are due ({})", rows.len());
    Some(Alert::new(Scope::Cluster, OUTDATED_CAUSE.to_owned(), &title, &text).at(now))
}
