//! Repositories: the leader fetches and deploys what they want deployed.
//!
//! ```text
//! wanted ──► a token ──► pm git fetch, on a heart ──► RecordFetch
//! ```
//! This file deploys branches, and `previews` has the duties for pull requests.
//!
//! Everything can be repeated: a commit that is already current is not deployed again. So if a leader dies, only time
//! is lost.

mod previews;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::digest::Digest;
use common::id::{ApplicationId, ApplicationName, WorkspaceStub};
use common::repository::{FetchError, FetchResult, FetchTask, Keys};
use common::rights::UserRole;
use common::secret::Secret;
use common::time::Span;
use futures_util::stream;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{Command, CreateToken, Outcome, RecordFetch, Rejection, RevokeToken};
use pacemaker_core::lookups::previews::roles::PreviewRole;
use pacemaker_core::lookups::scopes::deployment_scope;
use pacemaker_core::records::repositories::PendingFetch;
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::repositories::connection;
use pacemaker_raft::{ProposeError, Proposer};
use pacemaker_views::previews::queue::{BRANCHES_AT_ONCE, DueFetch, due_branches};
use pacemaker_views::users::tokens::access_token;
use serde::{Deserialize, Serialize};

use super::runner::{AttemptOutcome, Duty};
use crate::auth::random::random_key;
use crate::context::ClusterContext;
use crate::nodes::one_off::{OneOffError, OneOffs};
use crate::nodes::task::DelegatedTask;

pub(crate) use self::previews::start_preview_duties;
pub(crate) use self::watch::RepositoryWatches;

/// The name under which the secrets of a repository are sealed.
const REPOSITORY_SEAL_NAME: &str = "PM_REPOSITORY";
/// The variable that tells a task what to fetch.
const FETCH_VARIABLE: &str = "PM_FETCH";
/// Connecting without disconnecting would need the webhook's secret, which is lost too.
const KEYS_LOST: &str = "could not decrypt its keys: disconnect the repository, then connect it";
/// The pause before a fetch is tried again if no node could run it.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// How often a fetch is tried before the failure is reported.
const TRIES: u32 = 10;
/// The lifetime of a task's token: longer than any deployment.
const TOKEN_TTL: Span = Span::seconds(24 * 3600);

/// The secrets of a repository.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Secrets {
    /// The credentials for the repository.
    pub(crate) keys: Keys,
    /// The secret with which webhooks are signed.
    pub(crate) hook: Secret,
}

impl Secrets {
    /// The secrets as they are stored in the state.
    pub(crate) fn seal(&self, context: &ClusterContext) -> serde_json::Result<Sealed> {
        let text = serde_json::to_string(self)?;
        Ok(context.sealer.seal(REPOSITORY_SEAL_NAME, &text))
    }

    /// None if they were sealed by another cluster.
    pub(crate) fn open(Sealed(sealed): &Sealed, context: &ClusterContext) -> Option<Self> {
        let text = context.sealer.open(REPOSITORY_SEAL_NAME, sealed).ok()?;
        serde_json::from_str(&text).ok()
    }
}

/// Fetches and deploys repositories; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Repositories {
    proposer: Proposer,
    context: ClusterContext,
    one_offs: OneOffs,
}

/// Why a fetch must be tried again.
#[derive(Debug, thiserror::Error)]
enum RetryReason {
    #[error(transparent)]
    DelegatedTask(#[from] OneOffError),
    #[error(transparent)]
    Proposal(#[from] ProposeError),
    #[error("{0}")]
    Refused(Rejection),
    #[error("{0}")]
    Lost(String),
    /// Something else must finish first.
    #[error("it is being removed")]
    Removing,
    /// Another attempt would not help.
    #[error("{0}")]
    Failed(String),
}

/// A commit to fetch, and the workspace in which it is deployed.
struct Fetch<'a> {
    /// The application that is connected to the repository.
    original: ApplicationId,
    /// The purpose of the workspace; none for the application's own.
    role: Option<PreviewRole>,
    wanted: &'a PendingFetch,
}

impl Duty for Repositories {
    type Key = ApplicationId;
    /// A fetch, and how often it was tried.
    type Task = (DueFetch, u32);
    const CONCURRENCY: usize = BRANCHES_AT_ONCE;

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        due_branches(state).into_iter().map(|due| (due.application, (due, 0))).collect()
    }

