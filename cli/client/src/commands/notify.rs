//! `pm notify`: channels that are told when something goes wrong.

use clap::{Args, Subcommand};
use common::api::NoQuery;
use common::api::notifications::{
    ADD, ChannelKind, ChannelScope, ChannelView, HEARTBEAT, HeartbeatRequest, LIST, MailServerRequest, NewChannel,
    REMOVE, SET_HEARTBEAT, SET_MAIL_SERVER, TEST,
};
use common::id::{ApplicationName, ChannelId, WorkspaceStub};
use common::secret::Secret;
use host::printable;
use serde_json::json;

use super::login::Secrets;
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::{table, variant_name};

#[derive(Debug, Subcommand)]
pub(crate) enum NotifyVerb {
    /// Add a channel. The URL of a webhook is a secret: it is asked for, or read from standard input.
    Add(AddArguments),
    /// List the channels, with the messages that could not be delivered.
    List,
    /// Send a test message.
    Test {
        /// The channel's number.
        channel: u64,
    },
    /// Remove a channel.
    Remove {
        /// The channel's number.
        channel: u64,
    },
    /// Set the SMTP server that sends all email.
    MailServer(MailServerArguments),
    /// Call an outside monitor every minute for as long as the cluster works.
    Heartbeat {
        /// The monitor's URL. If omitted, it is asked for, so that other users of this machine cannot see it.
        #[arg(id = "monitor", value_name = "URL")]
        #[arg(value_parser = |text: &str| Ok::<_, String>(Secret::new(text.to_owned())))]
        url: Option<Secret>,
        /// End the heartbeat.
        #[arg(long, conflicts_with = "monitor")]
        off: bool,
    },
}

/// Arguments of `pm notify add`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm notify add slack --app shop               asks for the webhook's URL
  pm notify add email ops@example.com          for the whole cluster
  pm notify add ntfy --me < topic-url.txt      for everything that you may see")]
pub(crate) struct AddArguments {
    /// email, slack, mattermost, discord, teams, telegram, ntfy or webhook.
    #[arg(value_parser = parse_channel_kind)]
    kind: ChannelKind,
    /// The address, for email.
    address: Option<String>,
    /// Only about this application, in the workspace that `--workspace` names.
    #[arg(long, value_name = "APP", group = "scope")]
    app: Option<ApplicationName>,
    /// Only about the applications of this workspace.
    #[arg(long = "in", value_name = "WORKSPACE", group = "scope")]
    within: Option<WorkspaceStub>,
    /// About everything that you may see. The channel is removed with your account.
    #[arg(long, group = "scope")]
    me: bool,
}

/// Arguments of `pm notify mail-server`.
#[derive(Debug, Args)]
pub(crate) struct MailServerArguments {
    /// `smtp://HOST[:PORT]` for STARTTLS, or `smtps://HOST[:PORT]`.
    #[arg(value_name = "SERVER")]
    server: String,
    /// The sender's address.
    #[arg(long, value_name = "ADDRESS")]
    from: String,
    /// The name to log in with. Its password is asked for, or read from standard input.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
}

fn parse_channel_kind(text: &str) -> Result<ChannelKind, String> {
    let expected = "email, slack, mattermost, discord, teams, telegram, ntfy or webhook";
    serde_json::from_value(text.to_ascii_lowercase().into()).map_err(|_| format!("use {expected}"))
}

pub(crate) async fn run(connection: &Connection, verb: &NotifyVerb) -> CommandResult {
    let client = &connection.client;
    let output = connection.output;
    match verb {
        NotifyVerb::Add(arguments) => add(connection, arguments).await,
        NotifyVerb::List => {
            let channels = client.get(&LIST, (), &NoQuery {}).await;
            // Only administrators may see the heartbeat, so a failure is ignored.
            let heartbeat = client.get(&HEARTBEAT, (), &NoQuery {}).await.ok().and_then(|view| view.receiver);
            let heartbeat = heartbeat.map(|host| format!("\nThe heartbeat calls {host} every minute."));
            output.result(&channels.map_err(connection.failed(LIST.action))?, |channels| {
                human(channels) + &heartbeat.unwrap_or_default()
            })
        }
        NotifyVerb::Test { channel } => {
            client.change(&TEST, ChannelId(*channel), &(), None).await.map_err(connection.failed(TEST.action))?;
            output.result(&json!({ "tested": channel }), |_| "The receiver has accepted the message.".to_owned())
        }
        NotifyVerb::Remove { channel } => {
            connection.change(&REMOVE, ChannelId(*channel), &(), REMOVE.action).await?;
            output.result(&json!({ "removed": channel }), |_| format!("Removed channel {channel}."))
        }
        NotifyVerb::Heartbeat { off: true, .. } => set_heartbeat(connection, None).await,
        NotifyVerb::Heartbeat { url, off: false } => {
            let url = url.clone().map_or_else(|| Secrets::new(SET_HEARTBEAT.action).ask("URL"), Ok)?;
            set_heartbeat(connection, Some(url)).await
        }
        NotifyVerb::MailServer(arguments) => set_mail_server(connection, arguments).await,
    }
}

