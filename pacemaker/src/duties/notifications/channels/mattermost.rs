//! Incoming webhooks of Mattermost.

use common::api::notifications::Notification;
use reqwest::{RequestBuilder, Url};
use serde_json::json;

use super::{code_block, markdown_title};

pub(super) fn request(request: RequestBuilder, _: &Url, message: &Notification) -> RequestBuilder {
    // Mattermost rewrites Slack's `<!channel>` before it looks for blocks of code.
    let text = format!("{}\n{}", markdown_title(&message.title), code_block(message)).replace("<!", "< !");
    request.json(&json!({ "text": text }))
}
