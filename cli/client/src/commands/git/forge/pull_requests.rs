//! The tasks for previews: listing pull requests, comparing one with its base, and writing the cluster's comment.

use common::forge::Forge;
use common::forge::pull_requests::ListedPullRequest;
use common::repository::{FetchTask, ForgeResult};
use reqwest::{Method, StatusCode};
use serde_json::json;

use super::{ForgeApi, ForgeError, read};
use crate::commands::deploy::Deployment;
use crate::error::CommandResult;
use crate::projects::source::{Credentials, RemoteRevision};

impl ForgeApi<'_> {
    /// Adds the open pull requests to `listed`. A list may be incomplete, so each known one that it lacks is asked for.
    pub(super) async fn list_pull_requests(
        &self,
        known: &[u64],
        listed: &mut Vec<ListedPullRequest>,
    ) -> Result<(), ForgeError> {
        let open = self.list(self.forge.open_pull_requests(), "").await?;
        listed.extend(open.iter().filter_map(|body| self.forge.read_pull_request(body)));

        for &number in known {
            if listed.iter().any(|entry| entry.number == number) {
                continue;
            }
            let body = match self.send(Method::GET, &self.forge.pull_request_path(number), None).await {
                // A token that has lost a permission gets this answer too, so the preview is left to expire.
                Err(ForgeError::Refused(StatusCode::NOT_FOUND)) => continue,
                response => read(response?).await?,
            };
            listed.extend(self.forge.read_pull_request(&body).filter(|entry| entry.number == number));
        }
        Ok(())
    }

    /// Replaces the text of a comment, or adds a comment if there is none. Returns its ID.
    pub(super) async fn set_comment(&self, number: u64, comment: Option<u64>, text: &str) -> Result<u64, ForgeError> {
        let body = json!({ "body": text });
        if let Some(comment) = comment {
            let method = if self.forge == Forge::GitLab { Method::PUT } else { Method::PATCH };
            match self.send(method, &self.forge.comment_path(number, comment), Some(body.clone())).await {
                Err(ForgeError::Refused(StatusCode::NOT_FOUND)) => {}
                response => return response.map(|_| comment),
            }
        }

        let response = self.send(Method::POST, &self.forge.comments_path(number), Some(body)).await?;
        read(response).await?["id"].as_u64().ok_or(ForgeError::Unreadable)
    }
}

/// Finds out whether a branch has changed anything that a deployment of the application's folder would pack.
pub(super) fn compare_folder(repository: &FetchTask, branch: &str, result: &mut ForgeResult) -> CommandResult {
    let credentials = &Credentials::from_keys(&repository.keys, &repository.url)?;
    let remote = |branch| RemoteRevision { address: &repository.url, branch, commit: None, credentials };

    let mut source = remote(Some(branch)).fetch()?;
    let top = source.directory.clone();
    let deployed = Deployment::paths_of_folder(&mut source, &repository.folder)?;

    let changes = remote(repository.branch.as_deref()).changes_in(&top)?;
    result.is_untouched =
        !changes.paths.iter().any(|path| deployed.iter().any(|part| top.join(path).starts_with(part)));
    result.commit = Some(changes.commit);
    Ok(())
}
