//! Forges, which host repositories: reads their webhooks, and reports the status of commits to them.
//!
//! This module is pure: it parses text, and returns requests to send.

pub mod api;
pub mod checks;
pub mod held;
pub mod pull_requests;
pub mod verdict;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The name of the commit status.
const STATUS_NAME: &str = "paasmaker";
/// The longest description that every forge accepts.
const DESCRIPTION_MAX_CHARACTERS: usize = 140;

/// A kind of forge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Display)]
#[serde(rename_all = "lowercase")]
pub enum Forge {
    /// github.com, or GitHub Enterprise Server.
    GitHub,
    /// gitlab.com, or a self-hosted GitLab.
    GitLab,
    /// Gitea and Forgejo, including codeberg.org.
    Gitea,
}

/// The content of a webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The repository as `owner/name`, in the forge's spelling.
    pub repository: String,
    /// What happened in the repository.
    pub event: Event,
}

/// What happened in a repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A branch has new commits.
    Push {
        /// The name of the branch.
        branch: String,
        /// True for the default branch.
        is_default: bool,
    },
    /// A pull request was opened, changed or closed.
    PullRequest(PullRequest),
    /// Nothing that affects deployments.
    Other,
}

/// A pull request, or merge request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullRequest {
    /// The number that the forge shows.
    pub number: u64,
    /// The branch with its commits.
    pub branch: String,
    /// True if it was merged or closed.
    pub is_closed: bool,
    /// True if its branch is in a fork.
    pub is_from_fork: bool,
}

/// The progress of a commit's deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The commit is being deployed.
    Begun,
    /// The commit has been deployed.
    Deployed,
    /// The deployment failed.
    Failed,
}

/// The status of a commit, to report to the forge.
#[derive(Clone, Debug)]
pub struct Status<'a> {
    /// The commit.
    pub commit: &'a str,
    /// The progress of its deployment.
    pub progress: Progress,
    /// A description for users.
    pub description: &'a str,
    /// The URL of the deployed application.
    pub url: Option<&'a str>,
    /// The application and its workspace, which distinguish several statuses of one commit.
    pub context: &'a str,
}

/// A request to a forge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusRequest {
    /// The URL to send it to.
    pub url: String,
    /// The header for the token.
    pub authorization: api::TokenHeader,
    /// The body, in JSON.
    pub body: Value,
}

impl Forge {
    /// The forge that sends webhooks with these headers, and its name for the event.
    ///
    /// Gitea also sends the headers of other forges, for compatibility, so it is checked first.
    pub fn from_headers<'a>(header: impl Fn(&str) -> Option<&'a str>) -> Option<(Self, &'a str)> {
        let event_headers = [
            (Self::Gitea, "x-gitea-event"),
            (Self::Gitea, "x-forgejo-event"),
            (Self::GitLab, "x-gitlab-event"),
            (Self::GitHub, "x-github-event"),
        ];
        event_headers.into_iter().find_map(|(forge, name)| Some((forge, header(name)?)))
    }

    /// The content of a webhook; none if it does not name the repository.
    pub fn delivery(self, event: &str, payload: &Value) -> Option<Delivery> {
        let text = |path: &str| payload.pointer(path).and_then(Value::as_str);
        let repository = match self {
            Self::GitLab => text("/project/path_with_namespace")?,
            Self::GitHub | Self::Gitea => text("/repository/full_name")?,
        };
        let event = match event {
            "push" | "Push Hook" => self.push(payload),
            "Merge Request Hook" => merge_request(payload),
            // Gitea has several kinds of pull request events, distinguished by their action.
            name if name.starts_with("pull_request") => pull_request(payload),
            _ => None,
        };

        Some(Delivery { repository: repository.to_owned(), event: event.unwrap_or(Event::Other) })
    }

    fn push(self, payload: &Value) -> Option<Event> {
        let text = |path: &str| payload.pointer(path).and_then(Value::as_str);
        let branch = text("/ref")?.strip_prefix("refs/heads/")?;
        let is_deleted = text("/after")?.bytes().all(|digit| digit == b'0');
        let default_branch = match self {
            Self::GitLab => text("/project/default_branch"),
            Self::GitHub | Self::Gitea => text("/repository/default_branch"),
        };
        (!is_deleted).then(|| Event::Push { branch: branch.to_owned(), is_default: default_branch == Some(branch) })
    }

    /// The request that reports a commit's status to the forge; none for a repository URL without `https`.
    pub fn status(self, repository: &str, status: &Status<'_>) -> Option<StatusRequest> {
        let commit = status.commit;
        let description: String = status.description.chars().take(DESCRIPTION_MAX_CHARACTERS).collect();
        let name = format!("{STATUS_NAME}: {}", status.context);
        let url = format!("{}/statuses/{commit}", self.api_of(repository)?);

        let [started, deployed, failed] = match self {
            Self::GitHub | Self::Gitea => ["pending", "success", "failure"],
            Self::GitLab => ["running", "success", "failed"],
        };
        let state = match status.progress {
            Progress::Begun => started,
            Progress::Deployed => deployed,
            Progress::Failed => failed,
        };

        let target = status.url.map(|url| ("target_url", url));
        let texts = [("state", state), ("description", &description), ("context", &name)];
        let body = texts.into_iter().chain(target).map(|(name, text)| (name.to_owned(), Value::from(text)));
        Some(StatusRequest { url, authorization: self.authorization(), body: Value::Object(body.collect()) })
    }
}