    async fn attempt(&self, (due, tries): &mut Self::Task) -> AttemptOutcome {
        let fetched = self.fetch(Fetch { original: due.application, role: None, wanted: &due.wanted }).await;
        let Some(result) = final_result(fetched, due, tries) else {
            return AttemptOutcome::RetryAfter(RETRY_DELAY);
        };
        match self.record(due, result).await {
            Ok(()) => AttemptOutcome::Done,
            Err(_) => AttemptOutcome::RetryAfter(RETRY_DELAY),
        }
    }
}

/// The result to record after an attempt; none if the fetch is tried again.
fn final_result(fetched: Result<FetchResult, RetryReason>, due: &DueFetch, tries: &mut u32) -> Option<FetchResult> {
    let error = match fetched {
        Ok(result) => return Some(result),
        Err(error) => error,
    };

    *tries += if matches!(error, RetryReason::Failed(_)) { TRIES } else { 1 };
    let reason = host::error_chain(&error);
    tracing::debug!(application = %due.application, reason, "could not fetch a repository");
    (*tries >= TRIES).then(|| failed(reason))
}

impl Fetch<'_> {
    /// The workspace and name under which the commit is deployed; none if it is no longer wanted.
    fn target(&self, state: &State) -> Option<(WorkspaceStub, ApplicationName)> {
        let original = state.applications().get(&self.original)?;
        let repository = original.repository.as_ref()?;
        if let Some(PreviewRole::PullRequest(number)) = self.role
            && repository.wanted.get(&number).is_none_or(|wanted| wanted.is_closed)
        {
            return None;
        }

        let workspace = match self.role {
            Some(role) => role.workspace(state, original)?,
            None => state.workspace_records().get(&original.workspace)?.stub.clone(),
        };
        Some((workspace, original.name.clone()))
    }
}

impl Repositories {
    pub(crate) fn new(proposer: &Proposer, context: &ClusterContext, one_offs: &OneOffs) -> Self {
        Self { proposer: proposer.clone(), context: context.clone(), one_offs: one_offs.clone() }
    }

    async fn propose(&self, command: Command) -> Result<Outcome, RetryReason> {
        self.proposer.propose(command).await?.map_err(RetryReason::Refused)
    }

    /// Fetches and deploys.
    async fn fetch(&self, due: Fetch<'_>) -> Result<FetchResult, RetryReason> {
        let (workspace, application) = self.context.read(|state| due.target(state)).ok_or_else(no_longer_wanted)?;
        let request = self.context.read(|state| {
            let repository = connection::repository(state, due.original).ok()?;
            let secrets = Secrets::open(&repository.secrets, &self.context)?;
            let branch = due.wanted.branch.as_ref().or(repository.branch.as_ref());
            let task = FetchTask {
                url: repository.url.clone(),
                branch: branch.cloned(),
                folder: repository.folder.clone(),
                keys: secrets.keys,
                forge: due.wanted.forge,
            };
            // A first deployment has no data to rehearse on.
            let is_live = state.current_version_of(due.original).is_some();
            let rehearse_flag = if !repository.rehearses || due.role.is_some() || !is_live {
                None
            } else if repository.requires_pass {
                Some("--require-pass".to_owned())
            } else {
                Some("--rehearse".to_owned())
            };
            Some((task, rehearse_flag))
        });
        let Some((request, rehearse_flag)) = request else {
            return Ok(failed(KEYS_LOST));
        };

        let url = request.url.clone();
        let commit_flag = due.wanted.commit.as_ref().map(|hash| format!("--commit={hash}"));
        let consent_flag = due.wanted.has_consent.then(|| "--yes".to_owned());
        let flags = [commit_flag, rehearse_flag, consent_flag].into_iter().flatten();
        let request = serde_json::to_string(&request).map_err(|error| RetryReason::Lost(error.to_string()))?;

        let token = self.issue_token(&workspace, &application).await?;
        let arguments = ["git", "fetch", application.as_str()];
        let task = DelegatedTask {
            arguments: arguments.map(str::to_owned).into_iter().chain(flags).collect(),
            secrets: BTreeMap::from([("PM_TOKEN", token.clone()), (FETCH_VARIABLE, Secret::new(request))]),
            workspace,
            application,
            tools: Vec::new(),
        };

        let outcome = tokio::select! {
            outcome = self.run_task(task) => outcome,
            () = self.until_unwanted(&due, &url) => Err(RetryReason::Lost("the fetch is no longer wanted".to_owned())),
        };
        self.revoke_token(&token).await;
        outcome
    }

