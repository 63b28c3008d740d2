//! The connection of an application with a repository.

use std::collections::BTreeMap;

use common::forge::Forge;
use common::id::Generation;
use common::repository::{FetchError, Fetched, ProjectFolder};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::records::settings::Sealed;

/// Stands for the branch. Other numbers are those of pull requests.
pub const BRANCH: u64 = 0;

/// The repository of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    /// The URL.
    pub url: String,
    /// The branch to deploy. None for the repository's default branch.
    pub branch: Option<String>,
    /// True if pull requests are also deployed.
    pub has_previews: bool,
    /// True if visitors of new previews must sign in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_private_previews: bool,
    /// The place of the application in the repository.
    #[serde(default, skip_serializing_if = "ProjectFolder::is_default")]
    pub folder: ProjectFolder,
    /// The credentials for the repository, and the key that signs its webhooks.
    pub secrets: Sealed,
    /// The pending fetches, by [`BRANCH`] or pull request.
    #[serde(default)]
    pub wanted: BTreeMap<u64, PendingFetch>,
    /// The results of the last fetches, newest last.
    #[serde(default)]
    pub fetches: Vec<FetchRecord>,
}

/// A pending fetch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingFetch {
    /// The time of the last request. A fetch that began before it is not sufficient.
    pub asked: Generation,
    /// The branch of a pull request.
    pub branch: Option<String>,
    /// True for a closed pull request, whose preview must be removed.
    pub is_closed: bool,
    /// The service that sent the request, and gets the result.
    pub forge: Option<Forge>,
}

/// The result of a fetch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchRecord {
    /// [`BRANCH`], or the number of a pull request.
    pub pull_request: u64,
    /// When the fetch ended.
    pub ended: Timestamp,
    /// The deployed commit.
    pub fetched: Fetched,
    /// Why it was not deployed.
    pub failure: Option<String>,
    /// The same with its code and fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<FetchError>,
}
