//! The duty that keeps the files that applications have written, shortly before their nightly backups.

use std::sync::Arc;
use std::time::Duration;

use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_views::definition::found_files::due_tonight;

use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::http::{Api, check_space, nightly_keeping};

/// The pause after a search. An application is due for no longer than this, so it restarts at most once a night.
const SEARCH_INTERVAL: Duration = Duration::from_secs(3_600);

/// Keeps found files at night.
#[derive(Clone)]
pub(crate) struct NightlyKeeping(pub(crate) Arc<Api>);

impl Duty for NightlyKeeping {
    type Key = ApplicationId;
    /// None once the application has been searched.
    type Task = Option<ApplicationId>;

    const POLL_DELAY: Duration = Duration::from_secs(60);

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, Option<ApplicationId>)> {
        let utc_offset = jiff::ZonedDateTime::now().offset().seconds();
        due_tonight(state, self.0.replica.now(), utc_offset).into_iter().map(|id| (id, Some(id))).collect()
    }

    async fn attempt(&self, task: &mut Option<ApplicationId>) -> AttemptOutcome {
        let Some(application) = task.take() else {
            return AttemptOutcome::Done;
        };

        Box::pin(keep_found_files(&self.0, application)).await;
        AttemptOutcome::RetryAfter(SEARCH_INTERVAL)
    }
}

/// Searches an application for written files, and keeps them if its disk has room. Logs a failure.
async fn keep_found_files(api: &Api, application: ApplicationId) {
    let Some(command) = nightly_keeping(api, application).await else { return };

    if let Err(failure) = check_space(api, application).await {
        let reason = failure.detail();
        tracing::warn!(%application, reason, "could not find room to keep the found files for the nightly backup");
        return;
    }

    if let Err(reason) = propose_as_platform(&api.proposer, command).await {
        tracing::warn!(%application, reason, "could not keep the found files for the nightly backup");
    }
}
