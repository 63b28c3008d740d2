//! Webhooks, with which a forge reports that something was pushed.
//!
//! A webhook only says where to look. The cluster fetches what is there now, so a webhook that is repeated or replayed
//! leads to nothing but the newest commit.

use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use common::forge::{Delivery, Event, Forge, PullRequest, matches_url};
use common::id::ApplicationId;
use common::repository::ForgeAction;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, StatusCode};
use pacemaker_core::command::{Command, WantFetch};
use pacemaker_core::records::repositories::{BRANCH, Repository};
use pacemaker_core::repositories::connection;
use serde_json::Value;

use crate::duties::repositories::{Repositories, Secrets};
use crate::http::Api;
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::{Path, Raw};

/// The largest webhook that is accepted; GitHub never sends more.
pub(super) const HOOK_MAX_BYTES: usize = 25 * 1024 * 1024;
/// The field that contains the payload in a form, which is what GitHub sends by default.
const PAYLOAD_FIELD: &str = "payload";

/// [`HOOK`](common::api::repositories::HOOK).
pub(super) async fn receive(
    State(api): State<Arc<Api>>,
    Path(application): Path<ApplicationId>,
    headers: HeaderMap,
    Raw(body): Raw,
) -> ApiResult<Response> {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let Some((forge, event)) = Forge::from_headers(header) else {
        return Err(Failure::bad_request(
            "hook_unknown",
            "The headers do not name an event of GitHub, GitLab, Gitea or Forgejo, whose webhooks are supported.",
        ));
    };

    let repository = find(&api, application).await?;
    let is_signed = Secrets::open(&repository.secrets, &api.context)
        .is_some_and(|secrets| is_signed(forge, header, secrets.hook.reveal(), &body));
    if !is_signed {
        api.attempts.take()?;
        return Err(unsigned_failure());
    }

    let is_form = header(CONTENT_TYPE.as_str()).is_some_and(|content_type| content_type.contains("form"));
    let delivery = payload(&body, is_form).and_then(|payload| forge.delivery(event, &payload));
    let Some(Delivery { repository: name, event }) = delivery else {
        return Err(Failure::bad_request("hook_invalid", "The webhook does not say which repository it is about."));
    };
    if !matches_url(&name, &repository.url)
        && !new_url(&api, application, &repository, forge).await.is_some_and(|url| matches_url(&name, &url))
    {
        return Err(Failure::unprocessable(
            "other_repository",
            "The webhook is about another repository.",
            format!(
                "The webhook is about {name}, but the application is deployed from {}. \
                 If the repository was renamed, give its new address to `pm repository connect`.",
                repository.url
            ),
        ));
    }

    let Decision { status, message, fetch } = decide(&repository, event);
    if let Some(FetchTarget { pull_request, branch, is_closed }) = fetch {
        let command =
            WantFetch { application, pull_request, branch, is_closed, forge: Some(forge), has_consent: false };
        api.propose(Command::WantFetch(command)).await?;
    }
    Ok((status, format!("{message}\n")).into_response())
}

/// Asks the forge whether the repository was renamed. A signature does not prove that: the webhook of an organization
/// signs the events of all its repositories.
async fn new_url(api: &Api, id: ApplicationId, connected: &Repository, forge: Forge) -> Option<String> {
    let mut repository = connected.clone();
    repository.watch.hook_forge = Some(forge);

    let repositories = Repositories::new(&api.proposer, &api.context, &api.one_offs);
    repositories.ask_forge(id, &repository, ForgeAction::FindCommit).await.renamed_to
}

/// The repository of an application, which may have been connected a moment ago.
async fn find(api: &Api, application: ApplicationId) -> ApiResult<Repository> {
    if !api.is_ready() {
        let reason = "This pacemaker has just started and is catching up with its log.";
        return Err(Failure::unavailable("not_ready", reason));
    }

    let lookup = || api.read(|state| connection::repository(state, application).cloned());
    if lookup().is_err() {
        api.attempts.take()?;
        api.catch_up().await;
    }
    lookup().map_err(|_| unsigned_failure())
}

/// The answer to callers who do not know the secret, whether there is a repository or not.
fn unsigned_failure() -> Failure {
    Failure::denied(
        "signature_wrong",
        "The webhook is not signed with the repository's secret.",
        "The webhook is not signed with the repository's secret: \
         `pm repository connect` prints it, and `pm repository show` the address for webhooks.",
    )
}

