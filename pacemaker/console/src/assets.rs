//! The style sheet, script and icon. They are part of the binary, and their URLs change with their contents, so that
//! browsers can cache them forever.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};

use crate::Console;

/// A static file.
#[derive(Debug)]
pub(crate) struct Asset {
    path: &'static str,
    content_type: &'static str,
    text: &'static str,
}

pub(crate) static STYLE: Asset = Asset {
    path: "/assets/console.css",
    content_type: "text/css; charset=utf-8",
    text: include_str!("../assets/console.css"),
};
pub(crate) static SCRIPT: Asset = Asset {
    path: "/assets/console.js",
    content_type: "text/javascript; charset=utf-8",
    text: concat!(
        include_str!("../assets/console.js"),
        include_str!("../assets/live.js"),
        include_str!("../assets/forms.js"),
        include_str!("../assets/commands.js"),
        include_str!("../assets/terminal.js")
    ),
};
pub(crate) static ICON: Asset =
    Asset { path: "/assets/icon.svg", content_type: "image/svg+xml", text: include_str!("../assets/icon.svg") };

impl Asset {
    /// The URL, with a hash of the contents.
    pub(crate) fn url(&self) -> String {
        let mut hasher = DefaultHasher::new();
        self.text.hash(&mut hasher);
        format!("{}?{:016x}", self.path, hasher.finish())
    }
}

pub(crate) fn routes() -> Router<Arc<Console>> {
    [&STYLE, &SCRIPT, &ICON].into_iter().fold(Router::new(), |router, asset| {
        let headers = [(CONTENT_TYPE, asset.content_type), (CACHE_CONTROL, "public, max-age=31536000, immutable")];
        router.route(asset.path, get(move || async move { (headers, asset.text) }))
    })
}
