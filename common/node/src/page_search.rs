//! The messages with which the leader asks a heart for a page, and whether that page is an installer.
//!
//! They extend [`PageRequest`] and [`PageResponse`] with what the log does not store.

use common::api::conditions::{PageRequest, PageResponse};
use common::api::rehearsals::RehearsalLogin;
use serde::{Deserialize, Serialize};

/// A request for a page.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PageSearch {
    /// The page.
    #[serde(flatten)]
    pub request: PageRequest,
    /// True to read the page's HTML too, within the same time limit.
    #[serde(default)]
    pub seeks_installer: bool,
    /// The header with which a rehearsal logs in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<RehearsalLogin>,
}

/// The result of a [`PageSearch`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SearchedPage {
    /// The response.
    #[serde(flatten)]
    pub response: PageResponse,
    /// True if the page was searched, and is a known installer.
    #[serde(default)]
    pub is_installer: bool,
}
