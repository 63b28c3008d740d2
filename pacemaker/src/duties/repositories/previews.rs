//! The leader's work for pull requests. `pacemaker_views::previews` makes the decisions, and has an overview.
//!
//! This file gives a pull request its workspace, its data and its newest commit. `templates` makes what previews are
//! cloned from, `verdicts` rehearses their commits, `forge` polls and comments, and `upkeep` and `removal` bound them.

mod forge;
mod removal;
mod templates;
mod upkeep;
mod verdicts;

use std::collections::BTreeMap;

use common::id::{ApplicationId, JobId, WorkspaceStub};
use common::job::JobState;
use common::previews::{PreviewData, PreviewStatus};
use common::repository::{FetchResult, Fetched, ForgeAction};
use common::workspace::PREVIEW_OF;
use pacemaker_core::State;
use pacemaker_core::command::{Command, CreateWorkspace, Define, Outcome, Rejection};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::definition::invalid;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::previews::roles::PreviewRole;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::records::previews::DataRecipe;
use pacemaker_core::records::settings::Value;
use pacemaker_core::repositories::previews::{PreviewFetch, PullRequestChange};
use pacemaker_views::definition::compile;
use pacemaker_views::definition::previews::inheritance::generated_secrets;
use pacemaker_views::definition::previews::{clone_template, follow_original, follow_stopped};
use pacemaker_views::previews::queue::{DueFetch, PREVIEWS_AT_ONCE, due_previews};
use pacemaker_views::previews::templates::{recipe_of, template_with_data};
use pacemaker_views::previews::upkeep::{deployment_inputs, record_change};

use super::{Fetch, RETRY_DELAY, Repositories, RetryReason, final_result, no_longer_wanted};
use crate::duties::runner::{AttemptOutcome, Duties, Duty};

/// Starts all duties for pull requests.
pub(crate) fn start_preview_duties(duties: &mut Duties<'_>, repositories: &Repositories) {
    duties.start(PreviewFetches(repositories.clone()));
    duties.start(templates::Templates(repositories.clone()));
    duties.start(verdicts::Verdicts(repositories.clone()));
    duties.start(forge::PullRequestPolls::new(repositories.clone()));
    duties.start(forge::Comments::new(repositories.clone()));
    duties.start(upkeep::OutdatedPreviews(repositories.clone()));
    duties.start(upkeep::PullRequestRecords(repositories.clone()));
    duties.start(upkeep::AwakeWorkers(repositories.clone()));
    duties.start(removal::ClosedPullRequests(repositories.clone()));
    duties.start(removal::AbandonedWorkspaces(repositories.clone()));
}

/// The duty to deploy the newest commits of open pull requests.
#[derive(Clone)]
struct PreviewFetches(Repositories);

impl Duty for PreviewFetches {
    /// The application and its pull request.
    type Key = (ApplicationId, u64);
    /// A fetch, and how often it was tried.
    type Task = (DueFetch, u32);
    const CONCURRENCY: usize = PREVIEWS_AT_ONCE;

    fn due(&mut self, state: &State) -> Vec<(Self::Key, Self::Task)> {
        due_previews(state).into_iter().map(|due| ((due.application, due.pull_request), (due, 0))).collect()
    }

    async fn attempt(&self, (due, tries): &mut Self::Task) -> AttemptOutcome {
        let repositories = &self.0;
        let Ok(inputs) =
            repositories.with_original(due.application, |state, original| Ok(deployment_inputs(state, original)))
        else {
            return AttemptOutcome::Done;
        };

        let (status, result) = if let Some(commit) = repositories.untouched_commit(due).await {
            (PreviewFetch { commit: Some(commit), ..progress(due, PreviewStatus::Untouched) }, None)
        } else {
            let Some(result) = final_result(Box::pin(repositories.deploy_preview(due)).await, due, tries) else {
                return AttemptOutcome::RetryAfter(RETRY_DELAY);
            };
            let status = if result.error.is_none() { PreviewStatus::Deployed } else { PreviewStatus::Failed };
            let Fetched { revision, url, .. } = result.fetched.clone();
            let commit = revision.map(|revision| revision.commit);
            (PreviewFetch { commit, url, inputs: Some(inputs), ..progress(due, status) }, Some(result))
        };

        let recorded = async {
            // It is refused if the pull request was closed in the meantime.
            match repositories.change_record(due, PullRequestChange::Fetch(status)).await {
                Ok(()) => repositories.record(due, result.unwrap_or_default()).await,
                Err(RetryReason::Refused(_)) => Ok(()),
                Err(error) => Err(error),
            }
        };
        if recorded.await.is_ok() { AttemptOutcome::Done } else { AttemptOutcome::RetryAfter(RETRY_DELAY) }
    }
}

