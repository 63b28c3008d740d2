//! Searches an application for files that its next backup would lack. `pacemaker_views::definition::found_files`
//! decides what becomes of them.

use common::application::written::FILES_NOT_KEPT;
use common::id::ApplicationId;
use futures_util::future::{join, join_all};
use pacemaker_core::command::Command;
use pacemaker_views::definition::found_files::{BackupSearch, DeletionPlan, FoundFiles, keep_tonight, plan_deletion};

use super::search::{search_instances, written_data};
use crate::http::Api;
use crate::http::error::{ApiResult, Failure};

/// The command that keeps an application's found files for its nightly backup; none if it has no such files.
pub(crate) async fn nightly_keeping(api: &Api, id: ApplicationId) -> Option<Command> {
    let search = api.read(|state| BackupSearch::of(state, id))?;
    let results = search_instances(api, search.searched, search.rule.as_ref()).await;
    api.read(|state| keep_tonight(state, id, results)).map(Command::KeepInPlace)
}

/// The command that keeps an application's found files, and then deletes it; none if it has no such files. Refuses a
/// deletion whose final backups would still lack files.
pub(crate) async fn keeping_deletion(api: &Api, id: ApplicationId) -> ApiResult<Option<Command>> {
    let Some(search) = api.read(|state| BackupSearch::of(state, id)) else {
        return Ok(None);
    };

    let mut requests = Vec::new();
    for (instance, node) in search.instances {
        requests.push(async move { (instance, written_data(api, instance, node).await) });
    }
    let searches = search_instances(api, search.searched, search.rule.as_ref());
    let (results, written) = join(searches, join_all(requests)).await;

    match api.read(|state| plan_deletion(state, id, FoundFiles { results, written })) {
        DeletionPlan::Delete => Ok(None),
        DeletionPlan::KeepFirst(command) => Ok(Some(Command::KeepAndDelete(command))),
        DeletionPlan::Refuse(reason) => {
            let detail = format!("A decision is needed: {} Decide, and try again.", host::printable(&reason));
            Err(Failure::conflict(FILES_NOT_KEPT, "The deletion would lose files.", detail))
        }
    }
}
