//! Safe updates: deployments that back up the data first, and return to it if they fail.
//!
//! ```text
//! Preparing ─► Waiting ─► Stopping ─► BackingUp ─► Migrating ─► Starting ─► the release is current
//!                                                      └────────────┴─ the job fails ─► Reverting ─► Restoring
//! ```
//! Until the new release is current, it gets no requests, and neither its crons nor its workers run. So going back
//! loses nothing but its migrations. An update advances at the end of every command, and needs no particular leader.

use common::api::VersionState;
use common::api::definitions::Stopped;
use common::application::InstanceTypeSpec;
use common::application::image::Readiness;
use common::id::ApplicationId;
use common::job::{JobFailure, StepName};
use common::protocol::Feature;

use crate::data::backups::sets::{BackUpSet, RestoreSet};
use crate::limits::VERSIONS_PER_APPLICATION_MAX;
use crate::log_command::LogCommand as _;
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::health::PageCheck;
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Rejection, RejectionCode, wait_until};
use crate::records::updates::{Update, UpdateStage};
use crate::state::State;
use crate::transition::Transition;

impl State {
    /// True if a version is deployed as a safe update: by request, or because it has other code and its manifest says
    /// so.
    pub(crate) fn needs_backup_first(&self, application: &Application, next: &Version, is_requested: bool) -> bool {
        let Some(current) = application.current_version() else {
            return false;
        };

        let has_other_code = current.source != next.source || current.spec.image_sources() != next.spec.image_sources();
        let wants_backups = next.spec.backs_up || next.spec.images().any(|image| image.is_updated);
        let is_due = is_requested || (has_other_code && wants_backups);

        is_due && self.supports(Feature::SafeUpdates) && !self.copied_services(application).is_empty()
    }
}

impl Application {
    /// True while an update keeps its current release from running, and routers hold its requests.
    pub fn is_updating(&self) -> bool {
        self.update.is_some_and(|update| update.stage > UpdateStage::Waiting)
    }

    /// True while no cron fires.
    pub(crate) fn has_paused_crons(&self) -> bool {
        self.stopped.is_some() || self.update.is_some_and(|update| update.stage > UpdateStage::Preparing)
    }

    /// True for a private server that the release commands of an update may need now.
    pub(crate) fn serves_migration(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        let update = self.update.filter(|update| update.stage == UpdateStage::Migrating);
        let next = update.and_then(|update| self.versions.get(&update.version));
        next.is_some_and(|next| next.spec.release.is_some()) && self.is_private_server(version, spec)
    }

    /// True for a private image of the current release that others connect to, such as a database.
    pub(super) fn is_private_server(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        self.current == Some(version.number)
            && spec.runtime.image().is_some()
            && !spec.is_public()
            && !is_background(version, spec)
    }

    /// True if the instances of a type must not run now, because of an update.
    pub(crate) fn waits_for_update(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        match self.update {
            Some(update) if update.version == version.number => {
                update.stage != UpdateStage::Starting || is_background(version, spec)
            }
            Some(_) | None => self.is_updating() && !self.serves_migration(version, spec),
        }
    }
}

/// True for a worker that the release does not need in order to start. It could do what no backup undoes.
pub(super) fn is_background(version: &Version, spec: &InstanceTypeSpec) -> bool {
    spec.standalone
        && spec.runtime.image().is_none_or(|image| image.container.ready == Readiness::Started)
        && !version.types().any(|other| other.sandbox.after.contains(&spec.name))
}

