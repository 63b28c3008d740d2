//! Keeps written files before a change, or refuses the change. `pacemaker_views::definition::dropped_files` decides.

pub(super) mod backups;
pub(super) mod search;

use std::time::Duration;

use common::api::ProblemCode;
use common::api::comparison::Difference;
use common::application::keep::{COST_NOTICE, FILE_VERSIONS, FileVersion};
use common::application::written::{FILES_NOT_KEPT, NOTICE_HEADER};
use common::digest::Digest;
use common::id::{ApplicationId, JobId};
use futures_util::future::join_all;
use http::HeaderName;
use http::header::RETRY_AFTER;
use pacemaker_core::State;
use pacemaker_core::command::{Command, KeepPaths, Outcome};
use pacemaker_views::definition::baseline::apply_next;
use pacemaker_views::definition::dropped_files::{CheckedChange, FileDecision, WrittenByInstance, awaited_keeping};
use pacemaker_views::deployment::kept_paths::check_space_to_keep;
use serde_json::json;
use tokio::time::timeout;

use self::search::{ask, search_instances, written_data};
use crate::auth::random::random_key;
use crate::http::Api;
use crate::http::comparison::{is_dry_run, is_try_out, set_question};
use crate::http::error::{ApiResult, Failure};

/// The longest wait of one request for a job that keeps files. After a few seconds, clients try another pacemaker.
const KEEPING_WAIT: Duration = Duration::from_secs(2);

/// Adds the question about files to the comparison of a deployment, and refuses a request that confirms no comparison.
/// [`Api::propose_job`] refuses a request that confirms a comparison without this question.
pub(super) async fn check_deployment(api: &Api, command: &Command, confirms: Option<&Digest>) -> ApiResult<()> {
    let question = first_question(&Box::pin(decide_all(api, command)).await).cloned();
    let is_only_shown = is_dry_run() && !is_try_out();

    match question {
        Some(question) if confirms.is_none() && !is_only_shown => Err(refusal(&question)),
        question => {
            set_question(question);
            Ok(())
        }
    }
}

/// Proposes a command, unless written files must be kept first or need a decision. Its request has no way to answer a
/// question, so its dry run is refused too, and no client asks in vain.
pub(super) async fn propose_checked(api: &Api, command: Command) -> ApiResult<Outcome> {
    if !is_dry_run() {
        // The job that keeps the files may have begun a moment ago, through another pacemaker.
        api.catch_up().await;
    }

    // This also applies to a dry run, because a repeated request is tried on a copy first.
    if let Some(job) = api.read(|state| awaited_keeping(state, &command)) {
        return Err(wait_briefly(api, job).await);
    }

    let decisions = Box::pin(decide_all(api, &command)).await;
    if let Some(question) = first_question(&decisions) {
        return Err(refusal(question));
    }

    if !is_dry_run() {
        Box::pin(keep_first(api, decisions, &command)).await?;
    }
    Box::pin(api.propose(command)).await
}

/// The decision for each application whose files a command endangers.
async fn decide_all(api: &Api, command: &Command) -> Vec<FileDecision> {
    let before = api.read(State::clone);
    let mut after = before.clone();
    // The proposal reports a refusal.
    let Ok(outcome) = apply_next(&mut after, command, api.replica.now()) else {
        return Vec::new();
    };

    let changes = CheckedChange::of_command(&before, &after, command, &outcome);
    let mut decisions = Vec::new();
    for change in &changes {
        decisions.push(decide(api, change));
    }
    join_all(decisions).await
}

