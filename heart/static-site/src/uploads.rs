//! Prevents kept files from running as pages of the site, because visitors may have uploaded them.

use http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Response};

use super::body::ResponseBody;
use super::content_type::content_type;

/// The mark of a response with a kept file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Upload {
    /// True if its name makes it a page. A response with status 304 has no type that would show this.
    is_page: bool,
}

impl Upload {
    pub(super) fn named(name: &str) -> Self {
        Self { is_page: can_run_scripts(content_type(name)) }
    }
}

/// Adds the headers for a marked response. This comes last, so that no rule in `_headers` replaces them.
pub(super) fn confine(response: &mut Response<ResponseBody>) {
    let Some(upload) = response.extensions().get::<Upload>().copied() else {
        return;
    };

    let headers = response.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    let media_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    // Other types get no sandbox, in which some browsers would not show a PDF or play a video.
    if upload.is_page || can_run_scripts(media_type) {
        // Browsers enforce every policy, so the site's own still applies.
        headers.append(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
}

/// True for HTML, and for SVG and other XML, which can embed it.
fn can_run_scripts(media_type: &str) -> bool {
    media_type.contains("html") || media_type.contains("xml")
}
