//! Workspaces of pull requests: created with the settings of the application that the pull request changes, and
//! deleted with everything in them.

use std::collections::BTreeMap;
use std::time::Duration;

use common::api::definitions::Stopped;
use common::id::{ApplicationId, ApplicationName, WorkspaceId, WorkspaceStub};
use common::job::JobState;
use common::workspace::PREVIEW_OF;
use pacemaker_core::command::{
    Command, ConnectRepository, CreateWorkspace, Define, DeleteApplication, DeleteWorkspace, Rejection, WantFetch,
};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::lookups::scopes::workspace_scope;
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::records::users::Scope;
use pacemaker_core::repositories::connection;
use pacemaker_core::{State, protection};
use pacemaker_views::data::server_copies;
use pacemaker_views::definition::compile;
use pacemaker_views::definition::previews::{self, outdated_previews};
use pacemaker_views::repositories::connection::{DueFetch, held_fetches};

use super::{Repositories, RetryReason};
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::services::Transfer;

/// The workspace that does not appear in the names of others.
const DEFAULT_WORKSPACE: &str = "default";
/// The pause after a preview could not follow its original.
const FOLLOW_RETRY_DELAY: Duration = Duration::from_secs(120);
/// The longest name of a workspace in hostnames.
const LABEL_MAX_BYTES: usize = 63;

/// The duty to delete previews whose original is disconnected from its repository, or whose data could not be scrubbed.
#[derive(Clone, Debug)]
pub(crate) struct AbandonedPreviews(pub(crate) Repositories);

impl Duty for AbandonedPreviews {
    type Key = WorkspaceStub;
    type Task = WorkspaceStub;
    const CONCURRENCY: usize = 4;

    fn due(&mut self, state: &State) -> Vec<(WorkspaceStub, WorkspaceStub)> {
        let is_abandoned = |workspace_id: WorkspaceId, owner: Option<u64>| {
            let Some(owner) = owner else {
                return false;
            };
            let preview = state.applications().values().find(|preview| preview.workspace == workspace_id);
            match (connection::repository(state, ApplicationId(owner)), preview) {
                (Err(_), _) => true,
                (Ok(_), Some(preview)) => preview.job.is_none() && preview.stopped == Some(Stopped::Unscrubbed),
                // A pending fetch may be about to use the empty workspace.
                (Ok(repository), None) => repository.wanted.is_empty(),
            }
        };

        state
            .workspaces()
            .into_iter()
            .filter(|workspace| !has_protected(state, &workspace.stub))
            .filter(|workspace| {
                is_abandoned(workspace.id, workspace.tags.get(PREVIEW_OF).and_then(serde_json::Value::as_u64))
            })
            .map(|workspace| (workspace.stub.clone(), workspace.stub))
            .collect()
    }

    async fn attempt(&self, stub: &mut WorkspaceStub) -> AttemptOutcome {
        if let Err(error) = self.0.remove_workspace(stub).await {
            tracing::debug!(workspace = %stub, %error, "could not remove a preview yet: trying again");
        }
        AttemptOutcome::Done
    }
}

/// The duty to pass changes of an application on to its previews.
#[derive(Clone)]
pub(crate) struct OutdatedPreviews(pub(crate) Repositories);

impl Duty for OutdatedPreviews {
    type Key = WorkspaceStub;
    /// The original and the workspace; none once the update was tried.
    type Task = Option<(ApplicationId, WorkspaceStub)>;
    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        outdated_previews(state, &self.0.secret_opener())
            .into_iter()
            .map(|(original, workspace)| (workspace.clone(), Some((original, workspace))))
            .collect()
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        let Some((original, workspace)) = task.take() else {
            return AttemptOutcome::Done;
        };
        let define =
            self.0.context.read(|state| previews::define_preview(state, original, &workspace, &self.0.secret_opener()));
        let Err(error) = self.0.propose_and_wait(define).await else {
            return AttemptOutcome::Done;
        };
        tracing::warn!(%workspace, %error, "could not update a preview: trying again");
        AttemptOutcome::RetryAfter(FOLLOW_RETRY_DELAY)
    }
}

/// The duty to fetch a pull request that was held back, once its preview has its own addresses.
#[derive(Clone)]
pub(crate) struct HeldPreviews(pub(crate) Repositories);

impl Duty for HeldPreviews {
    /// The application and its pull request.
    type Key = (ApplicationId, u64);
    /// None once the request was tried.
    type Task = Option<WantFetch>;
    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        let is_ready = |request: &WantFetch| {
            let original = state.applications().get(&request.application)?;
            let home = state.workspace_records().get(&original.workspace)?;
            let workspace = preview_of(&original.name, &home.stub, request.pull_request)?;
            Some(previews::has_own_addresses(state, original, &workspace, &self.0.secret_opener()))
        };

        held_fetches(state)
            .into_iter()
            .filter(|request| is_ready(request) == Some(true))
            .map(|request| ((request.application, request.pull_request), Some(request)))
            .collect()
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        let Some(request) = task.take() else {
            return AttemptOutcome::Done;
        };
        let Err(error) = self.0.propose(Command::WantFetch(request)).await else {
            return AttemptOutcome::Done;
        };
        tracing::warn!(%error, "could not request the fetch of a preview that was held back: trying again");
        AttemptOutcome::RetryAfter(FOLLOW_RETRY_DELAY)
    }
}

impl Repositories {
    fn secret_opener(&self) -> impl Fn(&str, &Sealed) -> Option<String> {
        move |name: &str, Sealed(sealed): &Sealed| self.context.sealer.open(name, sealed).ok()
    }

