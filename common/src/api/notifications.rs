//! Channels for notifications, and the mail server that sends email notifications.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, ApplicationName, ChannelId, WorkspaceStub};
use crate::rights::UserRole;
use crate::secret::Secret;
use crate::user::UserName;

/// List the channels that the caller may see.
pub const LIST: Endpoint<(), NoQuery, (), Json<Vec<ChannelView>>> =
    Endpoint::get("/v1/channels", "list the channels", "List the channels for notifications").in_any_scope();

/// Add a channel. Its scope decides which role the caller needs.
pub const ADD: Endpoint<(), NoQuery, Json<NewChannel>, Json<ChannelView>> =
    Endpoint::post("/v1/channels", "add the channel", "Add a channel for notifications")
        .success_status(201)
        .role(UserRole::Viewer)
        .in_any_scope();

/// Remove a channel, with the messages that wait for it.
pub const REMOVE: Endpoint<ChannelId, NoQuery, (), ()> =
    Endpoint::delete("/v1/channels/{channel}", "remove the channel", "Remove a channel for notifications")
        .success_status(204)
        .role(UserRole::Viewer)
        .in_any_scope();

/// Send a test message, and wait until the receiver has accepted it.
pub const TEST: Endpoint<ChannelId, NoQuery, (), ()> =
    Endpoint::post("/v1/channels/{channel}/test", "send a test message", "Send a test message to a channel")
        .without_idempotency_key()
        .success_status(204)
        .role(UserRole::Viewer)
        .in_any_scope();

/// Show the mail server.
pub const MAIL_SERVER: Endpoint<(), NoQuery, (), Json<Option<MailServerView>>> =
    Endpoint::get("/v1/mail-server", "show the mail server", "Show the server that sends notifications by email")
        .role(UserRole::Admin)
        .linearizable();

/// Set the server that sends all email.
pub const SET_MAIL_SERVER: Endpoint<(), NoQuery, Json<MailServerRequest>, ()> =
    Endpoint::put("/v1/mail-server", "set the mail server", "Set the server that sends notifications by email")
        .success_status(204)
        .role(UserRole::Admin);

/// Show the heartbeat.
pub const HEARTBEAT: Endpoint<(), NoQuery, (), Json<HeartbeatView>> =
    Endpoint::get("/v1/heartbeat", "show the heartbeat", "Show the monitor that the cluster calls every minute")
        .role(UserRole::Admin)
        .linearizable();

/// Set or end the heartbeat.
pub const SET_HEARTBEAT: Endpoint<(), NoQuery, Json<HeartbeatRequest>, ()> = Endpoint::put(
    "/v1/heartbeat",
    "set the heartbeat",
    "Set the URL that the cluster calls every minute while it works; it is tried first",
)
.success_status(204)
.role(UserRole::Admin);

/// The request to set the heartbeat.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HeartbeatRequest {
    /// The monitor's URL, which is never shown again. None ends the heartbeat.
    pub url: Option<Secret>,
}

/// The heartbeat.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HeartbeatView {
    /// The monitor's host; none if there is no heartbeat.
    pub receiver: Option<String>,
}

/// The format of a channel's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChannelKind {
    /// Email, through the cluster's mail server.
    Email,
    /// An incoming webhook of Slack.
    Slack,
    /// An incoming webhook of Mattermost.
    Mattermost,
    /// A webhook of Discord.
    Discord,
    /// A workflow of Microsoft Teams.
    Teams,
    /// `sendMessage` of a Telegram bot, with `chat_id` in the query.
    Telegram,
    /// A topic of ntfy.
    Ntfy,
    /// Any program, which gets a [`Notification`] as JSON.
    Webhook,
}

/// The scope of a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChannelScope {
    /// Everything that the calling user may see, now and later.
    User,
    /// One application.
    Application(ApplicationId),
    /// The applications of a workspace.
    Workspace(WorkspaceStub),
    /// All applications, and the machines.
    Cluster,
}

/// The request to add a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewChannel {
    /// The format.
    pub kind: ChannelKind,
    /// The email address, or the webhook's URL, which is never shown again.
    pub address: Secret,
    /// The channel's scope.
    pub scope: ChannelScope,
}

/// A channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChannelView {
    /// The channel's ID.
    pub id: ChannelId,
    /// The format.
    pub kind: ChannelKind,
    /// The email address, or the host of the URL.
    pub receiver: String,
    /// The user whose own channel it is.
    pub user: Option<UserName>,
    /// The workspace that it is limited to.
    pub workspace: Option<WorkspaceStub>,
    /// The application that it is limited to.
    pub application: Option<ApplicationName>,
    /// The user who added it.
    pub by: Option<String>,
    /// Messages that have not been delivered yet.
    pub waiting: u64,
    /// Messages that were given up.
    pub dropped: u64,
    /// Why the last attempt failed, unless a later one succeeded.
    pub failure: Option<String>,
}

/// The server that sends email, without its password.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MailServerView {
    /// `smtp://HOST[:PORT]` or `smtps://HOST[:PORT]`.
    pub url: String,
    /// The sender's address.
    pub from: String,
    /// The name to log in with.
    pub user: Option<String>,
}

/// The request to set the mail server.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MailServerRequest {
    /// `smtp://HOST[:PORT]` for STARTTLS, or `smtps://HOST[:PORT]`.
    pub url: String,
    /// The sender's address.
    pub from: String,
    /// The name to log in with.
    pub user: Option<String>,
    /// The password for the mail server. If it is omitted and `url` and `user` are unchanged, the stored one stays.
    pub password: Option<Secret>,
}

/// A message about one cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Notification {
    /// Identifies the cause: the same in the message that it is over.
    pub cause: String,
    /// True if the problem is over.
    pub is_over: bool,
    /// A summary in one line.
    pub title: String,
    /// The reason, and the command that helps.
    pub text: String,
    /// The last lines of the output; may be empty.
    pub output: String,
}
