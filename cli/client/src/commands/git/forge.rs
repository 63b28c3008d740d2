//! A task of the cluster that talks to a forge: it finds the newest commit, reads its checks, or sets the webhook.
//! `pull_requests` has the tasks for previews.

mod pull_requests;

use std::sync::atomic::{AtomicU64, Ordering};

use common::forge::api::TokenHeader;
use common::forge::checks::Checks;
use common::forge::{Forge, path_of};
use common::repository::{FetchError, FetchTask, ForgeAction, ForgeResult, ForgeTask};
use common::secret::Secret;
use reqwest::header::HeaderMap;
use reqwest::{Client, Method, Response, StatusCode};
use serde_json::Value;

use super::failed;
use super::fetch::{REQUEST_VARIABLE, forge_client, send_to_forge};
use crate::error::CommandResult;
use crate::projects::source::{Credentials, RemoteRevision};
use crate::terminal::output::Output;

/// The number of entries on a page of a list. Every forge allows this many.
const PAGE_LENGTH: usize = 50;
/// The most pages of a list that are read.
const PAGES_MAX: usize = 40;
/// The largest page. Check runs come with their reports.
const PAGE_MAX_BYTES: usize = 16 << 20;
/// The pause after a rate limit, if the forge does not say how long to wait.
const DEFAULT_PAUSE_SECONDS: u64 = 60;
/// The requests of one look at running checks: for the repository's name, its runs, its statuses and its check runs.
const REQUESTS_PER_LOOK: u64 = 4;

