//! Sends one message to one channel. Each format has its own file.

mod discord;
mod email;
mod mattermost;
mod ntfy;
mod slack;
mod teams;
mod telegram;

use std::sync::Arc;
use std::time::Duration;

use common::api::IDEMPOTENCY_KEY;
use common::api::notifications::{ChannelKind, Notification};
use host::error_chain;
use pacemaker_core::records::notifications::{Delivery, Subscription};
use pacemaker_raft::Replica;
use reqwest::{RequestBuilder, Url};

pub(crate) use self::email::{MAIL_PASSWORD, check_mail_server};
use crate::auth::sealing::Sealer;

/// The name under which the address of a channel is sealed.
pub(crate) const CHANNEL_SEAL_NAME: &str = "PM_CHANNEL";
/// The longest address. The URL of a workflow of Teams has about 300 characters.
const ADDRESS_MAX_BYTES: usize = 2_000;

/// Sends messages; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Sender {
    pub(crate) replica: Arc<Replica>,
    pub(crate) sealer: Arc<Sealer>,
}

impl Sender {
    /// Sends a message, and waits until the receiver has accepted it. The error is for people, and has no secrets.
    pub(crate) async fn send(&self, to: &Subscription, delivery: &Delivery, timeout: Duration) -> Result<(), String> {
        let address = self.sealer.open(CHANNEL_SEAL_NAME, &to.address.0).map_err(|error| error.to_string())?;
        let cluster = self.replica.read(|state| state.cluster().map(|cluster| cluster.id.to_owned()));
        // The ID is the same in every attempt, so that a receiver can recognize a repetition.
        let id = format!("{}.{}.{}", delivery.number, delivery.at.0, cluster.unwrap_or_default());
        let message = &delivery.notification;

        let sending = async {
            let format: Format = match to.kind {
                ChannelKind::Email => return email::send(self, &address, message, &id).await,
                ChannelKind::Slack => slack::request,
                ChannelKind::Mattermost => mattermost::request,
                ChannelKind::Discord => discord::request,
                ChannelKind::Teams => teams::request,
                ChannelKind::Telegram => telegram::request,
                ChannelKind::Ntfy => ntfy::request,
                ChannelKind::Webhook => |request, _, message| request.json(message),
            };
            call(&address, |client, url| format(client.post(url.clone()).header(IDEMPOTENCY_KEY, &id), url, message))
                .await
        };

        tokio::time::timeout(timeout, sending)
            .await
            .unwrap_or_else(|_| Err(format!("no response within {}s", timeout.as_secs())))
    }
}

/// Completes a `POST` to a URL with a message.
type Format = fn(RequestBuilder, &Url, &Notification) -> RequestBuilder;

/// Sends a request to a webhook. Follows no redirect, and shows nothing of the response but its status: users choose
/// the URL, and the request comes from inside the cluster's network.
pub(super) async fn call(
    address: &str,
    request: impl FnOnce(&reqwest::Client, &Url) -> RequestBuilder,
) -> Result<(), String> {
    let url = Url::parse(address).map_err(|error| error.to_string())?;
    let failed = |error: reqwest::Error| {
        let error = error_chain(&error.without_url());
        tracing::warn!(host = url.host_str(), error, "could not reach a webhook");
        "no connection to the receiver: the pacemaker's log says why".to_owned()
    };

    let client = node::http::builder().build().map_err(failed)?;
    let status = request(&client, &url).send().await.map_err(failed)?.status();
    if status.is_success() { Ok(()) } else { Err(format!("the receiver responded with {status}")) }
}

/// Checks an address, and returns its part that is not secret. An error does not repeat the address.
pub(crate) fn receiver_of(kind: ChannelKind, address: &str) -> Result<String, &'static str> {
    if address.len() > ADDRESS_MAX_BYTES {
        return Err("The address is longer than 2,000 bytes.");
    }
    if kind == ChannelKind::Email {
        return address
            .parse::<lettre::Address>()
            .map(|address| address.to_string())
            .map_err(|_| "This is not an email address.");
    }

    let url = Url::parse(address)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
        .ok_or("The address is not a URL that starts with https:// or http://.")?;
    if kind == ChannelKind::Telegram && telegram::chat(&url).is_none() {
        return Err("The URL of a Telegram bot must end with /sendMessage?chat_id=NUMBER.");
    }
    Ok(url.host_str().unwrap_or_default().to_owned())
}

/// The reason and the output of a message, as plain text.
fn details(message: &Notification) -> String {
    format!("{}\n\n{}", message.text, message.output).trim_end().to_owned()
}

/// The details as a block of code in Markdown, so that an application's output can neither link nor mention anyone.
fn code_block(message: &Notification) -> String {
    format!("```\n{}\n```", details(message).replace("```", "'''"))
}

/// A title in bold, or as code if it could link or mention. Backslashes would not prevent either.
fn markdown_title(title: &str) -> String {
    let is_plain = |character: char| character.is_alphanumeric() || " /:,-%'".contains(character);
    if title.chars().all(is_plain) && !title.contains("://") {
        return format!("**{title}**");
    }
    format!("`{}`", title.replace('`', "'").replace(['\r', '\n'], " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_cron_neither_links_nor_mentions() {
        assert_eq!(markdown_title("shop: cron web/a failed"), "**shop: cron web/a failed**");
        assert_eq!(markdown_title("`\n@all [pay](http://x.test)"), "`' @all [pay](http://x.test)`");
    }
}
