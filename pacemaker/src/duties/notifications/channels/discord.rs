//! Webhooks of Discord.

use common::api::notifications::Notification;
use reqwest::{RequestBuilder, Url};
use serde_json::json;

use super::{code_block, markdown_title};

pub(super) fn request(request: RequestBuilder, _: &Url, message: &Notification) -> RequestBuilder {
    let content = format!("{}\n{}", markdown_title(&message.title), code_block(message));
    request.json(&json!({ "content": content, "allowed_mentions": { "parse": [] } }))
}
