//! Repositories whose pushes are deployed automatically.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::comparison::CONFIRMS_HEADER;
use super::rehearsals::Verdict;
use super::{Access, Endpoint, Json, NoQuery, Octets, RequestHeader, Text};
use crate::id::{ApplicationId, ApplicationName, WorkspaceStub};
use crate::previews::{PreviewData, PreviewStatus};
use crate::repository::{FetchError, Fetched, Keys, ProjectFolder};
use crate::rights::UserRole;
use crate::secret::Secret;
use crate::time::{Span, Timestamp};

/// Deploy an application from a repository after every push. The application need not exist yet.
pub const CONNECT: Endpoint<(), NoQuery, Json<ConnectRepository>, Json<ConnectedRepository>> = Endpoint::post(
    "/v1/repositories",
    "connect the repository",
    "Deploy an application from a repository after every push",
)
.role(UserRole::Developer)
.in_any_scope()
.with_dry_run()
.waits_up_to(HOOK_TIMEOUT);

/// Replace the credentials of the repository, and nothing else.
pub const RENEW: Endpoint<ApplicationId, NoQuery, Json<Keys>, ()> = Endpoint::put(
    "/v1/applications/{application}/repository/credentials",
    "renew the repository's credentials",
    "Replace the credentials of the application's repository, and nothing else",
)
.success_status(204)
.role(UserRole::Developer)
.with_dry_run();

/// Show the repository of an application.
pub const VIEW: Endpoint<ApplicationId, NoQuery, (), Json<RepositoryView>> = Endpoint::get(
    "/v1/applications/{application}/repository",
    "show the repository",
    "Show the repository of an application, and the results of its last commits",
)
.role(UserRole::Developer)
.linearizable();

/// Fetch the newest commit and deploy it.
pub const FETCH: Endpoint<ApplicationId, NoQuery, (), ()> = Endpoint::post(
    "/v1/applications/{application}/repository",
    "fetch the repository",
    "Fetch the newest commit of the application's repository, and deploy it",
)
.headers(&[RequestHeader { name: CONFIRMS_HEADER, is_required: false }])
.success_status(202)
.role(UserRole::Developer);

/// Deploy the newest commit of a pull request, also if its preview was removed.
pub const FETCH_PREVIEW: Endpoint<ApplicationId, NoQuery, Json<FetchPreview>, ()> = Endpoint::post(
    "/v1/applications/{application}/repository/previews",
    "fetch the pull request",
    "Deploy the newest commit of a pull request, also if its preview was removed",
)
.success_status(202)
.role(UserRole::Developer);

/// Disconnect the repository from the application.
pub const DISCONNECT: Endpoint<ApplicationId, NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/repository",
    "disconnect the repository",
    "Disconnect the repository from the application, which keeps running",
)
.success_status(204)
.role(UserRole::Developer)
.waits_up_to(HOOK_TIMEOUT);

/// Receive a webhook from GitHub, GitLab or Gitea, signed with the repository's secret.
pub const HOOK: Endpoint<ApplicationId, NoQuery, Octets, Text> = Endpoint::post(
    "/v1/hooks/{application}",
    "receive the webhook",
    "Receive a webhook from GitHub, GitLab or Gitea, signed with the repository's secret",
)
.access(Access::Public);

/// The wait for a request that also changes the webhook at the forge.
const HOOK_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(90);
/// Shown as the branch if none was chosen.
pub const MAIN_BRANCH: &str = "(main branch)";
/// Asks for the repository's main branch. Git allows no branch of this name.
pub const HEAD: &str = "HEAD";
/// The shortest secret for signing webhooks.
pub const HOOK_SECRET_MIN_CHARACTERS: usize = 16;

/// A request to deploy from a repository.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConnectRepository {
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The name of the application, which need not exist yet.
    pub application: ApplicationName,
    /// The URL of the repository, without a password.
    pub url: String,
    /// The branch to deploy, or `HEAD` for the main branch. If omitted, it stays as it is, or is `HEAD` at first.
    pub branch: Option<String>,
    /// The place of the application in the repository. An omitted path stays as it is, and an empty path resets it.
    #[serde(default, skip_serializing_if = "ProjectFolder::is_default")]
    pub folder: ProjectFolder,
    /// True if each open pull request gets its own workspace. If omitted, it stays as it is, or is false at first.
    #[serde(default)]
    #[schemars(with = "bool")]
    pub has_previews: Option<bool>,
    /// True if visitors of new previews need not sign in. If omitted, it stays as it is, or is false at first.
    pub has_public_previews: Option<bool>,
    /// The credential for reading the repository. If omitted, the one stored for the same URL is kept.
    pub keys: Option<Keys>,
    /// The secret that signs the webhooks, generated at random by the client. It may be omitted if the URL is already
    /// connected; then the stored secret is kept.
    pub hook_secret: Option<Secret>,
    /// True if the cluster also looks for new commits itself. If omitted, it stays as it is, or is true at first.
    pub polls: Option<bool>,
    /// True if a commit is deployed only after its checks have passed. If omitted, the setting is unchanged.
    pub waits_for_checks: Option<bool>,
    /// True if each commit is rehearsed before it is deployed. If omitted, the setting is unchanged.
    pub rehearses: Option<bool>,
    /// True if a commit is also held back when no page has worked in its rehearsal, which turns `rehearses` on. If
    /// omitted, the setting is unchanged.
    pub requires_pass: Option<bool>,
}

