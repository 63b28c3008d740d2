//! Refuses a change that would drop files without a decision. `pacemaker_views::definition::dropped_files` decides
//! which files these are.

pub(super) mod backups;
pub(super) mod search;

use common::api::comparison::Difference;
use common::application::written::FILES_NOT_KEPT;
use common::digest::Digest;
use common::id::JobId;
use futures_util::future::join_all;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Outcome};
use pacemaker_views::definition::baseline::apply_next;
use pacemaker_views::definition::dropped_files::CheckedChange;

use self::search::{search_instances, written_data};
use crate::http::Api;
use crate::http::comparison::{is_dry_run, is_try_out, set_question};
use crate::http::error::{ApiResult, Failure};

/// Adds the question about files to the comparison of a deployment, and refuses a request that confirms no comparison.
/// [`Api::propose_job`] refuses a request that confirms a comparison without this question.
pub(super) async fn check_deployment(api: &Api, command: &Command, confirms: Option<&Digest>) -> ApiResult<()> {
    let question = Box::pin(find_question(api, command)).await;
    let is_only_shown = is_dry_run() && !is_try_out();

    match question {
        Some(question) if confirms.is_none() && !is_only_shown => Err(refusal(&question)),
        question => {
            set_question(question);
            Ok(())
        }
    }
}

/// Proposes a command, unless it needs a decision about files. Its request has no way to confirm a comparison, so its
/// dry run is refused too, and no client asks in vain.
pub(super) async fn propose_checked(api: &Api, command: Command) -> ApiResult<Outcome> {
    if let Some(question) = Box::pin(find_question(api, &command)).await {
        return Err(refusal(&question));
    }
    Box::pin(api.propose(command)).await
}

/// The question about the files that the job of this command would drop, if there are any.
async fn find_question(api: &Api, command: &Command) -> Option<Difference> {
    let mut after = api.read(State::clone);
    let known_jobs: Vec<JobId> = after.job_records().values().map(|record| record.job.id).collect();
    // The proposal reports a refusal.
    let outcome = apply_next(&mut after, command, api.replica.now()).ok()?;

    let Outcome::Job { job, .. } = outcome else { return None };
    // A repeated request gets the job that it has begun the first time.
    if known_jobs.contains(&job) {
        return None;
    }
    let change = CheckedChange::of_job(&after, job)?;

    // The nodes are asked, because their reports lack the files of the last seconds.
    let mut requests = Vec::new();
    for (id, node) in change.replaced_instances() {
        requests.push(written_data(api, id, node));
    }
    let written = join_all(requests).await;
    if written.iter().all(|data| data.irreplaceable.is_empty()) {
        return None;
    }

    let results = search_instances(api, change.searched_instances(), Some(&change.rule)).await;
    change.question(&written, results)
}

fn refusal(question: &Difference) -> Failure {
    let detail = format!("A decision is needed: {} Decide, and try again.", host::printable(&question.text));
    Failure::conflict(FILES_NOT_KEPT, "The change would drop files.", detail)
}