fn is_signed<'a>(forge: Forge, header: impl Fn(&str) -> Option<&'a str>, secret: &str, body: &[u8]) -> bool {
    let digits = match forge {
        // GitLab sends the secret itself.
        Forge::GitLab => {
            let token = header("x-gitlab-token").unwrap_or_default();
            return verify_slices_are_equal(token.as_bytes(), secret.as_bytes()).is_ok();
        }
        Forge::GitHub => header("x-hub-signature-256").and_then(|text| text.strip_prefix("sha256=")),
        Forge::Gitea => header("x-gitea-signature").or_else(|| header("x-forgejo-signature")),
    };

    // A missing header gives an empty signature, which never matches.
    let signature: Option<Vec<u8>> = digits
        .unwrap_or_default()
        .as_bytes()
        .chunks(2)
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok())
        .collect();
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    signature.is_some_and(|signature| hmac::verify(&key, body, &signature).is_ok())
}

fn payload(body: &[u8], is_form: bool) -> Option<Value> {
    if !is_form {
        return serde_json::from_slice(body).ok();
    }

    // A form is encoded like the query of a URL.
    let mut url = reqwest::Url::parse("form:/").ok()?;
    url.set_query(Some(std::str::from_utf8(body).ok()?));
    let (_, text) = url.query_pairs().find(|(name, _)| name == PAYLOAD_FIELD)?;
    serde_json::from_str(&text).ok()
}

/// What to fetch.
struct FetchTarget {
    /// The number of a pull request, or [`BRANCH`] for the deployed branch.
    pull_request: u64,
    /// The pull request's branch.
    branch: Option<String>,
    is_closed: bool,
}

/// The response to a webhook, and what to fetch because of it.
struct Decision {
    status: StatusCode,
    message: String,
    fetch: Option<FetchTarget>,
}

fn decide(repository: &Repository, event: Event) -> Decision {
    let ignore = |message: String| Decision { status: StatusCode::OK, message, fetch: None };

    match event {
        Event::Other => ignore("There is nothing to deploy.".to_owned()),
        Event::Push { branch, is_default } => {
            let is_deployed = match &repository.branch {
                Some(deployed_branch) => *deployed_branch == branch,
                None => is_default,
            };
            if !is_deployed {
                return ignore(format!("`{branch}` is not deployed."));
            }

            let message = format!("`{branch}` will be fetched and deployed.");
            let target = FetchTarget { pull_request: BRANCH, branch: None, is_closed: false };
            Decision { status: StatusCode::ACCEPTED, message, fetch: Some(target) }
        }
        // Previews that were deployed earlier are still removed when their pull request is closed.
        Event::PullRequest(request) if !repository.has_previews && !request.is_closed => {
            ignore("Pull requests are not deployed here.".to_owned())
        }
        Event::PullRequest(PullRequest { is_from_fork: true, .. }) => {
            // Anyone who can open a pull request could read the application's secrets.
            ignore("Pull requests from other repositories are not deployed.".to_owned())
        }
        Event::PullRequest(PullRequest { number, branch, is_closed, .. }) => {
            let action = if is_closed { "removed" } else { "deployed" };
            let message = format!("#{number} will be {action}.");
            let target = FetchTarget { pull_request: number, branch: Some(branch), is_closed };
            Decision { status: StatusCode::ACCEPTED, message, fetch: Some(target) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example from GitHub's documentation.
    #[test]
    fn webhook_signatures_are_verified_in_the_format_of_each_forge() {
        let secret = "It's a Secret to Everybody";
        let body = b"Hello, World!";
        let digits = "757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        let signed = |forge, name: &'static str, value: &str| {
            is_signed(forge, |requested| (requested == name).then_some(value), secret, body)
        };

        let prefixed = format!("sha256={digits}");
        assert!(signed(Forge::GitHub, "x-hub-signature-256", &prefixed));
        assert!(signed(Forge::Gitea, "x-gitea-signature", digits));
        assert!(signed(Forge::GitLab, "x-gitlab-token", secret));
        assert!(!signed(Forge::GitHub, "x-hub-signature-256", digits));
        assert!(!signed(Forge::GitHub, "x-hub-signature-256", "sha256="));
        assert!(!signed(Forge::Gitea, "x-gitea-signature", &digits[2..]));
        assert!(!signed(Forge::GitLab, "x-gitlab-token", "guess"));
    }

    #[test]
    fn payload_may_be_form_encoded() {
        let body = b"payload=%7B%22ref%22%3A%22a+b%26c%22%7D&more=1";
        assert_eq!(payload(body, true).unwrap()["ref"], "a b&c");
        assert_eq!(payload(b"{\"ref\": 1}", false).unwrap()["ref"], 1);
        assert!(payload(b"other=1", true).is_none());
    }
}