    /// Creates the workspace of a pull request, with the settings of the application that it changes.
    pub(super) async fn create_preview(
        &self,
        due: &DueFetch,
        stub: &WorkspaceStub,
        name: &ApplicationName,
    ) -> Result<(), RetryReason> {
        let command = Command::CreateWorkspace(CreateWorkspace {
            name: format!("Pull request {} of {name}", due.pull_request),
            stub: stub.clone(),
            // If another application has a workspace of this name, the command is refused.
            tags: BTreeMap::from([(PREVIEW_OF.to_owned(), due.application.0.into())]),
        });
        self.propose(command).await?;

        self.define_preview(due.application, stub, name).await
    }

    /// Defines a new preview, and waits until its data is scrubbed if it gets any.
    async fn define_preview(
        &self,
        original: ApplicationId,
        stub: &WorkspaceStub,
        name: &ApplicationName,
    ) -> Result<(), RetryReason> {
        let (is_deployed, stopped) = self.context.read(|state| {
            state
                .deployed_to(stub, name)
                .map(|preview| (preview.current.is_some() || preview.job.is_some(), preview.stopped))
                .unwrap_or_default()
        });
        if stopped == Some(Stopped::Unscrubbed) {
            return Err(RetryReason::Removing);
        }
        if is_deployed {
            return Ok(());
        }

        let define = self.context.read(|state| previews::define_preview(state, original, stub, &self.secret_opener()));
        self.propose_and_wait(define).await?;

        Box::pin(self.analyze_databases(stub, name)).await;
        Ok(())
    }

    /// Gathers statistics of a preview's scrubbed data. It has none of the original's, and autovacuum would only
    /// analyze the tables that change.
    async fn analyze_databases(&self, stub: &WorkspaceStub, name: &ApplicationName) {
        let databases: Vec<_> = self.context.read(|state| {
            let Some(preview) = state.deployed_to(stub, name) else {
                return Vec::new();
            };
            let services = preview.services.iter().map(|service| (preview.id, service.name.clone()));
            services.filter(|(id, service)| server_copies::host_of(state, *id, service).is_some()).collect()
        });

        for (application, service) in databases {
            let analyzed =
                async { Transfer::new(application, &service, &self.context)?.live_server().await?.analyze().await };
            if let Err(error) = analyzed.await {
                // The preview works without them.
                tracing::info!(%application, %service, %error, "could not analyze a preview's database");
            }
        }
    }

    /// Proposes a definition, and waits for its job.
    async fn propose_and_wait(&self, define: Result<Define, Rejection>) -> Result<(), RetryReason> {
        let define = define.map_err(|refusal| RetryReason::Failed(refusal.message))?;
        let pacemaker_core::command::Outcome::Job { job, .. } = self.propose(Command::Define(define)).await? else {
            return Ok(());
        };

        let ended =
            self.context.replica.wait_for(|state| state.job(job).filter(|job| job.state.is_final()).cloned()).await;
        if ended.state == JobState::Succeeded {
            return Ok(());
        }

        let reason = ended.failure.map_or_else(
            || "it was aborted".to_owned(),
            |failure| format!("{}\n{}", failure.message, failure.output_tail),
        );
        Err(RetryReason::Failed(format!("why: could not prepare the preview, or copy and scrub the data: {reason}")))
    }

    /// True for a workspace that was made for pull requests of this application.
    pub(super) fn owns_preview(&self, due: &DueFetch, stub: &WorkspaceStub) -> bool {
        self.context.read(|state| {
            state.workspaces().into_iter().any(|workspace| {
                workspace.stub == *stub && workspace.tags.get(PREVIEW_OF) == Some(&due.application.0.into())
            })
        })
    }

    /// Deletes a workspace with everything in it, one step at a time.
    pub(super) async fn remove_workspace(&self, stub: &WorkspaceStub) -> Result<(), RetryReason> {
        if self.context.read(|state| has_protected(state, stub)) {
            return Ok(());
        }

        let contents = self.context.read(|state| {
            let workspace_id = state.workspaces().into_iter().find(|workspace| workspace.stub == *stub)?.id;
            let application = state.applications().values().find(|application| application.workspace == workspace_id);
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

/// The name of a pull request's workspace: `shop-pr-12`, or `shop-test-pr-12` for the application in workspace `test`.
pub(super) fn preview_of(
    name: &ApplicationName,
    workspace: &WorkspaceStub,
    pull_request: u64,
) -> Option<WorkspaceStub> {
    let suffix = match workspace.as_str() {
        DEFAULT_WORKSPACE => format!("-pr-{pull_request}"),
        workspace => format!("-{workspace}-pr-{pull_request}"),
    };

    let max_len = LABEL_MAX_BYTES.saturating_sub(suffix.len());
    let prefix: String = name
        .as_str()
        .to_ascii_lowercase()
        .chars()
        .map(|letter| match letter {
            'a'..='z' | '0'..='9' => letter,
            _ => '-',
        })
        .take(max_len)
        .collect();

    let stub = format!("{}{suffix}", prefix.trim_matches('-'));
    WorkspaceStub::parse(stub.trim_start_matches('-')).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preview_workspace_names_are_valid_dns_labels() {
        let preview_name = |name: &str, workspace: &str| {
            let name = ApplicationName::parse(name).unwrap();
            let workspace = WorkspaceStub::parse(workspace).unwrap();
            preview_of(&name, &workspace, 12).unwrap().to_string()
        };

        assert_eq!(preview_name("shop", "default"), "shop-pr-12");
        assert_eq!(preview_name("My.Shop", "test"), "my-shop-test-pr-12");
        assert!(preview_name(&"a".repeat(60), "test").len() <= LABEL_MAX_BYTES);
    }
}