/// The progress of a fetch, with the facts of its request.
fn progress(due: &DueFetch, status: PreviewStatus) -> PreviewFetch {
    PreviewFetch {
        status,
        branch: due.wanted.branch.clone(),
        forge: due.wanted.forge,
        commit: None,
        url: None,
        inputs: None,
    }
}

impl Repositories {
    /// Derives something from an original. A refusal is a failure, because another attempt would not help.
    fn with_original<T>(
        &self,
        id: ApplicationId,
        derive: impl FnOnce(&State, &Application) -> Result<T, Rejection>,
    ) -> Result<T, RetryReason> {
        let derived = self.context.read(|state| derive(state, state.find_application(id)?));
        derived.map_err(|refusal| RetryReason::Failed(refusal.message))
    }

    async fn change_record(&self, due: &DueFetch, change: PullRequestChange) -> Result<(), RetryReason> {
        self.propose(record_change(due.application, due.pull_request, change)).await.map(drop)
    }

    /// The newest commit of a pull request that has no preview, if it does not change the application's folder.
    async fn untouched_commit(&self, due: &DueFetch) -> Option<String> {
        let repository = self.context.read(|state| {
            let original = state.applications().get(&due.application)?;
            let record = original.preview_records.pull_requests.get(&due.pull_request);
            let has_preview = record.is_some_and(|record| record.status.has_preview());
            original.repository.clone().filter(|repository| !has_preview && repository.folder.directory.is_some())
        })?;

        let action = ForgeAction::CompareFolder { branch: due.wanted.branch.clone()? };
        let result = self.ask_forge(due.application, &repository, action).await;
        if let Some(error) = &result.error {
            tracing::info!(application = %due.application, error.why, "could not compare a pull request: deploying it");
        }
        if result.is_untouched { result.commit } else { None }
    }

    async fn deploy_preview(&self, due: &DueFetch) -> Result<FetchResult, RetryReason> {
        let role = PreviewRole::PullRequest(due.pull_request);
        let fetch = Fetch { original: due.application, role: Some(role), wanted: &due.wanted };
        self.context.read(|state| fetch.target(state)).ok_or_else(no_longer_wanted)?;

        self.change_record(due, PullRequestChange::Fetch(progress(due, PreviewStatus::Deploying))).await?;
        let workspace = self.create_workspace(due.application, role).await?;

        let until_idle = |state: &State| {
            let original = state.applications().get(&due.application);
            let preview = original.and_then(|original| role.application(state, original));
            let is_new = preview.is_none_or(|preview| preview.versions.is_empty());
            preview.is_none_or(|preview| preview.busy_with().is_none()).then_some(is_new)
        };
        let is_new = self.context.replica.wait_for(until_idle).await;

        self.follow(due.application, &workspace).await?;
        if is_new {
            self.fill_preview(due).await?;
        }

        self.fetch(fetch).await
    }

    /// Gives a preview the settings of its original. If its release does not work with them, it gets them nevertheless,
    /// because it must not keep a secret that it was meant to lose.
    async fn follow(&self, original: ApplicationId, workspace: &WorkspaceStub) -> Result<(), RetryReason> {
        const ACTION: &str = "give the preview its settings";
        let define_with = |derive: fn(&State, ApplicationId, &WorkspaceStub) -> Result<Define, Rejection>| {
            self.with_original(original, |state, _| {
                let mut define = derive(state, original, workspace)?;
                if let Some(preview) = state.deployed_to(workspace, &define.application) {
                    self.add_generated_secrets(preview, &mut define)?;
                }
                Ok(define)
            })
        };

        let define = define_with(follow_original)?;
        let was_stopped = define.before.stopped.is_some();
        match self.define_and_wait(define, ACTION).await {
            Err(RetryReason::Failed(_)) => self.define_and_wait(define_with(follow_stopped)?, ACTION).await?,
            followed => return followed,
        }
        if was_stopped {
            return Ok(());
        }

        let start = self.with_original(original, |state, original| {
            let preview = state.deployed_to(workspace, &original.name).ok_or_else(|| invalid("the preview is gone"))?;
            let wanted = Definition { stopped: None, ..definition_of(state, preview) };
            compile::define(state, workspace, &original.name, wanted, Operation::Edit)
        })?;
        self.propose(Command::Define(start)).await.map(drop)
    }

