//! Incoming webhooks of Slack.

use common::api::notifications::Notification;
use reqwest::{RequestBuilder, Url};
use serde_json::json;

use super::code_block;

pub(super) fn request(request: RequestBuilder, _: &Url, message: &Notification) -> RequestBuilder {
    let text = format!("*{}*\n{}", message.title, code_block(message));
    // Slack takes these characters for links and mentions, even in a block of code.
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    request.json(&json!({ "text": text }))
}
