//! Makes the template from which an application's previews are cloned.
//!
//! ```text
//! the live commit ─► built with the previews' variables ─────────────────────────┬─► the template, stopped
//! production ─► a copy without a way out ─► scrubbed ─► unnamed files deleted ─► a dump
//! ```
//! Each template is a new application, so the last one stays usable until its successor is complete. A new leader begins
//! again with the next number.

use std::time::Duration;

use bytes::Bytes;
use common::api::backups::BackupReason;
use common::id::{ApplicationId, Generation};
use common::previews::PreviewData;
use futures_util::stream;
use pacemaker_core::State;
use pacemaker_core::command::{Command, OrderBackup, Rejection, RejectionCode, SetStopped, StepTemplate};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::definition::invalid;
use pacemaker_core::definition::transfer::check_order_ended;
use pacemaker_core::lookups::preview_data::{cloned_services, stored_paths};
use pacemaker_core::lookups::previews::roles::PreviewRole;
use pacemaker_core::lookups::service_kinds::is_copied_as_files;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::DataSource;
use pacemaker_core::records::previews::{DataRecipe, TemplateInputs};
use pacemaker_core::records::repositories::PendingFetch;
use pacemaker_core::repositories::previews::TemplateStep;
use pacemaker_views::definition::previews::{copy_for_scrubbing, fill_template, follow_original, follow_stopped};
use pacemaker_views::instances::one_off::ClientPurpose;
use pacemaker_views::previews::templates::{due_template, free_number, live_commit, recipe_of, reusable_data};

use crate::duties::repositories::{Fetch, RETRY_DELAY, Repositories, RetryReason};
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::nodes::task::ClientRequest;

/// The duty to make templates.
#[derive(Clone)]
pub(super) struct Templates(pub(super) Repositories);

/// A template that is being made.
struct NewTemplate<'a> {
    repositories: &'a Repositories,
    original: ApplicationId,
    number: u64,
    recipe: DataRecipe,
}

impl Duty for Templates {
    type Key = ApplicationId;
    /// None once the template was tried.
    type Task = Option<(ApplicationId, TemplateInputs)>;
    /// A scrubbing may take an hour, which should not keep all other applications waiting.
    const CONCURRENCY: usize = 2;
    const POLL_DELAY: Duration = Duration::from_millis(500);

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, Self::Task)> {
        let now = self.0.context.replica.now();
        let due = state
            .applications()
            .values()
            .filter_map(|original| Some((original.id, due_template(state, original, now)?)));
        due.map(|(id, inputs)| (id, Some((id, inputs)))).collect()
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        let Some((original, inputs)) = task.take() else {
            return AttemptOutcome::Done;
        };
        let Err(error) = Box::pin(self.replace_template(original, inputs)).await else {
            return AttemptOutcome::Done;
        };
        tracing::debug!(application = %original, %error, "could not make a template for previews: trying again");
        AttemptOutcome::RetryAfter(RETRY_DELAY)
    }
}

impl Templates {
    /// Makes a template, and records the result. Fails if the attempt should be repeated at once.
    async fn replace_template(&self, original: ApplicationId, inputs: TemplateInputs) -> Result<(), RetryReason> {
        let repositories = &self.0;
        let number = repositories.with_original(original, |state, original| Ok(free_number(state, original)))?;
        let template = NewTemplate { repositories, original, number, recipe: inputs.recipe.clone() };
        template.record(TemplateStep::Begin(inputs)).await?;

        let made = tokio::select! {
            made = Box::pin(template.make()) => made,
            () = template.until_recipe_changes() => return Ok(()),
        };
        match made {
            Ok(data) => template.record(TemplateStep::Complete(data)).await,
            Err(error @ RetryReason::Proposal(_)) => Err(error),
            Err(error) => {
                // The reason may quote production's data, so only the application's developers get it.
                tracing::warn!(application = %original, "could not make a template for previews: they keep the last one");
                template.record(TemplateStep::Fail(host::error_chain(&error))).await
            }
        }
    }
}

