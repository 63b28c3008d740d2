//! The pull requests and their comments in a forge's API.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Forge;
use crate::time::Timestamp;

/// A pull request of the repository itself, as the API describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedPullRequest {
    /// The number that the forge shows.
    pub number: u64,
    /// The branch and the last change of an open pull request; none if it was merged or closed.
    pub open: Option<OpenPullRequest>,
}

/// The newest commit of an open pull request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenPullRequest {
    /// The branch with its commits.
    pub branch: String,
    /// The newest commit.
    pub commit: String,
    /// The last change, which may also be a comment.
    pub updated: Timestamp,
}

impl Forge {
    /// The path of the list of open pull requests, below the repository.
    pub const fn open_pull_requests(self) -> &'static str {
        match self {
            Self::GitHub | Self::Gitea => "pulls?state=open",
            Self::GitLab => "merge_requests?state=opened",
        }
    }

    /// The path of one pull request.
    pub fn pull_request_path(self, number: u64) -> String {
        match self {
            Self::GitHub | Self::Gitea => format!("/pulls/{number}"),
            Self::GitLab => format!("/merge_requests/{number}"),
        }
    }

    /// The path that takes a new comment on a pull request.
    pub fn comments_path(self, number: u64) -> String {
        match self {
            Self::GitHub | Self::Gitea => format!("/issues/{number}/comments"),
            Self::GitLab => format!("/merge_requests/{number}/notes"),
        }
    }

    /// The path of a comment on a pull request.
    pub fn comment_path(self, number: u64, comment: u64) -> String {
        match self {
            Self::GitHub | Self::Gitea => format!("/issues/comments/{comment}"),
            Self::GitLab => format!("/merge_requests/{number}/notes/{comment}"),
        }
    }

    /// Reads a pull request. None if it is open and from a fork, or if the forge has left out a fact.
    pub fn read_pull_request(self, body: &Value) -> Option<ListedPullRequest> {
        let [number, branch, commit, source, target] = match self {
            Self::GitHub | Self::Gitea => ["/number", "/head/ref", "/head/sha", "/head/repo/id", "/base/repo/id"],
            Self::GitLab => ["/iid", "/source_branch", "/sha", "/source_project_id", "/target_project_id"],
        };
        let text = |pointer: &str| body.pointer(pointer)?.as_str();
        let id = |pointer: &str| body.pointer(pointer)?.as_u64();

        let open = match text("/state")? {
            "closed" | "merged" => None,
            "open" | "opened" if id(source)? == id(target)? => Some(OpenPullRequest {
                branch: text(branch)?.to_owned(),
                commit: text(commit)?.to_owned(),
                updated: read_time(text("/updated_at")?)?,
            }),
            _ => return None,
        };
        Some(ListedPullRequest { number: id(number)?, open })
    }
}

fn read_time(text: &str) -> Option<Timestamp> {
    let time: jiff::Timestamp = text.parse().ok()?;
    u64::try_from(time.as_millisecond()).ok().map(Timestamp)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn on_github(state: &str, source: u64) -> Value {
        json!({
            "number": 7, "state": state, "updated_at": "1970-01-01T01:00:01+01:00",
            "head": { "ref": "idea", "sha": "1a2b", "repo": { "id": source } }, "base": { "repo": { "id": 1 } },
        })
    }

    #[test]
    fn open_pull_request_is_read_from_each_forge() {
        let on_gitlab = json!({
            "iid": 7, "state": "opened", "updated_at": "1970-01-01T00:00:01.000Z", "source_branch": "idea",
            "sha": "1a2b", "source_project_id": 1, "target_project_id": 1,
        });
        let open = OpenPullRequest { branch: "idea".to_owned(), commit: "1a2b".to_owned(), updated: Timestamp(1_000) };
        let expected = Some(ListedPullRequest { number: 7, open: Some(open) });

        assert_eq!(Forge::GitHub.read_pull_request(&on_github("open", 1)), expected);
        assert_eq!(Forge::GitLab.read_pull_request(&on_gitlab), expected);
    }

    #[test]
    fn only_an_explicit_state_closes_a_pull_request_and_forks_are_left_out() {
        let read = |body: Value| Forge::Gitea.read_pull_request(&body);

        assert_eq!(read(on_github("closed", 1)), Some(ListedPullRequest { number: 7, open: None }));
        assert_eq!(read(on_github("open", 2)), None);
        assert_eq!(read(json!({ "number": 7 })), None);
        assert_eq!(read(json!({ "message": "not found", "state": "closed" })), None);
    }
}