    /// Resolves when the application is disconnected from this address, or the pull request is closed.
    async fn until_unwanted(&self, fetch: &Fetch<'_>, url: &str) {
        let check = |state: &State| {
            let repository = connection::repository(state, fetch.original);
            let is_wanted = repository.is_ok_and(|repository| repository.url == url) && fetch.target(state).is_some();
            (!is_wanted).then_some(())
        };
        self.context.replica.wait_for(check).await;
    }

    async fn run_task(&self, task: DelegatedTask) -> Result<FetchResult, RetryReason> {
        let result = self.one_offs.run_task(task, stream::empty()).await?.finish().await;
        let Some(code) = result.end.code else {
            return Err(RetryReason::Lost(result.end.message.unwrap_or_default()));
        };

        // A task that has failed may have printed no result. Its error output is used below.
        let parsed = serde_json::from_slice::<FetchResult>(&result.output);
        if code == 0
            && let Err(error) = &parsed
        {
            // The commit may have been deployed, so this is not a failure. The error's text could quote the output.
            tracing::warn!(
                cause = ?error.classify(),
                output_bytes = result.output.len(),
                "could not parse the result of a successful fetch: recording it without a commit"
            );
        }

        let mut outcome = parsed.unwrap_or_default();
        if code != 0 && outcome.error.is_none() {
            let errors = String::from_utf8_lossy(&result.errors);
            outcome.error = Some(FetchError::from_older_text(&errors));
        }
        Ok(outcome)
    }

    /// Creates the token with which a task can deploy this application, and no other.
    async fn issue_token(
        &self,
        workspace: &WorkspaceStub,
        application: &ApplicationName,
    ) -> Result<Secret, RetryReason> {
        let scope = self
            .context
            .read(|state| deployment_scope(state, workspace, application))
            .ok_or_else(|| RetryReason::Lost("its workspace was just deleted".to_owned()))?;

        let no_entropy = || RetryReason::Lost("could not generate random bytes".to_owned());
        let token = random_key().ok_or_else(no_entropy)?;
        let suffix = random_key().ok_or_else(no_entropy)?;
        let suffix: String = suffix.chars().take(6).collect();

        let command = Command::CreateToken(CreateToken {
            name: common::repository::token_name(&application.to_string(), &suffix),
            hash: Digest::of(token.as_bytes()),
            role: UserRole::Developer,
            scope,
            other_workspaces: BTreeSet::new(),
            domains_only: false,
            expires: Some(wall_clock().after(TOKEN_TTL)),
            owner: None,
        });
        self.propose(command).await?;
        Ok(Secret::new(token))
    }

    async fn revoke_token(&self, token: &Secret) {
        let hash = Digest::of(token.reveal().as_bytes());
        let token_id = |state: &State| Some(access_token(state, hash.as_str())?.id);
        let Some(token) = self.context.read(token_id) else {
            return;
        };
        if let Err(error) = self.propose(Command::RevokeToken(RevokeToken { token })).await {
            tracing::debug!(%error, "could not revoke the token of a fetch: it will expire");
        }
    }

    async fn record(&self, due: &DueFetch, outcome: FetchResult) -> Result<(), RetryReason> {
        let FetchResult { fetched, error } = outcome;
        let command = Command::RecordFetch(RecordFetch {
            application: due.application,
            pull_request: due.pull_request,
            asked: due.wanted.asked,
            fetched,
            failure: error.as_ref().map(FetchError::older_text),
            error,
        });

        match self.propose(command).await {
            // The result is not needed any longer.
            Ok(_) | Err(RetryReason::Refused(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn no_longer_wanted() -> RetryReason {
    RetryReason::Failed("the fetch is no longer wanted".to_owned())
}

fn failed(reason: impl Into<String>) -> FetchResult {
    FetchResult { error: Some(FetchError::new(reason)), ..FetchResult::default() }
}
