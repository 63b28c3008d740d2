//! Workflows of Microsoft Teams, which take an Adaptive Card.

use common::api::notifications::Notification;
use reqwest::{RequestBuilder, Url};
use serde_json::json;

use super::details;

pub(super) fn request(request: RequestBuilder, _: &Url, message: &Notification) -> RequestBuilder {
    // Unlike a `TextBlock`, a `TextRun` is not Markdown.
    let block = |text: &str, weight: &str| {
        let run = json!({ "type": "TextRun", "text": text, "weight": weight });
        json!({ "type": "RichTextBlock", "inlines": [run] })
    };
    let card = json!({
        "type": "AdaptiveCard",
        "version": "1.2",
        "body": [block(&message.title, "bolder"), block(&details(message), "default")],
    });
    let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "content": card });
    request.json(&json!({ "type": "message", "attachments": [attachment] }))
}
