//! Topics of ntfy.

use common::api::notifications::Notification;
use reqwest::{RequestBuilder, Url};

use super::details;

pub(super) fn request(request: RequestBuilder, _: &Url, message: &Notification) -> RequestBuilder {
    let (tag, priority) = if message.is_over { ("white_check_mark", "default") } else { ("warning", "high") };
    // In the query, because a header takes only ASCII.
    let query = [("title", message.title.as_str()), ("tags", tag), ("priority", priority)];
    request.query(&query).body(details(message))
}
