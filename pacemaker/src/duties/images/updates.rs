//! Deploys newer images of types with `auto_update`: once a day, and after the webhook of a registry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::application::image::ImageSource;
use common::id::ApplicationId;
use host::Backoff;
use node::registry::RemoteImage;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Deploy};
use pacemaker_core::notifications::alert::Alert;
use pacemaker_core::records::applications::{Application, VersionGoal};
use pacemaker_raft::Proposer;
use pacemaker_views::notifications::alerts::image_update_alert;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::context::ClusterContext;
use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};

/// The time between two checks without a webhook.
const CHECK_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// The delays after failed checks.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5 * 60), Duration::from_secs(3600));

/// The failures in a row that cause a notification. They span a quarter of an hour, which outlasts brief outages.
const FAILURES_THRESHOLD: u32 = 3;

/// The time between a webhook and its check. Anyone can send a webhook, so this limits the requests to the registry.
const HOOK_DELAY: Duration = Duration::from_secs(3);

/// The longest wait for a running job of the application: longer than most deployments.
const JOB_TIMEOUT: Duration = Duration::from_secs(3600);

/// Looks for newer images; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct ImageUpdates {
    proposer: Proposer,
    context: ClusterContext,
    checks: Arc<Mutex<BTreeMap<ApplicationId, LastCheck>>>,
    triggered: Arc<Mutex<BTreeSet<ApplicationId>>>,
}

/// The outcome of an application's last check.
#[derive(Debug)]
struct LastCheck {
    at: Instant,
    /// The number of consecutive failed checks.
    failure_count: u32,
    reason: Option<String>,
}

impl LastCheck {
    fn is_stale(&self) -> bool {
        let delay = match self.failure_count {
            0 => CHECK_INTERVAL,
            failure_count => RETRY_BACKOFF.wait_after(failure_count),
        };
        self.at.elapsed() >= delay
    }
}

/// The images that a running application updates automatically.
fn tracked_images(application: &Application) -> BTreeSet<String> {
    let running = application.current_version().filter(|version| version.goal == VersionGoal::Running);
    running
        .into_iter()
        .flat_map(|version| version.spec.images())
        .filter_map(|image| match &image.source {
            ImageSource::Registry { reference, .. } if image.is_updated => Some(reference.clone()),
            _ => None,
        })
        .collect()
}

fn tracked_applications(state: &State) -> BTreeSet<ApplicationId> {
    state
        .applications()
        .values()
        .filter(|application| !tracked_images(application).is_empty())
        .map(|application| application.id)
        .collect()
}

impl Duty for ImageUpdates {
    type Key = ApplicationId;
    type Task = ApplicationId;

    const POLL_DELAY: Duration = Duration::from_secs(60);

    fn begin(&mut self, _term: u64) {
        self.checks.lock().clear();
    }

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, ApplicationId)> {
        let tracked = tracked_applications(state);
        let mut checks = self.checks.lock();
        checks.retain(|id, _| tracked.contains(id));

        let is_due = |id: &ApplicationId| checks.get(id).is_none_or(LastCheck::is_stale);
        tracked.into_iter().filter(is_due).map(|id| (id, id)).collect()
    }

    async fn attempt(&self, application: &mut ApplicationId) -> AttemptOutcome {
        self.wait_until_idle(*application).await;
        self.check(*application).await;
        AttemptOutcome::Done
    }
}

impl ImageUpdates {
    pub(crate) fn new(proposer: &Proposer, context: &ClusterContext) -> Self {
        Self { proposer: proposer.clone(), context: context.clone(), checks: Arc::default(), triggered: Arc::default() }
    }

    /// Checks the applications whose images a webhook mentions. Every registry has its own format, but all of them
    /// contain the name of the repository.
    pub(crate) fn handle_webhook(&self, body: &str) {
        // Some registries report our own requests too.
        if body.contains("\"pull\"") && !body.contains("\"push\"") {
            return;
        }

        let tracked: Vec<_> = self.context.read(|state| {
            state.applications().values().map(|application| (application.id, tracked_images(application))).collect()
        });
        let is_mentioned =
            |name: &String| RemoteImage::repository(name).is_some_and(|repository| body.contains(&repository));
        for (id, names) in tracked {
            if names.iter().any(is_mentioned) && self.triggered.lock().insert(id) {
                let updates = self.clone();
                host::spawn(async move {
                    host::delay(HOOK_DELAY).await;
                    updates.wait_until_idle(id).await;
                    updates.triggered.lock().remove(&id);
                    updates.check(id).await;
                });
            }
        }
    }

    /// The alerts about checks that keep failing. Only a successful check ends an alert, even under a new leader.
    pub(crate) fn alerts(&self, state: &State) -> Vec<Alert> {
        let checks = self.checks.lock();
        let incidents = &state.notifications().incidents;

        tracked_applications(state)
            .into_iter()
            .filter_map(|id| {
                let (failure_count, reason) = match checks.get(&id) {
                    Some(check) => (check.failure_count, check.reason.as_deref()?),
                    None => (0, "The last check failed."),
                };
                let alert = image_update_alert(state, id, reason)?;
                let is_reported = incidents.contains_key(&alert.notification.cause);
                (is_reported || failure_count >= FAILURES_THRESHOLD).then_some(alert)
            })
            .collect()
    }

    async fn wait_until_idle(&self, id: ApplicationId) {
        let is_idle = |state: &State| {
            state.applications().get(&id).is_none_or(|application| application.busy_with().is_none()).then_some(())
        };
        // If the job is still running after the timeout, the deployment is refused, and the log says so.
        tokio::time::timeout(JOB_TIMEOUT, self.context.replica.wait_for(is_idle)).await.ok();
    }

    async fn check(&self, application: ApplicationId) {
        let reason = Box::pin(self.update(application)).await.err();
        let mut checks = self.checks.lock();
        let failure_count = if let Some(reason) = &reason {
            tracing::warn!(%application, reason, "could not update the images of an application");
            checks.get(&application).map_or(1, |last| last.failure_count.saturating_add(1))
        } else {
            0
        };
        let check = LastCheck { at: Instant::now(), failure_count, reason };
        checks.insert(application, check);
    }

    async fn update(&self, id: ApplicationId) -> Result<(), String> {
        let read_redeployment = || self.context.read(|state| redeployment(state, id));
        let Some((before, names)) = read_redeployment() else {
            return Ok(());
        };

        let mut deploy = before.clone();
        let names = names.into_iter().map(|name| (name, None)).collect();
        super::resolve(&self.context, &before.workspace, names, &mut deploy.spec)
            .await
            .map_err(|error| error.to_string())?;

        // An image that failed, or was rolled back, is not deployed again.
        let is_new = self.context.read(|state| {
            state.versions_of(id).all(|version| version.spec.image_sources() != deploy.spec.image_sources())
        });
        if is_new && read_redeployment().is_some_and(|(current, _)| current == before) {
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

    let workspace = state.workspaces().into_iter().find(|workspace| workspace.id == application.workspace)?;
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
        secrets: BTreeMap::new(),
        backs_up: false,
    };
    Some((deploy, tracked_images(application)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failed_image_check_is_repeated_within_an_hour() {
        let checks = [0, 1, 100].map(|failure_count| LastCheck { at: Instant::now(), failure_count, reason: None });

        tokio::time::advance(Duration::from_secs(3600)).await;

        assert_eq!(checks.map(|check| check.is_stale()), [false, true, true]);
    }
}
