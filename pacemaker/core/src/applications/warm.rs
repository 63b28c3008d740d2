//! The previous version, which stays warm for a while after a switch, for an instant rollback.

use common::api::VersionState;
use common::id::{ApplicationId, VersionNumber};
use common::time::Timestamp;

use crate::action::Action;
use crate::limits::REGISTERED_VERSIONS_KEPT;
use crate::plan_builder::PlanBuilder;
use crate::records::applications::{Application, VersionGoal, Warm};
use crate::records::outcome::{Rejection, stale};
use crate::transition::Transition;

impl Transition<'_> {
    /// Keeps the previous version warm, and stops the version that was warm before it. After a restart or a safe
    /// update, the old processes are stopped instead, and the warm version stays.
    pub(crate) fn retire_previous_version(&mut self, id: ApplicationId) {
        let until = self.now().after(self.state.settings().watch_window);
        let Some(application) = self.state.applications.get(&id) else {
            return;
        };
        let Some(switch) = application.switch else {
            return;
        };
        let warm = application.warm;
        let is_safe_update = self.state.running_job(application).is_some_and(|record| record.job.is_safe_update());

        if let Some(from) = switch.from
            && (application.is_restart(switch) || is_safe_update)
        {
            self.set_version_goal(id, from, VersionGoal::Registered);
            self.set_version_state(id, from, VersionState::Ready);
            self.deregister_old_versions(id);
            return;
        }

        if warm.is_some_and(|warm| Some(warm.version) != switch.from) {
            self.stop_warm(id);
        }
        if let Some(application) = self.application(id) {
            application.warm = switch.from.map(|version| Warm { version, until });
        }
        self.deregister_old_versions(id);
    }

    /// Ends the watch window.
    pub(crate) fn end_warm(
        &mut self,
        id: ApplicationId,
        version: VersionNumber,
        until: Timestamp,
    ) -> Result<(), Rejection> {
        let expected = Warm { version, until };
        let Some(application) = self.state.applications.get(&id) else {
            return Err(stale(format!("there is no application {id}")));
        };
        if application.warm != Some(expected) || self.state.is_busy_with(application, version) {
            return Err(stale(format!("release {version} is not warm until then")));
        }

        self.stop_warm(id);
        self.deregister_old_versions(id);
        Ok(())
    }

    /// Stops the warm version.
    pub(crate) fn stop_warm(&mut self, id: ApplicationId) {
        let Some(warm) = self.application(id).and_then(|application| application.warm.take()) else {
            return;
        };
        self.set_version_goal(id, warm.version, VersionGoal::Registered);
        self.set_version_state(id, warm.version, VersionState::Ready);
    }

    pub(crate) fn forget_warm(&mut self, id: ApplicationId, version: VersionNumber) {
        if let Some(application) = self.application(id)
            && application.warm.map(|warm| warm.version) == Some(version)
        {
            application.warm = None;
        }
    }

    /// Deregisters old stopped versions that will hardly be started again, which frees their disk space.
    pub(crate) fn deregister_old_versions(&mut self, id: ApplicationId) {
        let Some(application) = self.application(id) else {
            return;
        };

        // A version that a job is starting is also ready, but its goal is to run.
        let current = application.current;
        let previous = application.previous;
        let old_versions: Vec<VersionNumber> = application
            .versions
            .values()
            .rev()
            .filter(|version| version.state == VersionState::Ready && version.goal == VersionGoal::Registered)
            .map(|version| version.number)
            .filter(|number| Some(*number) != current && Some(*number) != previous)
            .skip(REGISTERED_VERSIONS_KEPT)
            .collect();

        for number in old_versions {
            if let Some(version) = application.versions.get_mut(&number) {
                version.goal = VersionGoal::Absent;
                version.state = VersionState::Prepared;
            }
        }
    }
}

pub(crate) fn plan_warm(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    let warm = application.warm?;
    let is_due = new_plan.now >= warm.until && !new_plan.state.is_busy_with(application, warm.version);
    is_due.then_some(Action::EndWarm { application: application.id, version: warm.version, until: warm.until })
}
