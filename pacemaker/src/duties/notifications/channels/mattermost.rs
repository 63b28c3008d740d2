//! Incoming webhooks of Mattermost.

use common::api::notifications::Notification;
use reqwest::{RequestBuilder, Url};
use serde_json::json;

use super::code_block;

pub(super) fn request(request: RequestBuilder, _: &Url, message: &Notification) -> RequestBuilder {
    // Mattermost rewrites Slack's `<!channel>` before it looks for blocks of code.
    let text = format!("**{}**\n{}", message.title, code_block(message)).replace("<!", "< !");
    request.json(&json!({ "text": text }))
}
