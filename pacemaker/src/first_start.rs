//! The duty that observes deployments: it corrects a first start that has failed, visits the first page, and finds the
//! databases that a new application has created. It also searches instances for data before a job replaces them.

mod visit;

use std::sync::Arc;
use std::time::Duration;

use common::id::{ApplicationId, JobId};
use common::plan::PlanItem;
use pacemaker_core::State;
use pacemaker_core::command::{Command, ContinueFirstStart, KeepPaths};
use pacemaker_core::procedures::first_start::{Remedy, not_kept};
use pacemaker_views::kept_paths;
use pacemaker_views::procedures::first_start::{self, DueVisit, due_first_starts};
use pacemaker_views::releases::overrides;
use tokio::time::Instant;

use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::http::{Api, check_space, hidden_files, search_data};
use crate::services;

/// The longest wait for new databases: enough for a node to measure a small instance twice, and report it.
const NEW_DATABASE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Continues the deployments that wait for the leader.
#[derive(Clone)]
pub(crate) struct FirstStarts(pub(crate) Arc<Api>);

impl Duty for FirstStarts {
    type Key = JobId;
    type Task = JobId;

    /// A user waits for each of these tasks.
    const POLL_DELAY: Duration = Duration::from_millis(10);

    fn due(&mut self, state: &State) -> Vec<(JobId, JobId)> {
        due_first_starts(state).into_iter().chain(kept_paths::due_searches(state)).map(|job| (job, job)).collect()
    }

    async fn attempt(&self, job: &mut JobId) -> AttemptOutcome {
        let api = &*self.0;
        let job = *job;
        let command =
            match api.replica.read(|state| (first_start::correction(state, job), first_start::due_visit(state, job))) {
                (Some(correction), _) => Command::ContinueFirstStart(correction),
                (None, Some(due)) => Command::ContinueFirstStart(observe(api, job, &due).await),
                (None, None) => match search_data(api, job).await {
                    Some(command) => command,
                    None => return AttemptOutcome::Done,
                },
            };

        match propose_as_platform(&api.proposer, command).await {
            Ok(()) => AttemptOutcome::Done,
            Err(reason) => {
                tracing::debug!(%job, reason, "could not continue a deployment: trying again");
                AttemptOutcome::RetryAfter(POLL_INTERVAL)
            }
        }
    }
}

async fn observe(api: &Api, job: JobId, due: &DueVisit) -> ContinueFirstStart {
    let hidden = hidden_files(api, due.application).await;
    let mut warnings = Vec::from_iter(hidden.map(PlanItem::warning));
    if !due.observation.skips_visit {
        warnings.extend(visit::check(api, job, due).await);
    }

    let mut keep = Ok(None);
    if due.keeps {
        // Keeping starts new instances, which may not have connected yet.
        let unused = unused_databases(api, due.application).await;
        warnings.extend(unused.into_iter().map(PlanItem::warning));
        keep = created_databases(api, due).await;
    }

    warnings.extend(keep.as_ref().err().map(|reason| not_kept(reason)));
    ContinueFirstStart { job, findings: warnings, remedy: keep.ok().flatten().map(Remedy::Keep) }
}

/// The command that keeps what the instances have created. If the project may create a database, waits a moment for it
/// to appear.
async fn created_databases(api: &Api, due: &DueVisit) -> Result<Option<KeepPaths>, String> {
    let id = due.application;
    let guessed_paths = &due.observation.guessed_paths;
    let mut deadline = None;
    let mut ticker = host::ticker(POLL_INTERVAL);

    loop {
        ticker.tick().await;
        // This fails only if the leadership is lost, which also ends this duty.
        let reports = api.leader.local_reports().await.unwrap_or_default();
        let (created, has_reports) = api.replica.read(|state| {
            (
                kept_paths::created_paths(state, id, guessed_paths, &reports),
                kept_paths::has_reports_of(state, id, &reports),
            )
        });
        if let Some(command) = created {
            check_space(api, id).await.map_err(|failure| failure.detail().to_owned())?;
            return Ok(Some(command));
        }

        // A new leader must first hear from the nodes.
        if has_reports {
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + NEW_DATABASE_TIMEOUT);
            if !due.observation.may_create_database || Instant::now() >= deadline {
                return Ok(None);
            }
        }
    }
}

/// A warning for each database that has had no connection.
async fn unused_databases(api: &Api, id: ApplicationId) -> Vec<String> {
    let sizes = services::sizes(id, &api.context, &api.leader).await;
    api.replica.read(|state| {
        let variables = state
            .applications()
            .get(&id)
            .map(|application| overrides::service_variables(state, application, application.current_version()));

        let mut warnings = Vec::new();
        for size in sizes.iter().filter(|size| size.is_unused) {
            let names: Vec<&str> = variables
                .iter()
                .flatten()
                .filter(|(_, service)| service.as_str() == size.name.as_str())
                .map(|(name, _)| name.as_str())
                .collect();
            warnings.push(format!(
                "the database `{}` has had no connection so far. Unless the application connects later, it does not \
                 use {}: `pm status {}` shows whether it writes to files instead",
                size.name,
                names.join(", "),
                state.application_argument(id)
            ));
        }
        warnings
    })
}