async fn add(connection: &Connection, arguments: &AddArguments) -> CommandResult {
    let usage = |reason| Err(CommandError::usage(ADD.action, reason));
    let address = match (arguments.kind, &arguments.address) {
        (ChannelKind::Email, Some(address)) => Secret::new(address.clone()),
        (ChannelKind::Email, None) => return usage("the email address is missing"),
        (_, Some(_)) => {
            return usage(
                "a webhook's URL is a secret, and other users can see arguments: leave it out, and paste it when asked",
            );
        }
        (_, None) => Secrets::new(ADD.action).ask("URL")?,
    };

    let scope = match (connection.application_id(arguments.app.as_ref()).await?, &arguments.within) {
        (Some(application), _) => ChannelScope::Application(application),
        (None, Some(workspace)) => ChannelScope::Workspace(workspace.clone()),
        (None, None) if arguments.me => ChannelScope::User,
        (None, None) => ChannelScope::Cluster,
    };

    let request = NewChannel { kind: arguments.kind, address, scope };
    let key = idempotency_key()?;
    let added =
        connection.client.change(&ADD, (), &request, Some(&key)).await.map_err(connection.failed(ADD.action))?;
    connection.print(&added, |channel| {
        let id = channel.id;
        let scope_text = describe_scope(channel);
        format!("Added channel {id}, for {scope_text}. `pm notify test {id}` sends a test message.")
    })
}

async fn set_mail_server(connection: &Connection, arguments: &MailServerArguments) -> CommandResult {
    let action = SET_MAIL_SERVER.action;
    let ask = |user: &String| Secrets::new(action).ask(&format!("Password of {user}"));
    let request = MailServerRequest {
        url: arguments.server.clone(),
        from: arguments.from.clone(),
        user: arguments.user.clone(),
        password: arguments.user.as_ref().map(ask).transpose()?,
    };
    connection.change(&SET_MAIL_SERVER, (), &request, action).await?;
    connection.print(&json!({ "url": request.url }), |_| {
        "Saved. Add a receiver with `pm notify add email ADDRESS`.".to_owned()
    })
}

async fn set_heartbeat(connection: &Connection, url: Option<Secret>) -> CommandResult {
    let is_on = url.is_some();
    connection.change(&SET_HEARTBEAT, (), &HeartbeatRequest { url }, SET_HEARTBEAT.action).await?;
    let text = if is_on {
        "The monitor has responded. The cluster calls it every minute: let it alert you after three minutes of silence."
    } else {
        "Ended the heartbeat."
    };
    connection.print(&json!({ "heartbeat": is_on }), |_| text.to_owned())
}

fn describe_scope(channel: &ChannelView) -> String {
    match (&channel.user, &channel.workspace, &channel.application) {
        (Some(user), _, _) => format!("user {user}"),
        (None, Some(workspace), Some(application)) => format!("{workspace}/{application}"),
        (None, Some(workspace), None) => format!("workspace {workspace}"),
        (None, None, _) => "the cluster".to_owned(),
    }
}

fn human(channels: &[ChannelView]) -> String {
    if channels.is_empty() {
        return "There are no channels: `pm notify add` adds one.".to_owned();
    }

    let rows = channels.iter().map(|channel| {
        vec![
            channel.id.to_string(),
            variant_name(&channel.kind),
            channel.receiver.clone(),
            describe_scope(channel),
            channel.by.clone().unwrap_or_default(),
            channel.waiting.to_string(),
            channel.dropped.to_string(),
        ]
    });

    let header = ["CHANNEL", "KIND", "RECEIVER", "FOR", "ADDED BY", "WAITING", "DROPPED"];
    let failures = channels.iter().filter_map(|channel| {
        Some(format!("channel {} fails: {}\n", channel.id, printable(channel.failure.as_ref()?)))
    });
    table(&header, rows) + &failures.collect::<String>()
}
