//! Records which problems have begun and ended, queues their messages, and records their delivery.

use std::collections::BTreeSet;

use common::api::notifications::Notification;
use common::id::ChannelId;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::limits::{INCIDENTS_MAX, OUTBOX_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::notifications::alert::Alert;
use crate::notifications::channels;
use crate::records::notifications::{Channel, Delivery, Incident};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The cause of a request for approval, without its number.
pub const APPROVAL_CAUSE: &str = "approval/";

/// Records new and ended problems, and queues a message for each channel that needs one. Repeating it changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordIncidents {
    /// Problems that exist now.
    pub present: Vec<Alert>,
    /// The causes of problems that are over.
    pub over: Vec<String>,
}

impl LogCommand for RecordIncidents {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        for cause in &self.over {
            // A decision ends the incident of its request at once, so this request got none.
            let is_expired = cause.starts_with(APPROVAL_CAUSE) && change.state.supports(Feature::History);
            end_incident(change, cause, if is_expired { Ending::Expired } else { Ending::Resolved });
        }
        for alert in &self.present {
            notify(change, alert);
        }
        Ok(Outcome::Done)
    }
}

/// Records the result of an attempt to deliver a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordDelivery {
    /// The channel.
    pub channel: ChannelId,
    /// The message that leaves the outbox: delivered, or given up if there is a failure.
    pub done: Option<u64>,
    /// Why the attempt failed.
    pub failure: Option<String>,
}

impl LogCommand for RecordDelivery {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if let Some(channel) = change.state.notifications.channels.get_mut(&self.channel) {
            channel.failure = self.failure.as_deref().map(truncate_message);
            let done = channel.outbox.pop_front_if(|first| Some(first.number) == self.done);
            if done.is_some() && self.failure.is_some() {
                channel.dropped = channel.dropped.saturating_add(1);
            }
        }
        Ok(Outcome::Done)
    }
}

/// The channels that should be told about a problem, and have not been.
pub fn unnotified(state: &State, alert: &Alert) -> BTreeSet<ChannelId> {
    let incidents = &state.notifications.incidents;
    let incident = incidents.get(&alert.notification.cause);
    if incident.is_none() && incidents.len() >= INCIDENTS_MAX {
        return BTreeSet::new();
    }

    // A later event, or an outage after a milder problem, is reported again.
    let is_covered = |incident: &&Incident| {
        let has_become_outage = alert.is_outage && !incident.is_outage;
        incident.event >= alert.event && !has_become_outage
    };
    let notified = incident.filter(is_covered).map(|incident| &incident.notified_channels);

    state
        .channels()
        .filter(|(id, channel)| {
            notified.is_none_or(|notified| !notified.contains(id))
                && alert.event.is_none_or(|at| at >= channel.created)
                && channels::concerns(state, &channel.subscription, alert.place)
        })
        .map(|(id, _)| id)
        .collect()
}

fn notify(change: &mut Transition<'_>, alert: &Alert) {
    let unnotified = unnotified(change.state, alert);
    if unnotified.is_empty() {
        return;
    }

    queue(change, &unnotified, &alert.notification);

    let Notification { cause, title, .. } = &alert.notification;
    let incidents = &mut change.state.notifications.incidents;
    let previous = incidents.remove(cause);
    let is_outage = alert.is_outage || previous.as_ref().is_some_and(|incident| incident.is_outage);
    let already_notified = previous.map(|incident| incident.notified_channels);
    let incident = Incident {
        place: alert.place,
        title: title.clone(),
        event: alert.event,
        is_outage,
        notified_channels: already_notified.into_iter().flatten().chain(unnotified).collect(),
    };
    incidents.insert(cause.clone(), incident);
}

/// The way in which an incident has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ending {
    Resolved,
    Approved,
    Rejected,
    Expired,
}

impl Ending {
    /// The beginning of the message's title, and its text.
    const fn wording(self) -> (&'static str, &'static str) {
        match self {
            Self::Resolved => ("Resolved", "This is over."),
            Self::Approved => ("Approved", "Its sender can now repeat the request once."),
            Self::Rejected => ("Rejected", "The request was rejected or withdrawn, and was not carried out."),
            Self::Expired => ("Expired", "Nobody has approved the request, so it was not carried out."),
        }
    }
}

/// Tells the channels that knew of a request for approval how it was decided.
pub(crate) fn end_approval(change: &mut Transition<'_>, number: u64, ending: Ending) {
    if change.state.supports(Feature::History) {
        end_incident(change, &format!("{APPROVAL_CAUSE}{number}"), ending);
    }
}

/// Tells the channels that knew of a problem that it is over, unless its application was deleted.
fn end_incident(change: &mut Transition<'_>, cause: &str, ending: Ending) {
    let Some(mut incident) = change.state.notifications.incidents.remove(cause) else {
        return;
    };

    let state = &*change.state;
    incident.notified_channels.retain(|id| {
        let concerns = |channel: &Channel| channels::concerns(state, &channel.subscription, incident.place);
        state.has_scope(incident.place) && state.channel(*id).is_some_and(concerns)
    });

    let (label, text) = ending.wording();
    let notification = Notification {
        cause: cause.to_owned(),
        is_over: true,
        title: format!("{label}: {}", incident.title),
        text: text.to_owned(),
        output: String::new(),
    };
    queue(change, &incident.notified_channels, &notification);
}

fn queue(change: &mut Transition<'_>, channels: &BTreeSet<ChannelId>, notification: &Notification) {
    let at = change.now();
    let notifications = &mut change.state.notifications;

    for id in channels {
        let Some(channel) = notifications.channels.get_mut(id) else {
            continue;
        };
        if channel.outbox.len() >= OUTBOX_MAX {
            channel.outbox.pop_front();
            channel.dropped = channel.dropped.saturating_add(1);
        }
        notifications.last_delivery = notifications.last_delivery.saturating_add(1);
        channel.outbox.push_back(Delivery {
            number: notifications.last_delivery,
            at,
            notification: notification.clone(),
        });
    }
}
