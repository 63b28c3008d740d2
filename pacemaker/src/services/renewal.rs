//! Gives applications the new addresses of their servers.

use std::time::Duration;

use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RenewServices};
use pacemaker_views::services::renewal;

use super::term_proposer::TermProposer;
use crate::context::ClusterContext;
use crate::duties::runner::AttemptOutcome;

/// The delay between two attempts. A failed release is not repeated at once, because it may need a backup first.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Makes a new release of an application that has outdated addresses of its servers.
pub(super) async fn renew(
    context: &ClusterContext,
    proposer: &TermProposer,
    application: ApplicationId,
) -> AttemptOutcome {
    let replica = &context.replica;
    let is_stale = |state: &State| renewal::is_outdated(state, application);
    if !replica.read(is_stale) {
        return AttemptOutcome::Done;
    }

    let command = Command::RenewServices(RenewServices { application, rotate: None });
    match proposer.propose(command).await {
        Ok(Ok(_)) => {
            tracing::info!(%application, "giving an application the new addresses of its servers");
        }
        Ok(Err(rejection)) => {
            tracing::debug!(
                %application,
                %rejection,
                "could not give an application the new addresses of its servers yet"
            );
        }
        Err(error) => {
            tracing::debug!(
                %application,
                %error,
                "could not give an application the new addresses of its servers yet"
            );
        }
    }

    let is_idle = |state: &State| {
        let is_busy =
            state.applications().get(&application).is_some_and(|application| application.busy_with().is_some());
        (!is_busy).then_some(())
    };
    replica.wait_for(is_idle).await;
    if replica.read(is_stale) { AttemptOutcome::RetryAfter(RETRY_DELAY) } else { AttemptOutcome::Done }
}
