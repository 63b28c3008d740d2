//! An alert: a problem that exists now, with the notification that reports it.

use common::api::notifications::Notification;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::records::users::Scope;
use crate::text::{tail, truncate, truncate_message};

/// The lines of output in a message, and their bytes: Discord takes 2,000 characters for everything.
const OUTPUT_LINES: usize = 10;
const OUTPUT_BYTES: usize = 700;
/// The length to which the title of a notification is truncated.
pub const TITLE_BYTES: usize = 200;

/// A problem that exists now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// The alert's scope.
    pub place: Scope,
    /// When it happened, if it is an event and not a condition. It is reported at once then, and a later event with
    /// the same cause is reported again.
    pub event: Option<Timestamp>,
    /// True for an outage. It is reported even if a milder problem with the same cause was already reported.
    pub is_outage: bool,
    /// The alert's message.
    pub notification: Notification,
}

impl Alert {
    /// Creates an alert, and truncates its title and text to their limits.
    pub fn new(scope: Scope, cause: String, title: &str, text: &str) -> Self {
        let notification = Notification {
            cause,
            title: truncate(title, TITLE_BYTES),
            text: truncate_message(text),
            ..Notification::default()
        };
        Self { place: scope, event: None, is_outage: false, notification }
    }

    /// Adds the last lines of a process's output.
    pub fn with_output(mut self, output: &str) -> Self {
        let lines: Vec<&str> = output.lines().collect();
        let last_lines = lines.get(lines.len().saturating_sub(OUTPUT_LINES)..).unwrap_or_default();
        self.notification.output = tail(&last_lines.join("\n"), OUTPUT_BYTES);
        self
    }

    /// Sets whether the problem is an outage.
    pub fn outage_if(self, is_outage: bool) -> Self {
        Self { is_outage, ..self }
    }

    /// Sets the time of the event that the alert reports.
    pub fn at(self, event: Timestamp) -> Self {
        Self { event: Some(event), ..self }
    }
}