/// Why a forge did not do what was asked.
#[derive(Debug, thiserror::Error)]
enum ForgeError {
    #[error("{0}")]
    Git(String),
    #[error("could not reach the API of the forge")]
    Unreachable(#[from] reqwest::Error),
    #[error("the forge refused the token, which may have expired")]
    Unauthorized,
    #[error("the forge refused to list the checks: the token needs {0}")]
    ChecksRefused(&'static str),
    #[error("the forge responded with {0}; the token may lack a permission")]
    Refused(StatusCode),
    #[error("the forge has had too many requests, and asks for a pause")]
    RateLimited(u64),
    #[error("this address has no API of GitHub, GitLab, Gitea or Forgejo that accepts the token")]
    Unknown,
    #[error("the forge's response is too long, or not JSON")]
    Unreadable,
}

pub(super) async fn run(output: Output) -> CommandResult {
    let task = std::env::var(REQUEST_VARIABLE).ok().and_then(|text| serde_json::from_str(&text).ok());
    let task: ForgeTask = task.ok_or_else(|| failed("ask the forge", &"this command is only for the cluster"))?;

    let mut result = ForgeResult::default();
    if let Err(error) = carry_out(&task, &mut result).await {
        if let ForgeError::RateLimited(seconds) = error {
            result.retry_after = Some(seconds);
        }
        let mut failure = FetchError::new(host::error_chain(&error));
        if let ForgeError::Unauthorized | ForgeError::ChecksRefused(_) = error {
            FetchError::ACCESS_REFUSED.clone_into(&mut failure.code);
        }
        result.error = Some(failure);
    }

    output.bytes(&serde_json::to_vec(&result).map_err(|error| failed("ask the forge", &error))?)
}

async fn carry_out(ForgeTask { repository, action }: &ForgeTask, result: &mut ForgeResult) -> Result<(), ForgeError> {
    match action {
        ForgeAction::FindCommit | ForgeAction::ReadChecks { .. } => look(repository, action, result).await,
        ForgeAction::SetHook { url, secret } => {
            let api = ForgeApi::find(repository).await?;
            result.forge = Some(api.forge);
            api.set_hook(url, secret.as_ref()).await
        }
        ForgeAction::ListPullRequests { known } => {
            let api = ForgeApi::find(repository).await?;
            result.forge = Some(api.forge);
            api.list_pull_requests(known, &mut result.pull_requests).await
        }
        ForgeAction::CompareFolder { branch } => pull_requests::compare_folder(repository, branch, result)
            .map_err(|error| ForgeError::Git(error.reason.clone())),
        ForgeAction::SetComment { pull_request, comment, text } => {
            let api = ForgeApi::find(repository).await?;
            result.comment = Some(api.set_comment(*pull_request, *comment, text).await?);
            Ok(())
        }
    }
}

/// Finds the newest commit, and reads its checks if the action asks for them.
async fn look(repository: &FetchTask, action: &ForgeAction, result: &mut ForgeResult) -> Result<(), ForgeError> {
    let commit = newest_commit(repository).map_err(|error| match error.code.as_str() {
        FetchError::ACCESS_REFUSED => ForgeError::Unauthorized,
        _ => ForgeError::Git(error.reason.clone()),
    })?;
    let commit = result.commit.insert(commit);
    let is_renamed = |url: &String| !path_of(url).eq_ignore_ascii_case(path_of(&repository.url));
    result.renamed_to = url_in_api(repository).await.filter(is_renamed);

    if let ForgeAction::ReadChecks { except } = action
        && except.as_ref() != Some(&*commit)
    {
        let api = ForgeApi::find(repository).await?;
        result.checks = api.fetch_checks(commit).await.map_err(|error| match error {
            ForgeError::Refused(StatusCode::FORBIDDEN) => ForgeError::ChecksRefused(api.forge.permissions_for_checks()),
            error => error,
        })?;
        result.forge = Some(api.forge);

        // GitHub allows an address only 60 requests an hour without a token. A pause also delays webhooks, so there is
        // none after the checks have passed.
        let needs_another_look = result.checks.block_deployment() || result.checks == Checks::default();
        if api.token.is_none() && needs_another_look {
            let seconds = api.look_spacing.load(Ordering::Relaxed);
            result.retry_after = (seconds > 0).then_some(seconds);
        }
    }
    Ok(())
}

/// The current URL of a repository, whose forge may serve git under an old name without a redirect. Polls
/// without a token do not ask, because GitHub allows them only 60 requests an hour.
async fn url_in_api(repository: &FetchTask) -> Option<String> {
    let has_token = repository.keys.password.is_some();
    let by_host = if has_token { Forge::of_host(&repository.url) } else { None };
    let key = match repository.forge.or(by_host)? {
        Forge::GitHub | Forge::Gitea => "clone_url",
        Forge::GitLab => "http_url_to_repo",
    };
    let api = ForgeApi::find(repository).await.ok()?;
    let response = api.send(Method::GET, "", None).await.ok()?;
    Some(read(response).await.ok()?[key].as_str()?.to_owned())
}

fn newest_commit(repository: &FetchTask) -> CommandResult<String> {
    let remote = RemoteRevision {
        address: &repository.url,
        branch: repository.branch.as_deref(),
        commit: None,
        credentials: &Credentials::from_keys(&repository.keys, &repository.url)?,
    };
    remote.newest_commit().map_err(|error| super::fetch::mark_refusal(error, ""))
}

/// The API of one repository.
struct ForgeApi<'a> {
    client: Client,
    forge: Forge,
    url: String,
    token: Option<&'a Secret>,
    /// The seconds between two looks that the forge's limit allows, according to its last response.
    look_spacing: AtomicU64,
}

impl<'a> ForgeApi<'a> {
    /// Finds the API of a repository. If its kind of forge is not known, tries each kind.
    async fn find(repository: &'a FetchTask) -> Result<Self, ForgeError> {
        let client = forge_client()?;
        let api_of = |forge: Forge| {
            let url = forge.api_of(&repository.url).ok_or(ForgeError::Unknown)?;
            let client = client.clone();
            let token = repository.keys.password.as_ref();
            Ok(Self { client, forge, url, token, look_spacing: AtomicU64::default() })
        };

        if let Some(forge) = repository.forge.or_else(|| Forge::of_host(&repository.url)) {
            return api_of(forge);
        }

        for forge in Forge::ALL {
            let api = api_of(forge)?;
            match async { read(api.send(Method::GET, "", None).await?).await }.await {
                Ok(body) if body["id"].is_u64() => return Ok(api),
                Err(error @ (ForgeError::Unreachable(_) | ForgeError::RateLimited(_))) => {
                    return Err(error);
                }
                Ok(_) | Err(_) => {}
            }
        }
        Err(ForgeError::Unknown)
    }

    async fn send(&self, method: Method, path: &str, body: Option<Value>) -> Result<Response, ForgeError> {
        let mut request = self.client.request(method, format!("{}{path}", self.url));
        if let Some(token) = self.token {
            let TokenHeader { name, prefix } = self.forge.authorization();
            request = request.header(name, format!("{prefix}{}", token.reveal()));
        }
        if let Some(body) = body {
            request = request.json(&body);
        }

        let response = send_to_forge(request).await.map_err(reqwest::Error::without_url)?;
        self.look_spacing.store(spacing_of(response.headers()).unwrap_or_default(), Ordering::Relaxed);
        match response.status() {
            status if status.is_success() => Ok(response),
            StatusCode::UNAUTHORIZED => Err(ForgeError::Unauthorized),
            status => {
                let pause = pause_of(status, response.headers());
                // GitHub may report a secondary rate limit only in the response body.
                let body = match read(response).await {
                    Err(ForgeError::Unreadable) => String::new(),
                    body => body?.to_string(),
                };
                let default_pause = body.contains("rate limit").then_some(DEFAULT_PAUSE_SECONDS);
                Err(pause.or(default_pause).map_or(ForgeError::Refused(status), ForgeError::RateLimited))
            }
        }
    }

