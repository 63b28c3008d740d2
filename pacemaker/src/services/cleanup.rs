//! Remaining work on services that no job waits for.

use std::io;
use std::time::Duration;

use host::Backoff;
use pacemaker_core::command::{Command, RecordCleanup};
use pacemaker_core::lookups::service_kinds::{self, Source};
use pacemaker_core::services::cleanup::CleanupKind;
use pacemaker_views::services::cleanup::{ServiceCleanup, wants_cleanup};

use super::servers::ManagedService;
use super::term_proposer::TermProposer;
use super::{provider, request_for, with_timeout};
use crate::context::ClusterContext;
use crate::duties::runner::AttemptOutcome;

/// The delays between attempts. They become long, because cleanups are not urgent.
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// Carries out a cleanup, and records it.
pub(super) async fn clean_up(
    context: &ClusterContext,
    proposer: &TermProposer,
    cleanup: &ServiceCleanup,
    backoff: &mut Backoff,
) -> AttemptOutcome {
    let is_wanted = context.read(|state| wants_cleanup(state, cleanup));
    if !is_wanted {
        return AttemptOutcome::Done;
    }

    let application = &cleanup.name;
    let service = &cleanup.service.name;
    if let Err(error) = clean_up_once(context, proposer, cleanup).await {
        tracing::info!(%application, %service, %error, "could not clean up a service: trying again");
        return AttemptOutcome::RetryAfter(backoff.next_wait());
    }

    let command = Command::RecordCleanup(RecordCleanup {
        application: cleanup.application,
        service: service.clone(),
        task: cleanup.task,
    });
    if let Err(error) = proposer.propose(command).await {
        tracing::debug!(%error, "could not record a cleanup: trying again");
        return AttemptOutcome::RetryAfter(backoff.next_wait());
    }

    AttemptOutcome::Done
}

async fn clean_up_once(context: &ClusterContext, proposer: &TermProposer, cleanup: &ServiceCleanup) -> io::Result<()> {
    let ClusterContext { replica, sealer, .. } = context;
    let service = &cleanup.service;
    let source = replica.read(|state| service_kinds::source_of(state, cleanup.application, service));
    let is_removal = cleanup.task == CleanupKind::Remove;
    if is_removal && matches!(source, Source::Own(_)) {
        let managed = ManagedService { replica, sealer, owner: cleanup.application, service };
        return managed.remove(proposer).await;
    }

    let application = replica.read(|state| state.applications().get(&cleanup.application).cloned());
    let has_no_data = matches!(source, Source::Gone | Source::Borrowed(_));
    if has_no_data {
        return Ok(());
    }
    let Some(application) = application else { return Ok(()) };

    let request = request_for(&application, service, context)?;
    let provider = provider(&request)?;
    if is_removal { with_timeout(provider.remove(request)).await } else { with_timeout(provider.retire(request)).await }
}