/// A request to deploy a pull request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FetchPreview {
    /// The number that the forge shows.
    pub pull_request: u64,
}

/// The response to connecting a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConnectedRepository {
    /// The repository.
    #[serde(flatten)]
    pub view: RepositoryView,
    /// True if a fetch would undo a rollback or a manual deployment, so a client should not request it unasked.
    #[serde(default)]
    pub keeps_release: bool,
}

/// A repository, without its credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryView {
    /// The URL of the repository.
    pub url: String,
    /// The branch to deploy; the repository's main branch if omitted.
    pub branch: Option<String>,
    /// The place of the application in the repository.
    #[serde(default, skip_serializing_if = "ProjectFolder::is_default")]
    pub folder: ProjectFolder,
    /// True if each open pull request gets its own workspace.
    pub has_previews: bool,
    /// The application that is deployed from it.
    pub application: ApplicationId,
    /// The URL for webhooks.
    pub hook: String,
    /// The branches, and pull requests as `#12`, that are being fetched or waiting for it.
    pub waiting: Vec<String>,
    /// The results of the last commits, newest last.
    pub fetches: Vec<FetchView>,
    /// True if the cluster also looks for new commits itself.
    #[serde(default)]
    pub polls: bool,
    /// True if a commit is deployed only after its checks have passed.
    #[serde(default)]
    pub waits_for_checks: bool,
    /// True if each commit is rehearsed before it is deployed.
    #[serde(default)]
    pub rehearses: bool,
    /// True if a commit is also held back when no page has worked in its rehearsal.
    #[serde(default)]
    pub requires_pass: bool,
    /// The forge at which the cluster has created the webhook, if it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hook_forge: Option<crate::forge::Forge>,
    /// Why the webhook could not be created; only in the response to connecting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hook_failure: Option<String>,
    /// Why the newest commit is not live, in words; omitted if it is, or is being deployed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_live: Option<String>,
    /// The reason for each entry of `waiting` that has not begun.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub waits_for: BTreeMap<String, String>,
    /// The previews; omitted if pull requests are not deployed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previews: Option<PreviewsView>,
}

/// The previews of an application.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewsView {
    /// The most previews at once.
    pub limit: u32,
    /// The time without a push or a visit after which a preview is removed.
    pub expiry: Span,
    /// The secrets and addresses of production for which previews have no value.
    pub lacking: Vec<String>,
    /// The data that new previews get; omitted if they start empty.
    pub data: Option<PreviewData>,
    /// True while a new template is being made.
    pub is_refreshing: bool,
    /// The reason why the last template could not be made.
    pub failure: Option<String>,
    /// The open pull requests, newest first.
    pub pull_requests: Vec<PreviewView>,
}

/// A pull request and its preview.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewView {
    /// The number that the forge shows.
    pub pull_request: u64,
    /// The state of its preview.
    pub status: PreviewStatus,
    /// The last push or visit.
    pub used: Timestamp,
    /// The URL of the preview.
    pub url: Option<String>,
    /// The data that the preview has started with.
    pub data: Option<PreviewData>,
    /// The verdict on the migrations of its newest commit.
    pub verdict: Option<Verdict>,
}

/// The result of a commit.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FetchView {
    /// The branch, or the pull request as `#12`.
    pub source: String,
    /// When the result was known.
    pub ended: Timestamp,
    /// The commit that was deployed.
    #[serde(flatten)]
    pub fetched: Fetched,
    /// Why the commit was not deployed; omitted if it was.
    pub failure: Option<String>,
    /// The same with its code and fields.
    pub error: Option<FetchError>,
}

impl FetchView {
    /// True for a pull request that has got no preview, because it does not change the application's folder.
    pub fn is_skipped(&self) -> bool {
        self.source.starts_with('#') && self.failure.is_none() && self.fetched == Fetched::default()
    }

    /// The reason why the commit was not deployed, also if an older program has recorded it.
    pub fn error(&self) -> Option<FetchError> {
        self.error.clone().or_else(|| self.failure.as_deref().map(FetchError::from_older_text))
    }
}