    /// Reads the checks of a commit. GitHub's check suites are left out, because an installed app has one for each
    /// commit even if it runs nothing.
    async fn fetch_checks(&self, commit: &str) -> Result<Checks, ForgeError> {
        let listed_runs = match self.forge.runs_list(commit) {
            Some(runs) => self.list(&runs.path, runs.entries_pointer).await,
            None => Ok(Vec::new()),
        };
        let runs = match listed_runs {
            // The forge's own CI is turned off, or the token may only read jobs.
            Err(ForgeError::Refused(StatusCode::FORBIDDEN | StatusCode::NOT_FOUND)) => None,
            listed_runs => Some(listed_runs?),
        };

        let statuses = self.forge.statuses_list(commit);
        let mut jobs = self.list(&statuses.path, statuses.entries_pointer).await?;
        if self.forge == Forge::GitHub {
            let path = format!("commits/{commit}/check-runs");
            match self.list(&path, "/check_runs").await {
                // Fine-grained tokens have no permission for check runs.
                Err(ForgeError::Refused(StatusCode::FORBIDDEN)) if runs.is_some() => {}
                check_runs => jobs.extend(check_runs?),
            }
        }

        Ok(Checks::from_lists(&runs.unwrap_or_default(), jobs))
    }

    /// The entries of all pages of a list. A forge may use shorter pages than it is asked for.
    async fn list(&self, path: &str, pointer: &str) -> Result<Vec<Value>, ForgeError> {
        let mut all_entries = Vec::new();
        let separator = if path.contains('?') { '&' } else { '?' };
        for page in 1..=PAGES_MAX {
            let path = format!("/{path}{separator}page={page}&per_page={PAGE_LENGTH}&limit={PAGE_LENGTH}");
            let response = self.send(Method::GET, &path, None).await?;
            let links = response.headers().get("link").and_then(|links| links.to_str().ok());
            // Not every version of Gitea says whether another page follows.
            let has_next = self.forge == Forge::Gitea || links.is_some_and(|links| links.contains("rel=\"next\""));

            let mut body = read(response).await?;
            let entries =
                body.pointer_mut(pointer).and_then(Value::as_array_mut).map(std::mem::take).unwrap_or_default();
            let is_last = entries.is_empty() || !has_next;
            all_entries.extend(entries);
            if is_last {
                return Ok(all_entries);
            }
        }
        Err(ForgeError::Unreadable)
    }

    /// Replaces the webhooks with this URL. The old webhooks are deleted last, so that a failure leaves them working.
    async fn set_hook(&self, url: &str, secret: Option<&Secret>) -> Result<(), ForgeError> {
        let hooks = self.list("hooks", "").await?;
        let mut old_paths: Vec<String> =
            hooks.iter().filter_map(|hook| self.forge.hook_id(hook, url)).map(|id| format!("/hooks/{id}")).collect();

        if let Some(secret) = secret {
            let hook = Some(self.forge.new_hook(url, secret.reveal()));
            // GitHub refuses a second webhook with the same URL.
            if self.forge == Forge::GitHub
                && let Some(path) = old_paths.pop()
            {
                self.send(Method::PATCH, &path, hook).await?;
            } else {
                self.send(Method::POST, "/hooks", hook).await?;
            }
        }

        for path in old_paths {
            self.send(Method::DELETE, &path, None).await?;
        }
        Ok(())
    }
}

async fn read(mut response: Response) -> Result<Value, ForgeError> {
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(reqwest::Error::without_url)? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > PAGE_MAX_BYTES {
            return Err(ForgeError::Unreadable);
        }
    }
    serde_json::from_slice(&bytes).map_err(|_| ForgeError::Unreadable)
}

/// The seconds to wait, if a refusal is due to a rate limit. GitHub also uses 403 for that.
fn pause_of(status: StatusCode, headers: &HeaderMap) -> Option<u64> {
    let is_used_up = header_number(headers, "x-ratelimit-remaining") == Some(0);
    let until_reset = if is_used_up { seconds_until_reset(headers) } else { None };
    let default_pause = (status == StatusCode::TOO_MANY_REQUESTS).then_some(DEFAULT_PAUSE_SECONDS);
    header_number(headers, "retry-after").or(until_reset).or(default_pause)
}

/// The seconds between looks with which the remaining requests last until the limit is reset. The requests of other
/// applications at the same address make it longer.
fn spacing_of(headers: &HeaderMap) -> Option<u64> {
    let remaining_looks = header_number(headers, "x-ratelimit-remaining")? / REQUESTS_PER_LOOK;
    Some(seconds_until_reset(headers)?.div_ceil(remaining_looks + 1))
}

fn seconds_until_reset(headers: &HeaderMap) -> Option<u64> {
    let reset = header_number(headers, "x-ratelimit-reset")?;
    Some(reset.saturating_sub(node::tls::wall_clock().0 / 1000))
}

fn header_number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests;
