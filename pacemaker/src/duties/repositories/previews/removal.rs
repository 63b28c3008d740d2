//! Deletes the workspaces of previews and templates, with everything in them.

use std::time::Duration;

use common::id::{ApplicationId, JobId, WorkspaceStub};
use common::job::JobKind;
use common::previews::PreviewStatus;
use common::repository::FetchResult;
use pacemaker_core::command::{AbortJob, Command, ConnectRepository, DeleteApplication, DeleteWorkspace};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::lookups::previews::roles::{PreviewRole, role_of};
use pacemaker_core::lookups::scopes::workspace_scope;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::records::users::Scope;
use pacemaker_core::repositories::connection;
use pacemaker_core::repositories::previews::PullRequestChange;
use pacemaker_core::{State, protection};
use pacemaker_views::definition::compile;
use pacemaker_views::previews::queue::{DueFetch, due_closings};
use pacemaker_views::previews::upkeep::abandoned_workspaces;

use crate::duties::repositories::{RETRY_DELAY, Repositories, RetryReason};
use crate::duties::runner::{AttemptOutcome, Duty};

/// The duty to remove the previews of closed pull requests.
#[derive(Clone)]
pub(super) struct ClosedPullRequests(pub(super) Repositories);

impl Duty for ClosedPullRequests {
    /// The application and its pull request.
    type Key = (ApplicationId, u64);
    /// None once the removal was tried.
    type Task = Option<DueFetch>;

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        due_closings(state).into_iter().map(|due| ((due.application, due.pull_request), Some(due))).collect()
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        let Some(due) = task.take() else {
            return AttemptOutcome::Done;
        };
        match self.0.close(&due).await {
            // A removal continues when something has changed.
            Ok(()) | Err(RetryReason::Removing) => AttemptOutcome::Done,
            Err(error) => {
                tracing::debug!(application = %due.application, %error, "could not remove a preview yet: trying again");
                AttemptOutcome::RetryAfter(RETRY_DELAY)
            }
        }
    }
}

/// The duty to delete the workspaces of previews and templates that are no longer needed.
#[derive(Clone)]
pub(super) struct AbandonedWorkspaces(pub(super) Repositories);

impl Duty for AbandonedWorkspaces {
    type Key = WorkspaceStub;
    type Task = WorkspaceStub;
    const POLL_DELAY: Duration = Duration::from_millis(300);

    fn due(&mut self, state: &State) -> Vec<(WorkspaceStub, WorkspaceStub)> {
        let abandoned = abandoned_workspaces(state).into_iter().filter(|stub| !has_protected(state, stub));
        abandoned.map(|stub| (stub.clone(), stub)).collect()
    }

    async fn attempt(&self, stub: &mut WorkspaceStub) -> AttemptOutcome {
        if let Err(error) = self.0.remove_workspace(stub).await {
            tracing::debug!(workspace = %stub, %error, "could not remove a preview yet: trying again");
        }
        AttemptOutcome::Done
    }
}

impl Repositories {
    async fn close(&self, due: &DueFetch) -> Result<(), RetryReason> {
        let (open_since, workspace) = self.with_original(due.application, |state, original| {
            let record = original.preview_records.pull_requests.get(&due.pull_request);
            let open = record.filter(|record| record.status != PreviewStatus::Closed);
            Ok((open.map(|record| record.used), own_workspace(state, original, due.pull_request)))
        })?;

        if let Some(used) = open_since {
            self.change_record(due, PullRequestChange::Removal { status: PreviewStatus::Closed, used }).await?;
        }
        if let Some(workspace) = workspace {
            self.remove_workspace(&workspace).await?;
        }
        self.record(due, FetchResult::default()).await
    }

    /// Deletes a workspace with everything in it, one step at a time.
    async fn remove_workspace(&self, stub: &WorkspaceStub) -> Result<(), RetryReason> {
        if self.context.read(|state| has_protected(state, stub)) {
            return Ok(());
        }

        let contents = self.context.read(|state| {
            let workspace_id = state.workspaces().into_iter().find(|workspace| workspace.stub == *stub)?.id;
            // Managed servers are deleted with their owners.
            let inside = state.applications().values().filter(|application| application.workspace == workspace_id);
            let application = inside.min_by_key(|application| application.serves.is_some());
            let is_connected =
                application.is_some_and(|application| connection::repository(state, application.id).is_ok());
            Some((application.cloned(), is_connected))
        });
        let Some((application, is_connected)) = contents else {
            return Ok(());
        };

        let Some(application) = application else {
            let command = Command::DeleteWorkspace(DeleteWorkspace { workspace: stub.clone() });
            return self.propose(command).await.map(drop);
        };

        if is_connected {
            let command = Command::ConnectRepository(ConnectRepository {
                workspace: stub.clone(),
                application: application.name,
                repository: None,
            });
            self.propose(command).await?;
        } else if application.versions.is_empty() {
            let blank = self
                .context
                .read(|state| compile::define(state, stub, &application.name, Definition::default(), Operation::Edit));
            self.propose(Command::Define(blank.map_err(RetryReason::Refused)?)).await?;
        } else if application.busy_with().is_none() {
            let command = Command::DeleteApplication(DeleteApplication { application: application.id });
            self.propose(command).await?;
        } else if let Some(job) = self.context.read(|state| unfinished_deployment(state, &application)) {
            self.propose(Command::AbortJob(AbortJob { job })).await?;
        }
        Err(RetryReason::Removing)
    }
}

/// True if a workspace has a protected application. Users can put such an application into the workspace of a preview,
/// or tag their own workspace as a preview.
fn has_protected(state: &State, stub: &WorkspaceStub) -> bool {
    protection::protected(state)
        .any(|application| workspace_scope(state, stub) == Some(Scope::Workspace(application.workspace)))
}

/// The workspace of a pull request, unless one of this name belongs to something else.
fn own_workspace(state: &State, original: &Application, number: u64) -> Option<WorkspaceStub> {
    let stub = PreviewRole::PullRequest(number).workspace(state, original)?;
    let (owner, _) = role_of(state, state.workspace_by_stub(&stub)?.id)?;
    (owner.id == original.id).then_some(stub)
}

/// The deployment that a deletion would otherwise wait for, while its build holds a place.
fn unfinished_deployment(state: &State, application: &Application) -> Option<JobId> {
    let job = &state.running_job(application)?.job;
    (job.kind == JobKind::Deploy).then_some(job.id)
}
