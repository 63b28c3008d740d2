//! Turns the decision about written files into the commands that precede the nightly and the final backup.

use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::command::{Command, KeepAndDelete};
use pacemaker_views::definition::dropped_files::{CheckedChange, FileDecision};

use super::{decide, refusal};
use crate::http::Api;
use crate::http::error::ApiResult;

/// The command that keeps an application's found files for its nightly backup; none if it has no such files.
pub(crate) async fn nightly_keeping(api: &Api, id: ApplicationId) -> Option<Command> {
    let state = Box::new(api.read(State::clone));
    let change = CheckedChange::of_nightly_backup(&state, id)?;

    let FileDecision::KeepInPlace(keep) = decide(api, &change).await else { return None };
    Some(Command::KeepInPlace(keep))
}

/// The command that keeps an application's found files, and then deletes it; none if it has no such files. Refuses a
/// deletion whose final backups would still lack files.
pub(crate) async fn keeping_deletion(api: &Api, id: ApplicationId) -> ApiResult<Option<Command>> {
    let state = Box::new(api.read(State::clone));
    let Some(change) = CheckedChange::of_deletion(&state, id) else {
        return Ok(None);
    };

    match decide(api, &change).await {
        FileDecision::KeepInPlace(keep) => Ok(Some(Command::KeepAndDelete(KeepAndDelete(keep)))),
        FileDecision::Stop(question) => Err(refusal(&question)),
        FileDecision::Continue | FileDecision::KeepFirst(_) | FileDecision::Wait(_) => Ok(None),
    }
}
