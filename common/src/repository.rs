//! Repositories that the cluster fetches from.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::forge::Forge;
use crate::forge::checks::Checks;
use crate::forge::pull_requests::ListedPullRequest;
use crate::id::{JobId, VersionNumber};
use crate::revision::Revision;
use crate::secret::Secret;

/// The credentials for reading a repository; empty for a public one.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Keys {
    /// The user name for `password`.
    pub user: Option<String>,
    /// For HTTPS: a password or a token, which is also used to report the status of commits to the forge.
    pub password: Option<Secret>,
    /// For ssh: a private key.
    pub private_key: Option<Secret>,
    /// For SSH: the host's key, as in `known_hosts`.
    pub known_hosts: Option<String>,
}

/// The place of an application in a repository that has several.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProjectFolder {
    /// The directory to deploy; the whole repository if omitted.
    pub directory: Option<String>,
    /// The manifest, relative to that directory or else to the repository; `manifest.yml` if omitted.
    pub manifest: Option<String>,
}

impl ProjectFolder {
    /// True for the whole repository, with the usual manifest.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Takes the missing values from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self { directory: self.directory.or(other.directory), manifest: self.manifest.or(other.manifest) }
    }

    /// The folder after a request. A path that the request omits stays. An empty path, or `.`, returns to the default.
    #[must_use]
    pub fn changed_by(self, request: Self) -> Self {
        let change = |present: Option<String>, requested: Option<String>| match requested.as_deref() {
            None => present,
            Some("" | ".") => None,
            Some(_) => requested,
        };
        Self { directory: change(self.directory, request.directory), manifest: change(self.manifest, request.manifest) }
    }
}

/// A task: fetch a commit and deploy it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchTask {
    /// The URL of the repository.
    pub url: String,
    /// The branch; the repository's main branch if omitted.
    pub branch: Option<String>,
    /// The place of the application in the repository.
    #[serde(default, skip_serializing_if = "ProjectFolder::is_default")]
    pub folder: ProjectFolder,
    /// The credentials for reading the repository.
    pub keys: Keys,
    /// The forge to report the result to, if a webhook requested the deployment.
    pub forge: Option<Forge>,
}

/// The result of such a task.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fetched {
    /// The commit that was fetched.
    pub revision: Option<Revision>,
    /// The version that was deployed from it.
    pub version: Option<VersionNumber>,
    /// The URL of the deployed application.
    pub url: Option<String>,
}

/// The reason why a commit was not deployed.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FetchError {
    /// A stable code, as in the errors of `pm`.
    pub code: String,
    /// The reason in words.
    pub why: String,
    /// The advice.
    pub next: Option<String>,
    /// The end of the failed program's output, or the faults of a file.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub output: String,
    /// The job that failed, if the deployment began.
    pub job: Option<JobId>,
}

impl FetchError {
    /// The code of a repository that refuses the credentials, or needs some.
    pub const ACCESS_REFUSED: &str = "repository_refused";

    /// An error that has only a reason.
    pub fn new(why: impl Into<String>) -> Self {
        Self { code: "failed".to_owned(), why: why.into(), ..Self::default() }
    }

    /// Parses an error that is only text: an old record, or the output of a task that failed before it had a result.
    pub fn from_older_text(text: &str) -> Self {
        let rest = text.rsplit_once("\n  why: ").map_or(text, |(_, rest)| rest);
        let (why, next) = rest.rsplit_once("\n  next: ").unwrap_or((rest, ""));
        Self { next: (!next.is_empty()).then(|| next.trim().to_owned()), ..Self::new(why.trim()) }
    }

    /// The text that is stored next to the fields, and that the API shows as `failure`.
    pub fn older_text(&self) -> String {
        let next = self.next.as_ref().map(|next| format!("\n  next: {next}"));
        format!("error: could not deploy\n  why: {}{}", self.why, next.unwrap_or_default())
    }
}

/// The standard output of a task that fetches.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FetchResult {
    /// The commit, which is also known if it could not be deployed.
    #[serde(flatten)]
    pub fetched: Fetched,
    /// Set if the commit was not deployed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<FetchError>,
}

/// A task that talks to a forge, and deploys nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgeTask {
    /// The repository and its credentials.
    pub repository: FetchTask,
    /// The action to perform at the forge.
    pub action: ForgeAction,
}

/// The actions of a [`ForgeTask`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForgeAction {
    /// Find the newest commit of the branch.
    FindCommit,
    /// Find the newest commit, and read its checks.
    ReadChecks {
        /// The commit that has already passed. Reading its checks again would only use up the API's rate limit.
        except: Option<String>,
    },
    /// Replace the webhooks that have this URL.
    SetHook {
        /// The cluster's address for webhooks.
        url: String,
        /// The secret of the new webhook; without a secret, the old webhooks are only removed.
        secret: Option<Secret>,
    },
    /// List the open pull requests.
    ListPullRequests {
        /// The pull requests to ask for one by one, if the list lacks them.
        known: Vec<u64>,
    },
    /// Find out whether a branch changes the application's folder.
    CompareFolder {
        /// The branch of a pull request.
        branch: String,
    },
    /// Write the cluster's comment on a pull request.
    SetComment {
        /// The pull request.
        pull_request: u64,
        /// The comment to replace. A new comment is added without it, or if it was deleted.
        comment: Option<u64>,
        /// The text, in Markdown.
        text: String,
    },
}

/// The standard output of a [`ForgeTask`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ForgeResult {
    /// The kind of the forge, if its API was used.
    pub forge: Option<Forge>,
    /// The newest commit.
    pub commit: Option<String>,
    /// The commit's checks.
    pub checks: Checks,
    /// Why the task failed.
    pub error: Option<FetchError>,
    /// The seconds for which the forge wants no further requests.
    pub retry_after: Option<u64>,
    /// The repository's new URL, if it was renamed or transferred.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renamed_to: Option<String>,
    /// The open pull requests, and those that the forge has reported as closed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pull_requests: Vec<ListedPullRequest>,
    /// True if the compared branch does not change the application's folder.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_untouched: bool,
    /// The ID of the comment that was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<u64>,
}

/// The beginning of the names of the tokens that deploy repositories. Jobs and releases store them as their authors.
const TOKEN_PREFIX: &str = "repository of ";

/// The name of a token that deploys the repository of an application.
pub fn token_name(application: &str, suffix: &str) -> String {
    format!("{TOKEN_PREFIX}{application} {suffix}")
}

/// True if an author is a token that deploys a repository.
pub fn is_token_name(author: &str) -> bool {
    author.starts_with(TOKEN_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_of_a_folder_stays_unless_a_request_names_it() {
        let folder = |directory: Option<&str>, manifest: Option<&str>| ProjectFolder {
            directory: directory.map(str::to_owned),
            manifest: manifest.map(str::to_owned),
        };
        let present = folder(Some("site"), Some("live.yml"));

        for (request, expected) in [
            (folder(None, None), present.clone()),
            (folder(Some("shop"), None), folder(Some("shop"), Some("live.yml"))),
            (folder(Some("."), None), folder(None, Some("live.yml"))),
            (folder(None, Some("")), folder(Some("site"), None)),
        ] {
            assert_eq!(present.clone().changed_by(request), expected);
        }
    }
}