    /// Gives a new release the secrets that the code of an application generates, unless it has them.
    fn add_generated_secrets(&self, source: &Application, define: &mut Define) -> Result<(), Rejection> {
        if define.wanted.variables == define.before.variables && define.before.code.is_some() {
            return Ok(());
        }

        for (name, format) in generated_secrets(source) {
            let value =
                format.generate(host::random_below).ok_or_else(|| invalid("could not generate random bytes"))?;
            let sealed = self.context.sealer.seal(&name, &value);
            define.wanted.variables.entry(name).or_insert(Value::Secret(sealed));
        }
        Ok(())
    }

    /// Clones the template into a new preview, if previews get data.
    async fn fill_preview(&self, due: &DueFetch) -> Result<(), RetryReason> {
        let Some((define, data)) =
            self.with_original(due.application, |state, original| self.define_clone(state, original, due))?
        else {
            return Ok(());
        };

        self.change_record(due, PullRequestChange::Data(Some(data))).await?;
        let cloned = self.define_and_wait(define, "clone the data of previews").await;
        if cloned.is_err() {
            self.change_record(due, PullRequestChange::Data(None)).await?;
        }
        cloned
    }

    fn define_clone(
        &self,
        state: &State,
        original: &Application,
        due: &DueFetch,
    ) -> Result<Option<(Define, PreviewData)>, Rejection> {
        if recipe_of(state, original) == DataRecipe::Empty || original.current.is_none() {
            return Ok(None);
        }
        let name = state.application_argument(original.id);
        let (template, data) = template_with_data(state, original).ok_or_else(|| {
            invalid(format!("the data for previews could not be prepared: `pm repository show {name}` has the reason"))
        })?;
        let workspace = PreviewRole::PullRequest(due.pull_request).workspace(state, original);
        let workspace = workspace.ok_or_else(|| invalid("the name of its workspace is too long"))?;

        let mut define = clone_template(state, &workspace, template)?;
        self.add_generated_secrets(template, &mut define)?;
        Ok(Some((define, data)))
    }

    /// Creates the workspace with a role, unless it exists.
    async fn create_workspace(&self, original: ApplicationId, role: PreviewRole) -> Result<WorkspaceStub, RetryReason> {
        let create = self.with_original(original, |state, original| {
            let name = &original.name;
            Ok(CreateWorkspace {
                name: match role {
                    PreviewRole::PullRequest(number) => format!("Pull request {number} of {name}"),
                    PreviewRole::Template(_) => format!("Template for previews of {name}"),
                    PreviewRole::Scrubbing(_) => format!("Scrubbing for previews of {name}"),
                },
                stub: role
                    .workspace(state, original)
                    .ok_or_else(|| invalid("the name of its workspace is too long"))?,
                // If another application has a workspace of this name, the command is refused.
                tags: BTreeMap::from([(PREVIEW_OF.to_owned(), original.id.0.into())]),
            })
        })?;

        let stub = create.stub.clone();
        self.propose(Command::CreateWorkspace(create)).await?;
        Ok(stub)
    }

    async fn define_and_wait(&self, define: Define, action: &str) -> Result<(), RetryReason> {
        self.propose_and_wait(Command::Define(define), action).await
    }

    /// Proposes a command, and waits for its job. `action` completes "could not".
    async fn propose_and_wait(&self, command: Command, action: &str) -> Result<(), RetryReason> {
        let Outcome::Job { job, .. } = self.propose(command).await? else {
            return Ok(());
        };
        match self.failure_of(job).await {
            Some(reason) => Err(RetryReason::Failed(format!("could not {action}: {reason}"))),
            None => Ok(()),
        }
    }

    /// Waits for the end of a job, and returns the reason unless it has succeeded.
    async fn failure_of(&self, job: JobId) -> Option<String> {
        let end = |state: &State| match state.job(job) {
            Some(job) if job.state == JobState::Succeeded => Some(None),
            Some(job) if !job.state.is_final() => None,
            ended => Some(Some(ended.and_then(|job| job.failure.as_ref()).map_or_else(
                || "it was aborted".to_owned(),
                |failure| format!("{}\n{}", failure.message, failure.output_tail).trim_end().to_owned(),
            ))),
        };
        self.context.replica.wait_for(end).await
    }
}
