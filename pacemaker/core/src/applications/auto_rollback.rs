//! Automatic rollback of a new version that keeps crashing, as long as the previous version is warm.
//!
//! A start check only covers the first seconds of a process. This module covers later crashes: if every instance of a
//! type that gets requests has been restarted repeatedly, the previous version becomes current again. A version that
//! was restored in this way is never rolled back itself, so that two bad versions do not alternate.
//!
//! If the previous version was also restarted, the cause is something else, such as a database that starts later than
//! its applications after a power cut.

use common::application::InstanceTypeSpec;
use common::id::{ApplicationId, VersionNumber};
use common::job::JobKind;
use common::protocol::Feature;

use crate::action::Action;
use crate::instances::{Level, has_reached};
use crate::plan_builder::PlanBuilder;
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::instances::Instance;
use crate::records::outcome::{Rejection, stale};
use crate::records::users::PLATFORM;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The number of tolerated restarts, because even good versions crash once.
const RESTARTS_TOLERATED: u32 = 1;

impl State {
    /// The version to roll back to, and the reason.
    fn auto_rollback(&self, application: &Application) -> Option<(VersionNumber, String)> {
        let current = application.current_version()?;
        let previous = application.warm?.version;
        let is_possible = self.supports(Feature::AutomaticRollbacks)
            && application.busy_with().is_none()
            && previous < current.number
            && has_reached(self, application, previous, Level::Healthy)
            && self.has_stayed_up(application, previous);
        if !is_possible {
            return None;
        }

        let reason = self.crash_reason(current)?;
        if self.would_reopen(current, application.versions.get(&previous)?) {
            return None;
        }

        Some((previous, reason))
    }

    /// True if an earlier release would reopen a type or a TCP port that the current release has closed.
    pub(crate) fn would_reopen(&self, current: &Version, earlier: &Version) -> bool {
        let is_closed = |spec: &InstanceTypeSpec| {
            current.instance_type(&spec.name).is_some_and(|current_spec| {
                !current_spec.is_public() || spec.rules.tcp.iter().any(|port| !current_spec.rules.tcp.contains(port))
            })
        };
        self.supports(Feature::RestrictedRollbacks) && earlier.types().any(|spec| spec.is_public() && is_closed(spec))
    }

    /// True if no instance of a version was restarted recently.
    pub(super) fn has_stayed_up(&self, application: &Application, version: VersionNumber) -> bool {
        if !self.supports(Feature::RestartsDuringWatch) {
            return true;
        }

        let Some(version) = application.versions.get(&version) else { return true };
        self.instances_of(version).all(|instance| instance.seen.restarts == 0)
    }

    /// The failure of a type whose instances all keep crashing. None if each type has a stable instance.
    pub(super) fn crash_reason(&self, version: &Version) -> Option<String> {
        version.types().filter(|spec| !spec.standalone && version.quantity(&spec.name) > 0).find_map(|spec| {
            let mut instances = self.assigned_of_type(version, spec).peekable();
            let first: &Instance = instances.peek()?;
            let failure = first.seen.failure.as_ref()?;
            let message = format!("instance {}: {}", first.id, failure.message);

            let is_crashing = |instance: &Instance| instance.seen.restarts > RESTARTS_TOLERATED;
            instances.all(is_crashing).then(|| truncate_message(&message))
        })
    }
}

/// Plans an automatic rollback if the application needs it.
pub(crate) fn plan_rollback(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    let from = application.current?;
    new_plan.state.auto_rollback(application)?;
    Some(Action::AutoRollback { application: application.id, from })
}

impl Transition<'_> {
    /// Gives a version the login and the addresses that the manifest of the crashing version requires.
    fn keep_restrictions(&mut self, from: VersionNumber, target: VersionTarget) {
        let stricter_types = self
            .version(target.application, from)
            .map(|version| version.spec.instance_types.clone())
            .unwrap_or_default();
        let Some(version) = self.version(target.application, target.version) else { return };

        for spec in version.spec.instance_types.iter_mut().filter(|spec| spec.is_public()) {
            // Any type may have taken the place of a type that was renamed.
            let is_renamed = stricter_types.iter().all(|stricter| stricter.name != spec.name);
            for stricter in stricter_types.iter().filter(|stricter| is_renamed || stricter.name == spec.name) {
                spec.rules.login |= stricter.rules.login;

                let networks = &spec.rules.networks;
                let stricter_networks = &stricter.rules.networks;
                let is_narrower = !networks.is_empty()
                    && networks.iter().all(|network| stricter_networks.iter().any(|range| range.covers(network)));
                if !stricter_networks.is_empty() && !is_narrower {
                    spec.rules.networks.clone_from(stricter_networks);
                }
            }
        }
    }

    /// Rolls back if there is still a reason to.
    pub(crate) fn auto_rollback(&mut self, id: ApplicationId, from: VersionNumber) -> Result<(), Rejection> {
        let rollback = self
            .state
            .applications
            .get(&id)
            .filter(|application| application.current == Some(from))
            .and_then(|application| self.state.auto_rollback(application));
        let Some((version, reason)) = rollback else {
            return Err(stale(format!("application {id} need not be rolled back")));
        };

        let target = VersionTarget::new(id, version);
        self.roll_back_automatically(from, target, reason)
    }

    /// Makes an earlier version current, because of a fault of the current version.
    pub(crate) fn roll_back_automatically(
        &mut self,
        from: VersionNumber,
        target: VersionTarget,
        reason: String,
    ) -> Result<(), Rejection> {
        let previous_actor = self.author.replace(PLATFORM.to_owned());
        let started = self.make_current(JobKind::Rollback, target);
        self.author = previous_actor;
        started?;

        if self.state.supports(Feature::RestrictedRollbacks) {
            self.keep_restrictions(from, target);
        }
        if let Some(version) = self.version(target.application, from) {
            version.auto_rollback_reason = Some(reason);
        }
        Ok(())
    }
}
