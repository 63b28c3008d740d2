//! Deploys newer images of types with `auto_update`: once a day, and after the webhook of a registry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::application::image::ImageSource;
use common::id::ApplicationId;
use pacemaker_client::registry::RemoteImage;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Deploy};
use pacemaker_core::records::applications::{Application, VersionGoal};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::context::ClusterContext;
use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::raft::Proposer;

/// The time between two checks without a webhook.
const DAY: Duration = Duration::from_secs(24 * 3600);

/// The time between a webhook and its check. Anyone can send one, so this limits the requests to the registry.
const HOOK_DELAY: Duration = Duration::from_secs(3);

/// The longest wait for a running job of the application: longer than most deployments.
const JOB_TIMEOUT: Duration = Duration::from_secs(3600);

/// Looks for newer images; clones share the webhooks that wait.
#[derive(Clone, Debug)]
pub(crate) struct ImageUpdates {
    proposer: Proposer,
    context: ClusterContext,
    /// The time of this leader's last check of each application.
    checked: BTreeMap<ApplicationId, Instant>,
    triggered: Arc<Mutex<BTreeSet<ApplicationId>>>,
}

/// The images that a running application updates automatically.
fn tracked_images(application: &Application) -> BTreeSet<String> {
    let running = application
        .current_version()
        .filter(|version| version.goal == VersionGoal::Running);
    let images = running
        .into_iter()
        .flat_map(|version| version.spec.images());
    let names = images.filter_map(|image| match &image.source {
        ImageSource::Registry { reference, .. } if image.is_updated => Some(reference.clone()),
        _ => None,
    });
    names.collect()
}

impl Duty for ImageUpdates {
    type Key = ApplicationId;
    type Task = ApplicationId;

    const POLL_DELAY: Duration = Duration::from_secs(60);

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, ApplicationId)> {
        self.checked.retain(|_, checked| checked.elapsed() < DAY);
        let due = state
            .applications()
            .values()
            .filter(|one| !self.checked.contains_key(&one.id) && !tracked_images(one).is_empty());
        let due: Vec<_> = due.map(|one| (one.id, one.id)).collect();
        self.checked
            .extend(due.iter().map(|(id, _)| (*id, Instant::now())));
        due
    }

    async fn attempt(&self, application: &mut ApplicationId) -> AttemptOutcome {
        self.wait_until_idle(*application).await;
        self.check(*application).await;
        AttemptOutcome::Done
    }
}

impl ImageUpdates {
    pub(crate) fn new(proposer: &Proposer, context: &ClusterContext) -> Self {
        Self {
            proposer: proposer.clone(),
            context: context.clone(),
            checked: BTreeMap::new(),
            triggered: Arc::default(),
        }
    }

    /// Checks the applications whose images a webhook mentions. Every registry has its own format, but all of them
    /// contain the name of the repository.
    pub(crate) fn handle_webhook(&self, body: &str) {
        // Some registries report our own requests too.
        if body.contains("\"pull\"") && !body.contains("\"push\"") {
            return;
        }
        let all: Vec<_> = self.context.read(|state| {
            state
                .applications()
                .values()
                .map(|one| (one.id, tracked_images(one)))
                .collect()
        });
        let is_mentioned =
            |name: &String| RemoteImage::repository(name).is_some_and(|one| body.contains(&one));
        for (id, names) in all {
            if names.iter().any(is_mentioned) && self.triggered.lock().insert(id) {
                let updates = self.clone();
                tokio::spawn(async move {
                    tokio::time::sleep_until(Instant::now() + HOOK_DELAY).await;
                    updates.wait_until_idle(id).await;
                    updates.triggered.lock().remove(&id);
                    updates.check(id).await;
                });
            }
        }
    }

    async fn wait_until_idle(&self, id: ApplicationId) {
        let is_idle = |state: &State| {
            state
                .applications()
                .get(&id)
                .is_none_or(|one| one.job.is_none())
                .then_some(())
        };
        // If the job is still running, the deployment is refused, and the log says so.
        tokio::time::timeout(JOB_TIMEOUT, self.context.replica.wait_for(is_idle))
            .await
            .ok();
    }

    async fn check(&self, application: ApplicationId) {
        if let Err(reason) = Box::pin(self.update(application)).await {
            tracing::warn!(%application, reason, "could not update the images of an application");
        }
    }

    async fn update(&self, id: ApplicationId) -> Result<(), String> {
        let read = || self.context.read(|state| redeployment(state, id));
        let Some((before, names)) = read() else {
            return Ok(());
        };
        let mut deploy = before.clone();
        let resolved =
            super::resolve(&self.context, &before.workspace, names, &mut deploy.spec).await;
        resolved.map_err(|error| error.to_string())?;
        // An image that failed, or was rolled back, is not deployed again.
        let is_new = self.context.read(|state| {
            let mut versions = state
                .applications()
                .get(&id)
                .into_iter()
                .flat_map(|one| one.versions.values());
            versions.all(|version| version.spec.image_sources() != deploy.spec.image_sources())
        });
        if is_new && read().is_some_and(|(now, _)| now == before) {
            propose_as_platform(&self.proposer, Command::Deploy(deploy)).await?;
        }
        Ok(())
    }
}

/// The command that would deploy the current version again, and the images to check.
fn redeployment(state: &State, id: ApplicationId) -> Option<(Deploy, BTreeSet<String>)> {
    let application = state.applications().get(&id)?;
    let version = application.current_version()?;
    let mut spec = version.spec.clone();
    for instance_type in &mut spec.instance_types {
        instance_type.quantity = version.quantity(&instance_type.name);
    }
    let workspace = state
        .workspaces()
        .into_iter()
        .find(|one| one.id == application.workspace)?;
    let deploy = Deploy {
        workspace: workspace.stub,
        spec,
        manifest: version.manifest.clone(),
        source: version.source.digest.clone(),
        promote: true,
        cron_key: None,
        revision: version.revision.clone(),
        package: None,
        origin: None,
        settings_of: None,
    };
    Some((deploy, tracked_images(application)))
}
