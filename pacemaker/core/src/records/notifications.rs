//! Channels for notifications, the problems that they were told about, and the messages that wait for them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use common::api::notifications::{ChannelKind, Notification};
use common::id::ChannelId;
use common::time::Timestamp;
use common::user::UserName;
use serde::{Deserialize, Serialize};

use crate::records::settings::Sealed;
use crate::records::users::Scope;

/// Everything about notifications.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notifications {
    /// The last number of a channel.
    pub last_channel: u64,
    /// The last number of a delivery.
    pub last_delivery: u64,
    /// The channels.
    pub channels: BTreeMap<ChannelId, Channel>,
    /// The problems that are not over, by cause.
    pub incidents: BTreeMap<String, Incident>,
    /// The server that sends email.
    pub mail_server: Option<MailServer>,
    /// The monitor that is called while the cluster works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heartbeat: Option<Heartbeat>,
}

impl Notifications {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The receiver and the scope of messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The format.
    pub kind: ChannelKind,
    /// The email address or URL.
    pub address: Sealed,
    /// The part of the address that is not secret.
    pub receiver: String,
    /// The subscription's scope.
    pub scope: Scope,
    /// The user who owns the channel. The channel only gets notifications that this user may see.
    pub user: Option<UserName>,
}

/// A subscription, and the state of its messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channel {
    /// The receiver and the scope of messages.
    pub subscription: Subscription,
    /// When it was added.
    pub created: Timestamp,
    /// The user who added it.
    #[serde(rename = "by")]
    pub added_by: Option<String>,
    /// The messages that wait, oldest first.
    pub outbox: VecDeque<Delivery>,
    /// The number of dropped messages.
    pub dropped: u64,
    /// Why the last attempt failed, unless a later one succeeded.
    pub failure: Option<String>,
}

/// A message for one channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// Unique in the cluster, so that a receiver can recognize a repetition.
    pub number: u64,
    /// When it was queued.
    pub at: Timestamp,
    /// The message.
    pub notification: Notification,
}

/// A problem that channels were told about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// The incident's scope.
    pub place: Scope,
    /// The title of its last message.
    pub title: String,
    /// The time of the last event, if it consists of events, such as failed deployments.
    pub event: Option<Timestamp>,
    /// True once it has been an outage.
    pub is_outage: bool,
    /// The channels that were notified of the incident.
    #[serde(rename = "told")]
    pub notified_channels: BTreeSet<ChannelId>,
}

/// An SMTP server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailServer {
    /// `smtp://HOST[:PORT]` or `smtps://HOST[:PORT]`.
    pub url: String,
    /// The sender's address.
    pub from: String,
    /// The name and the password to log in with.
    pub login: Option<(String, Sealed)>,
}

/// An outside monitor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The heartbeat's URL.
    pub address: Sealed,
    /// The URL's host, which is not secret.
    pub receiver: String,
}
