//! `sendMessage` of a Telegram bot.

use common::api::notifications::Notification;
use reqwest::{RequestBuilder, Url};
use serde_json::json;

use super::details;

pub(super) fn request(request: RequestBuilder, url: &Url, message: &Notification) -> RequestBuilder {
    let text = format!("{}\n{}", message.title, details(message));
    request.json(&json!({ "chat_id": chat(url), "text": text }))
}

/// The chat that the URL's query names.
pub(super) fn chat(url: &Url) -> Option<String> {
    url.query_pairs().find(|(name, _)| name == "chat_id").map(|(_, chat)| chat.into_owned())
}
