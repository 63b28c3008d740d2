//! Adding and removing channels, and setting the mail server and the heartbeat.

use std::collections::VecDeque;

use common::api::notifications::ChannelKind;
use common::id::ChannelId;
use common::rights::UserRole;
use serde::{Deserialize, Serialize};

use crate::limits::{CHANNELS_MAX, CHANNELS_PER_AUTHOR_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::scopes;
use crate::records::notifications::{Channel, Heartbeat, MailServer, Subscription};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::users::Scope;
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;
use crate::users::rights;

/// Adds a channel. Adding the same channel again changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddChannel(pub Subscription);

impl LogCommand for AddChannel {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(audit_message("added", &self.0))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        check_text("the receiver of a channel", &self.0.receiver)?;
        if self.0.kind == ChannelKind::Email && state.notifications.mail_server.is_none() {
            let reason = "the cluster has no mail server: an administrator sets one with `pm notify mail-server`";
            return Err(RejectionCode::Invalid.with(reason));
        }

        if channel_of(state, &self.0).is_some() {
            return Ok(Outcome::Done);
        }

        let author_count = state.channels().filter(|(_, channel)| channel.added_by == change.author).count();
        if state.channels().count() >= CHANNELS_MAX || author_count >= CHANNELS_PER_AUTHOR_MAX {
            let reason = format!(
                "a cluster has at most {CHANNELS_MAX} channels, and {CHANNELS_PER_AUTHOR_MAX} from one user: \
                 remove some"
            );
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        let author = change.author.clone();
        insert_channel(change, self.0.clone(), author);
        Ok(Outcome::Done)
    }
}

/// Removes a channel with its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveChannel(pub ChannelId);

impl LogCommand for RemoveChannel {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        Some(audit_message("removed", &state.channel(self.0)?.subscription))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.notifications.channels.remove(&self.0);
        Ok(Outcome::Done)
    }
}

fn audit_message(verb: &str, subscription: &Subscription) -> AuditMessage {
    let text = format!("{verb} notifications to {}", subscription.receiver);
    match subscription.user {
        Some(_) => AuditMessage::access(text),
        None => AuditMessage::new(subscription.scope, text),
    }
}

/// Sets the server that sends email.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetMailServer(pub MailServer);

impl LogCommand for SetMailServer {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("set the mail server to {}", self.0.url);
        Some(AuditMessage::cluster(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        check_text("the URL of the mail server", &self.0.url)?;
        check_text("the sender's address", &self.0.from)?;
        change.state.notifications.mail_server = Some(self.0.clone());
        Ok(Outcome::Done)
    }
}

/// Sets the outside monitor, or removes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetHeartbeat(pub Option<Heartbeat>);

impl LogCommand for SetHeartbeat {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster(match &self.0 {
            Some(heartbeat) => format!("set the heartbeat to {}", heartbeat.receiver),
            None => "ended the heartbeat".to_owned(),
        }))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.notifications.heartbeat.clone_from(&self.0);
        Ok(Outcome::Done)
    }
}

/// The channel with this subscription.
pub fn channel_of(state: &State, subscription: &Subscription) -> Option<ChannelId> {
    state.channels().find(|(_, channel)| channel.subscription == *subscription).map(|(id, _)| id)
}

/// True if a channel may be told about something in this scope.
pub fn concerns(state: &State, subscription: &Subscription, scope: Scope) -> bool {
    let may_see = |name| {
        let grants = state.people.persons.get(name).map(|user| rights::grants_of(state, user));
        grants
            .into_iter()
            .flatten()
            .any(|grant| grant.role >= UserRole::Viewer && scopes::covers(state, grant.scope, scope))
    };
    scopes::covers(state, subscription.scope, scope) && subscription.user.as_ref().is_none_or(may_see)
}

pub(crate) fn insert_channel(change: &mut Transition<'_>, subscription: Subscription, added_by: Option<String>) {
    let channel =
        Channel { subscription, created: change.now(), added_by, outbox: VecDeque::new(), dropped: 0, failure: None };

    let live_channels: Vec<ChannelId> = change.state.channels().map(|(id, _)| id).collect();
    let notifications = &mut change.state.notifications;
    notifications.channels.retain(|id, _| live_channels.contains(id));
    notifications.last_channel = notifications.last_channel.saturating_add(1);
    notifications.channels.insert(ChannelId(notifications.last_channel), channel);
}