impl NewTemplate<'_> {
    async fn record(&self, step: TemplateStep) -> Result<(), RetryReason> {
        let command = StepTemplate { application: self.original, number: self.number, step };
        self.repositories.propose(Command::StepTemplate(command)).await.map(drop)
    }

    async fn until_recipe_changes(&self) {
        let check = |state: &State| {
            let original = state.applications().get(&self.original).filter(|original| original.repository.is_some());
            original.is_none_or(|original| recipe_of(state, original) != self.recipe).then_some(())
        };
        self.repositories.context.replica.wait_for(check).await;
    }

    /// Derives something from the application that has a role for this template.
    fn with_part<T>(
        &self,
        role: fn(u64) -> PreviewRole,
        derive: impl FnOnce(&State, &Application) -> Result<T, Rejection>,
    ) -> Result<T, RetryReason> {
        self.repositories.with_original(self.original, |state, original| {
            let part = role(self.number).application(state, original);
            derive(state, part.ok_or_else(|| invalid("it was deleted in the meantime"))?)
        })
    }

    async fn make(&self) -> Result<Option<PreviewData>, RetryReason> {
        self.deploy_live_commit().await?;

        let data = match &self.recipe {
            DataRecipe::Empty => return Ok(None),
            DataRecipe::Seed(_) => {
                let application = self.with_part(PreviewRole::Template, |_, template| Ok(template.id))?;
                let stop = Command::SetStopped(SetStopped { application, is_stopped: true });
                self.repositories.propose_and_wait(stop, "stop the template").await?;
                PreviewData::Seeded(self.repositories.context.replica.now())
            }
            DataRecipe::Scrub { .. } => self.load_scrubbed_data().await?,
        };

        self.back_up().await?;
        Ok(Some(data))
    }

    /// Builds from the repository, because production's package and cache may contain its secrets.
    async fn deploy_live_commit(&self) -> Result<(), RetryReason> {
        let repositories = self.repositories;
        let role = PreviewRole::Template(self.number);
        let workspace = repositories.create_workspace(self.original, role).await?;

        // A seeding command may need the application's private images.
        let follow = if matches!(self.recipe, DataRecipe::Seed(_)) { follow_original } else { follow_stopped };
        let (define, commit) = repositories.with_original(self.original, |state, original| {
            Ok((follow(state, original.id, &workspace)?, live_commit(original)))
        })?;
        repositories.define_and_wait(define, "give the template its settings").await?;

        let wanted = PendingFetch {
            asked: Generation(0),
            branch: None,
            is_closed: false,
            forge: None,
            commit,
            has_consent: true,
        };
        let result = repositories.fetch(Fetch { original: self.original, role: Some(role), wanted: &wanted }).await?;
        result.error.map_or(Ok(()), |error| {
            let reason = format!("could not deploy the live commit with the variables of previews: {}", error.why);
            Err(RetryReason::Failed(format!("{reason}\n{}", error.output).trim_end().to_owned()))
        })
    }

    async fn load_scrubbed_data(&self) -> Result<PreviewData, RetryReason> {
        let repositories = self.repositories;
        let now = repositories.context.replica.now();
        let earlier = repositories.with_original(self.original, |state, original| {
            Ok(reusable_data(state, original, now).map(|(template, data)| (DataSource::Template(template.id), data)))
        })?;
        let (source, data) = match earlier {
            Some(earlier) => earlier,
            None => (DataSource::Scrubbed(self.scrub().await?), PreviewData::Scrubbed(now)),
        };

        let define = self.with_part(PreviewRole::Template, |state, template| fill_template(state, template, source))?;
        repositories.define_and_wait(define, "load the scrubbed data").await?;
        Ok(data)
    }

    /// Copies and scrubs production's data, and returns the application that has the result.
    async fn scrub(&self) -> Result<ApplicationId, RetryReason> {
        let repositories = self.repositories;
        let workspace = repositories.create_workspace(self.original, PreviewRole::Scrubbing(self.number)).await?;
        let define = repositories
            .with_original(self.original, |state, original| copy_for_scrubbing(state, original, &workspace))?;
        repositories.define_and_wait(define, "copy and scrub the data").await?;

        let (copy, named) = self.with_part(PreviewRole::Scrubbing, |state, copy| {
            let files = &state.find_application(self.original)?.previews.options.files;
            let with_files = copy.current_version().filter(|version| version.directories().next().is_some());
            Ok((copy.id, with_files.map(|version| stored_paths(&version.spec, files))))
        })?;
        if let Some(named) = named {
            let input = serde_json::to_vec(&named).map_err(|error| RetryReason::Lost(error.to_string()))?;
            self.prune_files(copy, input).await?;
        }
        Ok(copy)
    }

    /// Deletes all files of the copy but those that `input` names, and rewrites its SQLite databases.
    async fn prune_files(&self, copy: ApplicationId, input: Vec<u8>) -> Result<(), RetryReason> {
        let client = ClientRequest { application: copy, purpose: ClientPurpose::Files };
        let arguments = ["service", "client", "prune"].map(str::to_owned).to_vec();
        let input = stream::iter([Ok(Bytes::from(input))]);

        let task = self.repositories.one_offs.run_client(client, &mut Vec::new(), arguments, input).await?;
        let outcome = task.finish().await;
        crate::data::client::result(&outcome.end, &outcome.errors)
            .map_err(|error| RetryReason::Failed(format!("could not leave out the files that are not named: {error}")))
    }

    /// Backs up the services that cannot be cloned as files. Previews and rehearsals restore these backups.
    async fn back_up(&self) -> Result<(), RetryReason> {
        let (id, mut services) = self
            .with_part(PreviewRole::Template, |state, template| Ok((template.id, cloned_services(state, template))))?;
        let context = &self.repositories.context;
        services.retain(|service| !context.read(|state| is_copied_as_files(state, id, service)));

        for service in services {
            let order = OrderBackup::new(id, service.clone(), BackupTask::MakeFor(BackupReason::Clone));
            self.repositories.propose(Command::OrderBackup(order)).await?;
            let end = |state: &State| match check_order_ended(state, id, &service) {
                Err(refusal) if refusal.code == RejectionCode::Busy => None,
                ended => Some(ended),
            };
            context.replica.wait_for(end).await.map_err(RetryReason::Refused)?;
        }
        Ok(())
    }
}