impl Transition<'_> {
    /// Advances the update of an application as far as the state allows.
    pub(crate) fn advance_update(&mut self, id: ApplicationId) {
        while let Some(update) = self.state.applications.get(&id).and_then(|application| application.update) {
            match self.next_stage(id, update) {
                Ok(next) => self.set_update(id, next),
                Err(rejection) if rejection.code == RejectionCode::Busy => return,
                Err(rejection) => self.fail_update(id, update, &rejection.message),
            }
        }
    }

    /// Begins the next stage. Fails as busy if the present stage is not done.
    fn next_stage(&mut self, id: ApplicationId, mut update: Update) -> Result<Option<Update>, Rejection> {
        let state = &*self.state;
        let application = state.find_application(id)?;
        let step = state.jobs.get(&update.job).and_then(JobRecord::step);

        update.stage = match update.stage {
            UpdateStage::Preparing | UpdateStage::Waiting | UpdateStage::Stopping | UpdateStage::BackingUp
                if step.is_none() =>
            {
                return Ok(None);
            }
            UpdateStage::Migrating | UpdateStage::Starting if step.is_none() => {
                return Ok(self.begin_reverting(id, update));
            }
            UpdateStage::Preparing => {
                let has_pages = application.page_check != Some(PageCheck::BeforeSwitch);
                wait_until(step == Some(StepName::BackUp) && has_pages)?;
                UpdateStage::Waiting
            }
            UpdateStage::Waiting => {
                // Visitors must not wait for a shell, a cron or another backup.
                wait_until(application.is_at_rest())?;
                self.stop_warm(id);
                UpdateStage::Stopping
            }
            UpdateStage::Stopping => {
                wait_until(state.is_quiet(application))?;
                BackUpSet { application: id, is_for_cluster: false }.apply(self)?;
                update.set = self.state.find_application(id)?.last_set.as_ref().map(|set| set.number);
                UpdateStage::BackingUp
            }
            UpdateStage::BackingUp => {
                state.check_set_ended(application)?;
                UpdateStage::Migrating
            }
            UpdateStage::Migrating => {
                wait_until(step >= Some(StepName::Start))?;
                UpdateStage::Starting
            }
            // This stage ends when the release becomes current.
            UpdateStage::Starting => return Err(RejectionCode::Busy.with("")),
            UpdateStage::Reverting => {
                wait_until(state.is_quiet(application))?;
                RestoreSet { application: id, set: update.set }.apply(self)?;
                UpdateStage::Restoring
            }
            UpdateStage::Restoring => {
                state.check_set_ended(application)?;
                return Ok(None);
            }
        };

        Ok(Some(update))
    }

    /// Decides whether the data goes back after a failure.
    fn begin_reverting(&mut self, id: ApplicationId, update: Update) -> Option<Update> {
        let set = update.set?;
        let name = self.state.application_argument(id);
        if let Some(version) = self.version(id, update.version) {
            version.is_released = false;
        }

        if self.state.borrowers(id).next().is_some() {
            self.set_stopped(id, Some(Stopped::All));
            let text = format!(
                "The application stays stopped, because others may have written to its data since the backup: \
                 `pm service restore {name} --all={set}` goes back anyway, and `pm start {name}` starts it"
            );
            self.add_to_failure(update, &text);
            return None;
        }

        let text = format!(
            "The data goes back to set {set}, from before the update, and the replaced data is kept for a week"
        );
        self.add_to_failure(update, &text);
        Some(Update { stage: UpdateStage::Reverting, ..update })
    }

    /// Ends an update whose backup or restore has failed.
    fn fail_update(&mut self, id: ApplicationId, update: Update, reason: &str) {
        if update.stage >= UpdateStage::Reverting {
            // The old release must not run on data that the new release has migrated.
            self.set_stopped(id, Some(Stopped::All));
            let set = update.set.unwrap_or_default();
            let name = self.state.application_argument(id);
            let text = format!(
                "The restore failed, so the application is stopped: {reason}. \
                 Run `pm service restore {name} --all={set}`, then `pm start {name}`"
            );
            self.add_to_failure(update, &text);
        } else {
            let failure = JobFailure::new(
                StepName::BackUp,
                "backup_failed",
                format!("could not back up the data before the update: {reason}"),
            );
            self.end_and_undo(update.job, Some(failure));
        }

        self.set_update(id, None);
    }

    fn add_to_failure(&mut self, update: Update, sentence: &str) {
        if let Some(failure) = self.job(update.job).and_then(|record| record.job.failure.as_mut()) {
            failure.message = format!("{}. {sentence}", failure.message.trim_end_matches('.'));
        }
    }

    /// Ends an update whose release has become current. The old release stays stopped, because the data has changed.
    pub(crate) fn complete_update(&mut self, id: ApplicationId) {
        let records_sets = self.state.supports(Feature::UpdateSets);
        let Some(application) = self.application(id).filter(|application| application.update.is_some()) else {
            return;
        };

        if records_sets && let Some(Update { version, set: Some(set), .. }) = application.update {
            application.update_sets.insert(version, set);
            if application.update_sets.len() > VERSIONS_PER_APPLICATION_MAX {
                application.update_sets.pop_first();
            }
        }

        application.watch = None;
        if let Some(from) = application.switch.and_then(|switch| switch.from) {
            self.set_version_goal(id, from, VersionGoal::Registered);
            self.set_version_state(id, from, VersionState::Ready);
        }
        self.set_update(id, None);
    }

    fn set_update(&mut self, id: ApplicationId, update: Option<Update>) {
        if let Some(application) = self.application(id) {
            application.is_resuming |= application.is_updating() && update.is_none();
            application.update = update;
        }
        self.adopt_crons(id);
    }
}

impl State {
    /// Fails as busy while the last set is being made or restored, and afterwards with its failure, if it had one.
    fn check_set_ended(&self, application: &Application) -> Result<(), Rejection> {
        wait_until(application.orders().all(|order| order.set.is_none()))?;
        for service in application.last_set.iter().flat_map(|set| &set.services) {
            self.check_order_ended(application.id, service)?;
        }
        Ok(())
    }
}
