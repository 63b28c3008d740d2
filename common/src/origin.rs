//! Where the source of an application comes from. This distinguishes projects in directories with the same name.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The longest text to record. If a path is longer, the origin is not recorded.
const TEXT_MAX_BYTES: usize = 500;

/// The best available identification of a project. `directory` is its path within the repository, empty at the top.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
// The name `Origin` is already taken by a service in the API's document.
#[schemars(rename = "ProjectOrigin")]
pub enum Origin {
    /// The repository that it was cloned from, such as `github.com/acme/shop`.
    Remote {
        /// The remote, normalized by [`address`].
        address: String,
        /// `apps/backend/`.
        directory: String,
    },
    /// A repository that was not cloned, identified by its first commit.
    FirstCommit {
        /// The full hash of the commit.
        commit: String,
        /// `apps/backend/`.
        directory: String,
    },
    /// A directory outside any repository.
    Path {
        /// The user who owns it.
        user: String,
        /// The full path.
        path: String,
    },
}

impl Origin {
    /// True if no text is too long to be recorded.
    pub fn fits_limits(&self) -> bool {
        let (Self::Remote { address: first, directory: second }
        | Self::FirstCommit { commit: first, directory: second }
        | Self::Path { user: second, path: first }) = self;
        first.len().max(second.len()) <= TEXT_MAX_BYTES
    }
}

/// For example, `github.com/acme/shop, directory apps/backend`, or `/home/alice/backend of alice`.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (location, directory) = match self {
            Self::Remote { address, directory } => (address.clone(), directory),
            Self::FirstCommit { commit, directory } => {
                let short_commit: String = commit.chars().take(7).collect();
                (format!("the repository with the first commit {short_commit}"), directory)
            }
            Self::Path { user, path } => return write!(f, "{path} of {user}"),
        };

        match directory.trim_end_matches('/') {
            "" => f.write_str(&location),
            directory => write!(f, "{location}, directory {directory}"),
        }
    }
}

/// Normalizes the URL of a remote: the same for every protocol, and without a login. None for a local directory, which
/// other machines do not have.
pub fn address(remote: &str) -> Option<String> {
    let remote = remote.trim();
    // `ext::…` is a command, as in the remotes that `pm repository remote` adds.
    if remote.contains("::") && !remote.contains('[') {
        return None;
    }

    let (host, path) = match remote.split_once("://") {
        Some(("file", _)) => return None,
        Some((_, rest)) => rest.split_once('/')?,
        // `git@github.com:acme/shop.git`
        None => match remote.split_once(':') {
            Some((host, path)) if !host.contains('/') && !path.contains('@') => (host, path),
            _ => return None,
        },
    };

    let host = host.rsplit('@').next().unwrap_or(host).to_ascii_lowercase();
    let host = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => name,
        // This colon is part of a login, and not of an address.
        Some(_) if !host.starts_with('[') => return None,
        _ => &host,
    };

    let path = path.split(['?', '#']).next().unwrap_or(path).trim_matches('/');
    let path = path.strip_suffix(".git").unwrap_or(path).trim_end_matches('/');
    (!path.is_empty()).then(|| format!("{host}/{path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_has_one_address_however_it_is_reached() {
        for remote in [
            "git@github.com:acme/shop.git",
            "ssh://git@github.com/acme/shop",
            "ssh://git@GitHub.com:22/acme/shop.git",
            "https://github.com/acme/shop.git",
            "https://ci:glpat-secret@github.com/acme/shop/",
            "http://GITHUB.COM:8080//acme/shop.git?token=secret",
            "git://github.com/acme/shop.git\n",
        ] {
            assert_eq!(address(remote).unwrap(), "github.com/acme/shop", "{remote}");
        }

        for remote in [
            "",
            "../shop",
            "/srv/git/shop.git",
            "file:///srv/git/shop.git",
            "ext::pm git serve %S shop --url https://a.example/",
            "https://github.com/",
            "https://me:secret/1@github.com/a",
        ] {
            assert_eq!(address(remote), None, "{remote}");
        }
    }
}