/// Asks the nodes, because their reports lack the files of the last seconds.
async fn decide(api: &Api, change: &CheckedChange<'_>) -> FileDecision {
    let mut ids = Vec::new();
    let mut requests = Vec::new();
    for (id, node) in change.replaced_instances() {
        ids.push(id);
        requests.push(written_data(api, id, node));
    }
    let responses = join_all(requests).await;
    let mut written: WrittenByInstance = ids.into_iter().zip(responses).collect();
    if let Some((node, paths)) = change.pending_carry_over() {
        let body = json!([change.application_id(), paths]);
        // If the node does not answer, the final backup of its kept paths fails too.
        let files: Vec<FileVersion> = ask(api, node, FILE_VERSIONS, &body).await.unwrap_or_default();
        change.add_uncarried(&mut written, &files);
    }
    if !change.needs_search(&written) {
        return FileDecision::Continue;
    }

    let results = search_instances(api, change.searched_instances(), None).await;
    change.decide(&written, results)
}

fn first_question(decisions: &[FileDecision]) -> Option<&Difference> {
    decisions.iter().find_map(|decision| match decision {
        FileDecision::Stop(question) => Some(question),
        FileDecision::Continue | FileDecision::KeepFirst(_) | FileDecision::KeepInPlace(_) | FileDecision::Wait(_) => {
            None
        }
    })
}

/// Begins the jobs that keep files before a command. If there are any, the client must repeat its request, even if they
/// have ended, because they change what the request does.
async fn keep_first(api: &Api, decisions: Vec<FileDecision>, command: &Command) -> ApiResult<()> {
    let mut awaited = None;
    for decision in decisions {
        let job = match decision {
            FileDecision::KeepFirst(keep) => begin_keeping(api, keep, command).await?,
            FileDecision::Wait(job) => Some(job),
            FileDecision::Continue | FileDecision::KeepInPlace(_) | FileDecision::Stop(_) => None,
        };
        awaited = awaited.or(job);
    }
    let Some(job) = awaited else { return Ok(()) };
    Err(wait_briefly(api, job).await)
}

/// Waits a moment for a job that keeps files, and returns the refusal that makes the client repeat its request.
async fn wait_briefly(api: &Api, job: JobId) -> Failure {
    let has_ended = |state: &State| state.job(job).is_none_or(|job| job.state.is_final()).then_some(());
    timeout(KEEPING_WAIT, api.replica.wait_for(has_ended)).await.unwrap_or_default();
    pending(job)
}

/// Keeps paths in the name of the author of `cause`.
async fn begin_keeping(api: &Api, keep: KeepPaths, cause: &Command) -> ApiResult<Option<JobId>> {
    check_space(api, keep.application).await?;

    let author = if let Command::Once(once) = cause { once.by.clone() } else { None };
    let key = random_key().ok_or_else(|| Failure::unavailable("not_ready", "Could not generate random bytes."))?;
    let command = Command::KeepPaths(keep).with_key(key).with_author(author);
    // This is not a part of the request's comparison, and loses nothing that would need consent.
    let outcome = api.proposer.propose(command).await??;
    Ok(if let Outcome::Job { job, .. } = outcome { Some(job) } else { None })
}

/// Refuses to begin keeping paths on a node that has no space for their files.
pub(crate) async fn check_space(api: &Api, id: ApplicationId) -> ApiResult<()> {
    let reports = api.reports().await?;
    Ok(api.read(|state| check_space_to_keep(state, &reports, id))?)
}

/// The refusal that makes a client print its text, and repeat the request.
fn pending(job: JobId) -> Failure {
    let text = format!("waiting for job {job}, because written files are kept first; from then on, {COST_NOTICE}");
    let detail = format!("The cluster is {text}. Repeat the request.");
    Failure::conflict(ProblemCode::FilesPending.as_str(), "The request was not carried out yet.", detail)
        .with_header(RETRY_AFTER, 0)
        .with_text_header(HeaderName::from_static(NOTICE_HEADER), &text)
}

fn refusal(question: &Difference) -> Failure {
    let detail = format!("A decision is needed: {} Decide, and try again.", host::printable(&question.text));
    Failure::conflict(FILES_NOT_KEPT, "The change would drop files.", detail)
}
