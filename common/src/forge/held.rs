//! The reason why the newest commit of a branch is not live.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Why the newest commit of an application's branch is not live.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HeldCommit {
    /// The full hash; none if the cluster cannot tell which commit is the newest.
    pub commit: Option<String>,
    /// The kind of reason.
    pub cause: HoldCause,
    /// The reason in words, such as "commit 1a2b3c4 has failed its checks: tests".
    pub reason: String,
    /// The advice, as a clause with its command in backticks.
    pub next: Option<String>,
}

impl std::fmt::Display for HeldCommit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.reason)?;
        if let Some(next) = &self.next {
            write!(f, "; {next}")?;
        }
        Ok(())
    }
}

/// The kinds of reasons why a commit is not live.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HoldCause {
    /// The commit waits for its checks or for other pushes, or it has no checks and may only concern other folders.
    Waiting,
    /// The commit's checks have failed or timed out, or it has none.
    FailedChecks,
    /// A rollback or a manual deployment has made another release live.
    Rollback,
    /// The branch was moved to an earlier commit.
    ForcePush,
    /// The forge refuses the credentials.
    RefusedToken,
    /// The repository could not be read for another reason.
    Unreadable,
    /// The repository was renamed, and its old address has stopped working.
    Renamed,
    /// The commit's deployment has failed, or needs an approval.
    FailedDeployment,
}
