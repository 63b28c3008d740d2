//! The connection of an application with a repository.

use std::collections::BTreeMap;

use common::forge::Forge;
use common::forge::verdict::Verdict;
use common::id::Generation;
use common::repository::{FetchError, Fetched, ProjectFolder};
use common::revision::Revision;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::records::settings::Sealed;

/// The number that stands for the branch. All other numbers identify pull requests.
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
    /// True if each commit of the branch is rehearsed before it is deployed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rehearses: bool,
    /// True if a commit is also held back when no page has worked in its rehearsal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_pass: bool,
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
    /// What the cluster does and knows apart from webhooks.
    #[serde(default, skip_serializing_if = "common::rules::is_default")]
    pub watch: Watch,
}

impl Repository {
    /// A copy with only the settings that the user has chosen.
    pub(crate) fn settings(&self) -> Self {
        let watch =
            Watch { polls: self.watch.polls, waits_for_checks: self.watch.waits_for_checks, ..Watch::default() };
        Self { wanted: BTreeMap::new(), fetches: Vec::new(), watch, ..self.clone() }
    }
}

/// The state of the cluster's own looks at a repository, in which it checks for new commits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// True if the cluster looks for new commits at intervals.
    pub polls: bool,
    /// True if a commit is deployed only after its checks have passed.
    pub waits_for_checks: bool,
    /// The forge at which the cluster has created the webhook.
    pub hook_forge: Option<Forge>,
    /// The URL of that webhook. The cluster's address may have changed since.
    #[serde(default)]
    pub hook_url: Option<String>,
    /// True if a webhook or a user has asked for a look.
    pub is_asked: bool,
    /// The last request or fetch. A look that began before it is out of date.
    pub changed: Generation,
    /// The newest commit that the cluster has seen.
    pub head: Option<Head>,
    /// Since when and why the looks fail.
    pub failing: Option<(Timestamp, String)>,
    /// The facts that earlier looks have found.
    #[serde(default, skip_serializing_if = "common::rules::is_default")]
    pub findings: LookFindings,
    /// The commit that the branch last deployed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployed: Option<DeployedCommit>,
    /// The forge that sent the last webhook. It gets the results of deployments.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sender: Option<Forge>,
}

/// The facts about a repository that outlast its newest commit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LookFindings {
    /// True once a commit has had checks. Only the replay of older logs needs it.
    pub has_checks: bool,
    /// True if the looks fail because the credentials are refused.
    pub is_refused: bool,
    /// The URL to which the forge redirects.
    pub renamed_to: Option<String>,
}

/// A commit that was deployed from the branch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployedCommit {
    /// The commit's ID.
    pub commit: String,
    /// The revision of the resulting release. It is an older commit if the application's folder had not changed.
    pub release: Option<Revision>,
}

/// The newest commit of a branch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The commit's ID.
    pub commit: String,
    /// When it was first seen.
    pub seen: Timestamp,
    /// Whether it is deployed. After [`Verdict::Deploy`], no look changes anything.
    pub verdict: Verdict,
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
    /// The commit whose checks have passed; none for the newest commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// True if the user who asked for the fetch has agreed to the warnings of its deployment.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_consent: bool,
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
    /// The failure with its code and fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<FetchError>,
}
