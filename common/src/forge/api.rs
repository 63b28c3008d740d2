//! The addresses and bodies of a forge's API for one repository.

use serde_json::{Value, json};

use super::{Forge, path_of};

/// The header in which a forge expects a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenHeader {
    /// The name of the header.
    pub name: &'static str,
    /// The text that precedes the token in the header's value.
    pub prefix: &'static str,
}

/// A list in a forge's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListEndpoint {
    /// The path below the repository.
    pub path: String,
    /// The JSON pointer to the entries in the response.
    pub entries_pointer: &'static str,
}

impl Forge {
    /// All kinds, in the order in which an unknown host is tried.
    pub const ALL: [Self; 3] = [Self::Gitea, Self::GitLab, Self::GitHub];

    /// The kind of a well-known host.
    pub fn of_host(repository: &str) -> Option<Self> {
        let (_, host) = origin_of(repository)?;
        match host.to_ascii_lowercase().as_str() {
            "github.com" => Some(Self::GitHub),
            "gitlab.com" => Some(Self::GitLab),
            _ => None,
        }
    }

    /// The URL of a repository in the API; none for an SSH address.
    pub fn api_of(self, repository: &str) -> Option<String> {
        let (scheme, host) = origin_of(repository)?;
        let path = path_of(repository);

        Some(match self {
            Self::GitHub if Self::of_host(repository) == Some(self) => {
                format!("https://api.github.com/repos/{path}")
            }
            Self::GitHub => format!("{scheme}://{host}/api/v3/repos/{path}"),
            Self::Gitea => {
                // Gitea may be served below a path.
                let root_length = path.rmatch_indices('/').nth(1).map_or(0, |(at, _)| at.saturating_add(1));
                let (root, name) = path.split_at(root_length);
                format!("{scheme}://{host}/{root}api/v1/repos/{name}")
            }
            // The project's path must be a single segment of the URL.
            Self::GitLab => format!("{scheme}://{host}/api/v4/projects/{}", path.replace('/', "%2F")),
        })
    }

    /// The header for a token.
    pub const fn authorization(self) -> TokenHeader {
        match self {
            Self::GitHub => TokenHeader { name: "authorization", prefix: "Bearer " },
            Self::Gitea => TokenHeader { name: "authorization", prefix: "token " },
            Self::GitLab => TokenHeader { name: "private-token", prefix: "" },
        }
    }

    /// The list of a commit's latest statuses.
    pub fn statuses_list(self, commit: &str) -> ListEndpoint {
        match self {
            Self::GitHub | Self::Gitea => {
                ListEndpoint { path: format!("commits/{commit}/status"), entries_pointer: "/statuses" }
            }
            Self::GitLab => ListEndpoint { path: format!("repository/commits/{commit}/statuses"), entries_pointer: "" },
        }
    }

    /// The list of a commit's workflow runs or pipelines.
    pub fn runs_list(self, commit: &str) -> Option<ListEndpoint> {
        match self {
            Self::GitHub => Some(ListEndpoint {
                path: format!("actions/runs?head_sha={commit}"),
                entries_pointer: "/workflow_runs",
            }),
            Self::GitLab => Some(ListEndpoint { path: format!("pipelines?sha={commit}"), entries_pointer: "" }),
            Self::Gitea => None,
        }
    }

    /// The permissions that a token needs to read checks, as the forge names them.
    pub const fn permissions_for_checks(self) -> &'static str {
        match self {
            Self::GitHub => "`repo`, or read access to Contents, Actions and Commit statuses",
            Self::GitLab => "the scope `read_api`",
            Self::Gitea => "the scope `read:repository`",
        }
    }

    /// The body that creates a webhook for pushes and pull requests.
    pub fn new_hook(self, url: &str, secret: &str) -> Value {
        let config = json!({ "url": url, "content_type": "json", "secret": secret });
        let events = ["push", "pull_request"];
        match self {
            Self::GitHub => {
                json!({ "name": "web", "active": true, "events": events, "config": config })
            }
            Self::Gitea => {
                json!({ "type": "gitea", "active": true, "events": events, "config": config })
            }
            Self::GitLab => {
                json!({ "url": url, "token": secret, "push_events": true, "merge_requests_events": true })
            }
        }
    }

    /// The ID of a listed webhook, if it has this URL.
    pub fn hook_id(self, hook: &Value, url: &str) -> Option<u64> {
        let hook_url = match self {
            Self::GitHub | Self::Gitea => hook.pointer("/config/url")?,
            Self::GitLab => hook.get("url")?,
        };
        (hook_url == url).then_some(hook["id"].as_u64()?)
    }
}

/// The scheme and the host of a URL for HTTP.
fn origin_of(repository: &str) -> Option<(&str, &str)> {
    let (scheme, rest) = repository.split_once("://")?;
    let (host, _) = rest.split_once('/')?;
    // The host may follow a login.
    let host = host.rsplit_once('@').map_or(host, |(_, host)| host);
    scheme.starts_with("http").then_some((scheme, host))
}