/// Pull requests of GitHub and Gitea.
fn pull_request(payload: &Value) -> Option<Event> {
    let text = |path: &str| payload.pointer(path).and_then(Value::as_str);
    let is_closed = match text("/action")? {
        "opened" | "reopened" | "synchronize" | "synchronized" => false,
        "closed" => true,
        _ => return None,
    };

    let base_repo = text("/pull_request/base/repo/full_name");
    Some(Event::PullRequest(PullRequest {
        number: payload.pointer("/pull_request/number")?.as_u64()?,
        branch: text("/pull_request/head/ref")?.to_owned(),
        is_closed,
        // A deleted repository has no owner.
        is_from_fork: base_repo.is_none() || text("/pull_request/head/repo/full_name") != base_repo,
    }))
}

/// Merge requests of GitLab.
fn merge_request(payload: &Value) -> Option<Event> {
    let request = payload.get("object_attributes")?;
    let state = request.get("state").and_then(Value::as_str);
    let is_closed = match request.get("action")?.as_str()? {
        // A new label or assignee is an update too, even after the merge request was closed.
        "update" if state.is_some_and(|state| state != "opened") => return None,
        "open" | "reopen" | "update" => false,
        "close" | "merge" => true,
        _ => return None,
    };

    let base_repo = request.get("target_project_id");
    Some(Event::PullRequest(PullRequest {
        number: request.get("iid")?.as_u64()?,
        branch: request.get("source_branch")?.as_str()?.to_owned(),
        is_closed,
        is_from_fork: base_repo.is_none() || request.get("source_project_id") != base_repo,
    }))
}

/// The path in a repository's URL: `owner/name`.
pub fn path_of(address: &str) -> &str {
    let path = match address.split_once("://") {
        Some((_, rest)) => rest.split_once('/').map_or("", |(_, path)| path),
        // `git@host:owner/name`
        None => address.split_once(':').map_or("", |(_, path)| path),
    };
    let path = path.trim_matches('/');
    path.strip_suffix(".git").unwrap_or(path)
}

/// True if the forge's name for a repository matches this URL. Forges ignore case.
pub fn matches_url(repository: &str, address: &str) -> bool {
    let path = path_of(address);
    let name = repository.trim_matches('/');
    if name.is_empty() {
        return false;
    }

    // Some forges are served below a path, so only the last segments must match.
    let Some(start) = path.len().checked_sub(name.len()) else { return false };
    let Some((before, end)) = path.split_at_checked(start) else { return false };
    let starts_at_segment = before.is_empty() || before.ends_with('/');
    starts_at_segment && end.eq_ignore_ascii_case(name)
}

#[cfg(test)]
mod tests;
